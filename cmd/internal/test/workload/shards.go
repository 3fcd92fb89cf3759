package workload

import (
	"math"
	"strings"
)

// With several shards, the index of an answer doesn't say of which one it is. So reads aren't compared with the state
// of an index. Linearizable reads and batches are, as ever, and so is the end.
//
// Writes to what has only one writer get the number of their answer as index. The others have none, and the model of a
// register doesn't know their revisions.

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

// order returns the index of a call.
func (w *Workload) order(o *Op) uint64 {
	switch o.Kind {
	case KindAppend, KindPop, KindPairWrite:
		return w.answers.Add(1)
	}
	return 0
}

// byOrder turns reads at the end into those that show the last answer, for what has only one writer.
func byOrder(reads, ops []*Op) (out []*Op) {
	last := map[string]uint64{}
	for _, o := range ops {
		if o.Outcome == OK && !o.IsRead() && !isRegisterKind(o.Kind) {
			last[o.Key] = max(last[o.Key], o.Index)
		}
	}
	registers := byRegister(ops)
	for _, r := range reads {
		if registers[r.Key] != nil {
			continue // the model has it
		}
		r.Index = math.MaxUint64
		if r.Seen != nil {
			seen := *r.Seen
			seen.Found, seen.Revision = true, last[r.Key]
			if r.Kind != KindQueueRead {
				seen.Revision = math.MaxUint64
			}
			r.Seen = &seen
		}
		out = append(out, r)
	}
	return out
}

// checkDamage checks that reads show documents as somebody has written them.
func checkDamage(ops []*Op) (checked int, found Violations) {
	for _, o := range ops {
		if o.IsRead() && o.Outcome == OK && o.Seen != nil {
			if checked++; o.Seen.Damage != "" {
				found.Add("whole", o.Key, "%s #%d (%s, at %s): %s", o.Kind, o.ID, o.Level, o.Node, o.Seen.Damage)
			}
		}
	}
	return checked, found
}
