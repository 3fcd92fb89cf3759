package workload

import (
	"math"
	"strings"
)

// Each shard has its own log, and a response doesn't say which shard's index it reports. So with several shards a read
// can't be compared with the state at an index. Linearizability, the atomicity of batches and the final state are
// checked as with one shard.
//
// The checkers still need the order of the writes to a key that has a single writer (a queue or a pair). Those writes
// get a sequence number, in the order of their responses, in place of the index. All other writes get index 0, and the
// model of a register treats their revisions as unknown.

const (
	// collTwins has pairs without an owner, so that the two documents are often in different shards.
	collTwins  = "twins"
	twinPrefix = "twin"
)

// pairsOf returns the collection of a pair.
func pairsOf(pair string) string {
	if strings.HasPrefix(pair, twinPrefix) {
		return collTwins
	}
	return collPairs
}

// sequenceNumber returns what stands in for the index of an acknowledged call.
func (w *Workload) sequenceNumber(o *Op) uint64 {
	switch o.Kind {
	case KindAppend, KindPop, KindPairWrite:
		return w.sequence.Add(1)
	}
	return 0
}

// withSequenceNumbers prepares the final reads for the checkers that compare indexes. It drops the reads of registers,
// and stamps the reads of single-writer keys as if they were made after the write with the last sequence number.
func withSequenceNumbers(reads, ops []*Op) (out []*Op) {
	last := map[string]uint64{}
	for _, o := range ops {
		if o.Outcome == OK && !o.IsRead() && !isRegisterKind(o.Kind) {
			last[o.Key] = max(last[o.Key], o.Index)
		}
	}
	registers := byRegister(ops)
	for _, r := range reads {
		if registers[r.Key] != nil {
			continue // the linearizability checker covers it
		}
		r.Index = math.MaxUint64
		if r.Seen != nil {
			seen := *r.Seen
			// The revision is an index in some shard's log, so it must be replaced too. CheckQueues wants the sequence
			// number of the last write. CheckPrefix accepts the highest revision if Found is set: it then treats the
			// read as a search, whose revision no write needs to have produced.
			seen.Found = true
			seen.Revision = last[r.Key]
			if r.Kind != KindQueueRead {
				seen.Revision = math.MaxUint64
			}
			r.Seen = &seen
		}
		out = append(out, r)
	}
	return out
}

// checkDamage checks that no read shows a truncated document, or a mix of several writes.
func checkDamage(ops []*Op) (checked int, found Violations) {
	for _, o := range ops {
		if o.IsRead() && o.Outcome == OK && o.Seen != nil {
			checked++
			if o.Seen.Damage != "" {
				found.Add("whole", o.Key, "%s #%d (%s, at %s): %s", o.Kind, o.ID, o.Level, o.Node, o.Seen.Damage)
			}
		}
	}
	return checked, found
}
