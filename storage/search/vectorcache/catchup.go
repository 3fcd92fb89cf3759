package vectorcache

import (
	"errors"
	"slices"
	"sort"
)

// A load reads one view, and commits go on meanwhile. Usually the load keeps their changes, and install applies them.
// A load that takes minutes has no memory for that many vectors. It then keeps only the keys of the changes, and
// catches up in rounds: each round reads the changed vectors from a newer view. Reading vectors is much quicker than
// committing them, so the rounds get shorter until the remaining changes fit into the memory.
const (
	maxMissedBytes   = 16 << 20
	maxMissedChanges = 1 << 20
)

// errStartOver means that a load can't catch up. Its next attempt begins with the spill file that it has written.
var errStartOver = errors.New("vectorcache: the load must start over")

// missedChanges are the changes that were committed since a load began. Cache.mu guards them.
type missedChanges struct {
	list []missedChange
	// bytes is the total size of the vectors that were committed in this round.
	bytes int
	// keysOnly is set if some changes in list lack their vectors. overflowed is set if there were too many changes even
	// for that, and list was discarded.
	keysOnly, overflowed bool
	// final is set when the load is about to be installed. From then on, every change is kept with its vector.
	final bool
}

type missedChange struct {
	Change
	index uint64
}

// add keeps the change of the commit at a log index.
func (m *missedChanges) add(index uint64, change Change) {
	m.bytes += len(change.Vector)
	if !m.final {
		m.keysOnly = m.bytes > maxMissedBytes
		m.overflowed = m.overflowed || len(m.list) >= maxMissedChanges
	}
	if m.overflowed {
		m.list = nil
		return
	}
	if m.keysOnly {
		change.Vector = nil
	}
	change.Vector = slices.Clone(change.Vector) // the caller reuses its memory
	m.list = append(m.list, missedChange{change, index})
}

// takeUpTo removes and returns the changes up to a log index.
func (m *missedChanges) takeUpTo(index uint64) []missedChange {
	n := sort.Search(len(m.list), func(i int) bool { return m.list[i].index > index })
	taken := m.list[:n]
	m.list = slices.Clone(m.list[n:]) // a copy, so that the taken changes can be freed
	return taken
}

// catchUp updates a set that was read at log index at. It runs rounds until load.missed holds all remaining changes
// with their vectors, so that install can apply them. It returns the log index that the set has reached.
func (c *Cache) catchUp(set *ownedSet, at uint64, load *load) (_ uint64, err error) {
	for err == nil {
		c.mu.Lock()
		missed := &load.missed
		missed.takeUpTo(at) // the set has these already
		overflowed := missed.overflowed
		final := load.isAbandoned() || !missed.keysOnly && !overflowed
		missed.final = final
		missed.bytes = 0
		missed.keysOnly = false
		c.mu.Unlock()
		switch {
		case final:
			return at, nil
		case overflowed:
			return 0, errStartOver
		}
		at, err = c.catchUpOnce(set, load)
	}
	return 0, err
}

// catchUpOnce is one round of catchUp.
func (c *Cache) catchUpOnce(set *ownedSet, load *load) (at uint64, err error) {
	view, err := c.db.View()
	if err != nil {
		return 0, err
	}
	defer view.Close()
	at = view.Index()
	c.mu.Lock()
	changes := load.missed.takeUpTo(at)
	c.mu.Unlock()
	for batch := range slices.Chunk(changes, minWriteRows) {
		for _, change := range batch {
			v, err := view.Vector(load.coll, change.Key)
			switch {
			case err != nil:
				return 0, err
			case v == nil:
				set.Delete(at, change.Number)
			case v.Dimension() != set.dimension: // the collection was emptied, and has got another dimension
				return 0, errStartOver
			default:
				set.put(at, change.Key, v)
			}
		}
		if err := errors.Join(c.spill(set, load), c.ctx.Err()); err != nil {
			return 0, err
		}
	}
	return at, nil
}
