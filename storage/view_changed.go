package storage

import (
	"slices"
	"sync"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// maxChangedNames is how many writes of collections changedNames remembers. A reader that asks every few hundred
// milliseconds rarely falls further behind.
const maxChangedNames = 4096

// changedNames is a bounded log of the collections whose rows the latest commits have written or deleted. It is kept
// only in memory, and a restored database begins a new one.
type changedNames struct {
	limit int

	mu      sync.Mutex    // guards the following fields
	entries []changedName // in the order of their indexes
	// forgotten is the highest log index whose names may be missing.
	forgotten uint64
}

type changedName struct {
	index uint64
	name  string
}

// newChangedNames returns the log of a database that was opened at a log index.
func newChangedNames(index uint64) *changedNames {
	return &changedNames{limit: int(failpoint.Value(failpoint.ChangedNames, maxChangedNames)), forgotten: index}
}

// add records the names of a commit. It must be called before the commit is written, so that no view is newer than the
// log.
func (c *changedNames) add(index uint64, names []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		if last := len(c.entries) - 1; last >= 0 && c.entries[last].name == name {
			c.entries[last].index = index // a run of writes to one collection needs only one entry
			continue
		}
		c.entries = append(c.entries, changedName{index: index, name: name})
	}
	if len(c.entries) > c.limit {
		// Drop half at once, so that moving the rest is rare.
		excess := len(c.entries) - c.limit/2
		c.forgotten = c.entries[excess-1].index
		c.entries = slices.Delete(c.entries, 0, excess)
	}
}

// ChangedCollections returns the names of the collections that were created, written or deleted since an earlier view.
// since is the next that the earlier view has returned. The names may repeat, and may include unchanged collections.
// If known is false, any collection may have changed. That is the case for a since of 0, after many changes, and after
// a restore.
func (v *View) ChangedCollections(since uint64) (names []string, next uint64, known bool) {
	c := v.db.changed
	c.mu.Lock()
	defer c.mu.Unlock()
	if since <= c.forgotten || since > v.position.Index {
		return nil, v.position.Index, false
	}
	// The index since is included, because a later commit may have the same index (S2).
	for _, entry := range slices.Backward(c.entries) {
		if entry.index < since {
			break
		}
		names = append(names, entry.name)
	}
	return names, v.position.Index, true
}
