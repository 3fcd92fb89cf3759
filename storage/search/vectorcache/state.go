package vectorcache

import "slices"

// state is a collectionState or an ownerState. A set has one from the start of its load until it leaves the cache.
// While a set is loaded again, the old set and the new set each have their own. DESIGN.md says which events lead to
// the states of a collection's set.
type state interface {
	// inCache reports whether searches can use a set in this state.
	inCache() bool
}

// absent is the state of either kind of set before its load, and after it has left the cache.
var absent state

// collectionState is the state of the set of a whole collection.
type collectionState string

const (
	loading    collectionState = "loading"    // it is read from its spill file or the database; searches may wait
	writing    collectionState = "writing"    // the load has to write much to the spill file, so no search waits
	copying    collectionState = "copying"    // a rewrite copies the old set to a new file
	lastCopy   collectionState = "lastCopy"   // the copy is in its last round, and the old set's index is about to move
	switched   collectionState = "switched"   // the new file has replaced the old one, and the set is made from it
	abandoned  collectionState = "abandoned"  // the load is about to end, and must not write a file
	serving    collectionState = "serving"    // each of its rows is resident, or in the spill file
	pagingIn   collectionState = "pagingIn"   // it serves, and spilled rows are being made resident
	superseded collectionState = "superseded" // it serves from a removed file until it is replaced, and is never written
)

func (s collectionState) inCache() bool { return s == serving || s == pagingIn || s == superseded }

// ownerState is the state of a single owner's set.
type ownerState string

const (
	ownerReading   ownerState = "ownerReading"   // it is read from the database
	ownerBorrowing ownerState = "ownerBorrowing" // its rows are looked up in the file of the collection's load
	ownerAbandoned ownerState = "ownerAbandoned" // the load is about to end
	ownerResident  ownerState = "ownerResident"  // all its rows are in memory
	ownerBorrowed  ownerState = "ownerBorrowed"  // its first rows are in the collection's file
)

func (s ownerState) inCache() bool { return s == ownerResident || s == ownerBorrowed }

// transitions has the states that may follow each state. In addition, any set may become absent.
var transitions = map[state][]state{
	absent:         {loading, copying, serving, ownerReading, ownerBorrowing},
	loading:        {serving, writing, abandoned},
	writing:        {serving, abandoned},
	copying:        {lastCopy, abandoned},
	lastCopy:       {switched, abandoned},
	switched:       {serving, writing, abandoned},
	serving:        {pagingIn, superseded},
	pagingIn:       {serving, superseded},
	ownerReading:   {ownerResident, ownerAbandoned},
	ownerBorrowing: {ownerBorrowed, ownerResident, ownerAbandoned},
}

func (s *cachedSet) inCache() bool { return s.state != absent && s.state.inCache() }

func (s *cachedSet) isAbandoned() bool { return s.state == abandoned || s.state == ownerAbandoned }

// isCopying reports whether a rewrite is in its first step, during which it doesn't use the old set's file.
func (s *cachedSet) isCopying() bool { return s.state == copying || s.state == lastCopy }

// enter is the only function that changes a state, or adds a set to the cache or takes it out. The caller holds c.mu.
func (c *Cache) enter(set *cachedSet, next state) {
	// An abandoned load may reach its next step before it notices. It stays abandoned.
	if next == set.state || set.isAbandoned() && next != absent {
		return
	}
	if next != absent && !slices.Contains(transitions[set.state], next) {
		c.opts.Log.Error("the vector cache has made an unknown transition", "from", set.state, "to", next)
	}
	wasInCache := set.inCache()
	set.state = next
	switch {
	case set.inCache() && !wasInCache:
		if set.all { // no search will use the sets of the collection's owners again
			c.discard(set.coll, anySet)
		} else {
			c.addOwnerSet(set)
		}
		c.sets[set.setKey] = set
		set.element = c.lru.PushBack(set)
		if !set.searched.IsZero() { // a set that no search has asked for is the first to give way
			c.lru.MoveToFront(set.element)
		}
	case wasInCache && !set.inCache():
		delete(c.sets, set.setKey)
		c.lru.Remove(set.element)
		c.free(set)
		if set.all {
			c.noteLeft(set)
		} else {
			c.deleteOwnerSet(set)
		}
	}
	c.stateChanged.Broadcast()
}

func (c *Cache) addOwnerSet(set *cachedSet) {
	if c.ownerSets[set.coll] == nil {
		c.ownerSets[set.coll] = map[*cachedSet]bool{}
	}
	c.ownerSets[set.coll][set] = true
}

func (c *Cache) deleteOwnerSet(set *cachedSet) {
	delete(c.ownerSets[set.coll], set)
	if len(c.ownerSets[set.coll]) == 0 {
		delete(c.ownerSets, set.coll)
	}
}

// abandon ends a load early, because its set isn't wanted any more. The caller holds c.mu.
func (c *Cache) abandon(load *load) {
	load.cancel()
	if load.all {
		c.enter(load.cachedSet, abandoned)
		return
	}
	c.enter(load.cachedSet, ownerAbandoned)
	c.release(load.cachedSet) // at once, so that the memory doesn't keep out the collection's own rows or its index
}

// markSlow ends the searches' wait for a collection's load that has to write much to its spill file.
func (c *Cache) markSlow(load *load) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.enter(load.cachedSet, writing)
	load.endWait(errDontWait)
}
