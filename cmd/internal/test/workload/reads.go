package workload

import (
	"cmp"
	"slices"
	"sort"

	"github.com/snipdb/snipdb/httpapi/client"
)

// CheckPrefix checks that each read, at any level and node, shows exactly the
// state of the index that it names: nothing newer, and nothing missing. name is
// the name of the checker.
func CheckPrefix(name string, ops []*Op, reads []*Op) (checked int, found Violations) {
	all := timelines(ops)
	for _, o := range reads {
		if !o.IsRead() || o.Outcome != OK || o.Kind == KindQueueRead || o.Kind == KindLimitsRead {
			continue // the last two have checkers of their own
		}
		checked++
		if problem := all[o.Key].explain(o); problem != "" {
			found.Add(name, o.Key, "read #%d (%s, at %s, index %d): %s", o.ID, o.Level, o.Node, o.Index, problem)
		}
	}
	return checked, found
}

// acked is the highest acknowledged index over time, over all documents.
type acked struct {
	at    []int64
	index []uint64 // the highest up to then
}

// newAcked uses the calls that keep selects.
func newAcked(ops []*Op, keep func(o *Op) bool) *acked {
	var sorted []*Op
	for _, o := range ops {
		if o.Outcome == OK && keep(o) {
			sorted = append(sorted, o)
		}
	}
	slices.SortFunc(sorted, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	a := &acked{}
	highest := uint64(0)
	for _, o := range sorted {
		highest = max(highest, o.Index)
		a.at = append(a.at, o.Return)
		a.index = append(a.index, highest)
	}
	return a
}

// before returns the highest index acknowledged before a time.
func (a *acked) before(at int64) uint64 {
	i := sort.Search(len(a.at), func(i int) bool { return a.at[i] >= at })
	if i == 0 {
		return 0
	}
	return a.index[i-1]
}

// CheckFresh checks the index at which reads of a level were answered. A
// linearizable read needs everything that was acknowledged, or seen by a
// linearizable read, before it began; a bounded read needs what was acknowledged
// before its bound. With CheckPrefix this covers every document.
func CheckFresh(ops []*Op, level string) (checked int, found Violations) {
	writes := newAcked(ops, func(o *Op) bool { return !o.IsRead() })
	linearizable := newAcked(ops, func(o *Op) bool { return !o.IsRead() || o.Level == client.LevelLinearizable })
	for _, o := range ops {
		if !o.IsRead() || o.Outcome != OK || o.Level != level {
			continue
		}
		need := linearizable.before(o.Call)
		if level == client.LevelBounded {
			need = writes.before(o.Call - o.BoundMs*1e6)
		}
		checked++
		if o.Index < need {
			found.Add("fresh", o.Key,
				"%s read #%d at %s was answered at index %d; %d was acknowledged before (bound %d ms)",
				o.Level, o.ID, o.Node, o.Index, need, o.BoundMs)
		}
	}
	return checked, found
}

// CheckSessions checks that a client, whose calls are all one session, never goes
// back: neither in the index of its reads nor in the revision of a document.
func CheckSessions(ops []*Op) (checked int, found Violations) {
	sessions := map[int][]*Op{}
	for _, o := range ops {
		if o.Outcome == OK && o.Client >= 0 && o.Kind != KindImport { // an import is not part of a session
			sessions[o.Client] = append(sessions[o.Client], o)
		}
	}
	for id, calls := range sessions {
		slices.SortStableFunc(calls, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
		highest := uint64(0)
		revisions := map[string]uint64{}
		for _, o := range calls {
			if o.Level == client.LevelSession {
				checked++
				if o.Index < highest {
					found.Add("session", o.Key, "client %d: read #%d at %s was answered at index %d; the session had seen %d",
						id, o.ID, o.Node, o.Index, highest)
				}
				if o.Seen != nil && o.Seen.Revision < revisions[o.Key] {
					found.Add("session", o.Key, "client %d: read #%d at %s shows revision %d; the session had seen %d",
						id, o.ID, o.Node, o.Seen.Revision, revisions[o.Key])
				}
			}
			highest = max(highest, o.Index)
			switch {
			case o.Seen != nil:
				revisions[o.Key] = max(revisions[o.Key], o.Seen.Revision)
			case isWrite(o):
				revisions[o.Key] = max(revisions[o.Key], o.Index)
			}
		}
	}
	return checked, found
}

// CheckPairs checks that each read sees either both documents of a batch or none, with any consistency.
func CheckPairs(ops []*Op) (checked int, found Violations) {
	for _, o := range ops {
		if o.Kind == KindPairDelete && o.Outcome == OK && o.Deleted != 0 && o.Deleted != 2 {
			found.Add("atomic", o.Key, "deletion by owner #%d has deleted %d documents of a pair", o.ID, o.Deleted)
		}
		if o.Kind != KindPairRead || o.Outcome != OK || o.Seen == nil {
			continue
		}
		checked++
		if o.Seen.Title != o.Seen.Content {
			found.Add("atomic", o.Key, "read #%d at %s shows %s beside %s", o.ID, o.Node, o.Seen.Title, o.Seen.Content)
		}
	}
	return checked, found
}
