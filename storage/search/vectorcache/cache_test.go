package vectorcache

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The work of a search in a whole collection doesn't depend on how many owners it has: neither what it takes under the
// lock nor the number of its scans.
func TestASearchDoesNotWalkOwners(t *testing.T) {
	const documents = 3000
	for _, owners := range []int{1, documents} {
		for _, restarted := range []bool{false, true} {
			db := newDB(t)
			c := db.embed("c", documents, owners, 8)
			if restarted {
				db.restart()
			}
			all, _ := db.snapshot(c)
			if len(all.Scopes) != 1 || all.Scopes[0].Spans != nil || all.Scopes[0].Rows != documents {
				t.Errorf("%d owners, restarted %v: a search has the scopes %+v", owners, restarted, all.Scopes)
			}
			if one, _ := db.snapshot(c, owner(owners/2)); one.Scopes[0].Rows != documents/owners {
				t.Errorf("%d owners, restarted %v: a search within one has %d rows", owners, restarted, one.Scopes[0].Rows)
			}
		}
	}
}

// Of two collections that don't fit into the memory together, the one in use stays resident.
func TestCollectionsDoNotEvictEachOther(t *testing.T) {
	db := newDB(t)
	a, b := db.embed("a", 1000, 3, 64), db.embed("b", 1000, 3, 64)
	now := time.Now()
	db.setNow(now)
	db.setLimit(db.used * 2 / 3)
	round := func() (loads, diskSearches uint64) {
		before := db.Stats()
		for range 5 {
			db.check(a)
			db.check(b)
		}
		after := db.Stats()
		return after.Loads - before.Loads, after.DiskSearches - before.DiskSearches
	}
	if loads, fromDisk := round(); loads > 1 || fromDisk != 5 {
		t.Errorf("10 searches cause %d loads and %d read from disk, want at most 1 and 5", loads, fromDisk)
	}
	db.setNow(now.Add(2 * minResidency))
	db.check(b) // nobody has used a for long
	if loads, fromDisk := round(); loads != 0 || fromDisk != 5 {
		t.Errorf("later, 10 searches cause %d loads and %d read from disk, want 0 and 5", loads, fromDisk)
	}
}

// Vectors that were loaded after a start, and that nobody has searched, make room for others.
func TestUnsearchedVectorsMakeRoom(t *testing.T) {
	db := newDB(t)
	a, b, c := db.embed("a", 1000, 3, 64), db.embed("b", 1000, 3, 64), db.embed("c", 1000, 3, 64)
	whole := db.used
	db.setLimit(0)
	db.setLimit(whole * 5 / 6) // two of them fit
	db.check(a)
	db.warmOne(b)
	db.check(c)
	if s := db.Stats(); s.DiskSearches > 0 || len(db.sets) != 2 {
		t.Errorf("%d searches read vectors from disk, and %d collections are resident", s.DiskSearches, len(db.sets))
	}
}

// A load of vectors that don't fit into the memory takes little at a time, also if nearly all are of one owner.
func TestVectorsAreReadInSmallParts(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 4000, 1, 64)
	db.commit(c, []Change{
		{Number: 4000, Vector: randomVector(64, 1)},
		{Key: Key{snippet.Owner{Type: "zzz", ID: "z"}, 4001}, Vector: randomVector(64, 2)},
	})
	const most = 50_000
	set := newOwnedSet(0)
	for next := new(Key); next != nil; {
		before := set.Bytes()
		var err error
		set, next, err = addVectors(t.Context(), set, db.state.Load().VectorsFrom(c.ID, *next), most)
		must(t, err)
		if grown := set.Bytes() - before; grown > most+vector.ChunkRows*vector.BytesPerVector(64) {
			t.Errorf("a part has %d bytes", grown)
		}
	}
	if set.Len() != 4002 || len(set.of) != 3 {
		t.Errorf("the parts have %d vectors of %d owners", set.Len(), len(set.of))
	}
}

// A collection may only seem to fit into the memory, because each owner needs some, too.
func TestManyOwnersNeedMemory(t *testing.T) {
	db := newDB(t)
	many := db.embed("c", 1000, 1000, 8)
	db.setLimit(db.used / 2)
	if db.check(many) || db.Stats().Loads > 0 {
		t.Errorf("the search loaded the vectors %d times", db.Stats().Loads)
	}
	few := db.embed("few", 100, 1, 8)
	db.warmOne(many)
	if resident, _ := db.held(few); resident == 0 {
		t.Error("after the start, it evicts another collection")
	}
}

// Snapshots show exactly the vectors of their views while commits add, replace and delete vectors, and while sets are
// evicted and loaded again: the set of the whole collection, and those of single owners.
func TestSnapshotsDuringCommits_Race(t *testing.T) {
	const owners, numbers, dim = 6, 900, 32
	for _, limit := range []int64{1 << 30, 40_000} {
		db := newDB(t)
		c := db.embed("c", numbers/2, owners, dim)
		db.setLimit(limit)
		searched := *c // commits change c
		stop := make(chan struct{})
		var writer sync.WaitGroup
		writer.Go(func() {
			r := rand.New(rand.NewPCG(1, 1))
			for {
				changes := make([]Change, 20)
				for i := range changes {
					number := r.IntN(numbers)
					if changes[i].Key = (Key{owner(number % owners), uint64(number)}); r.IntN(3) > 0 {
						changes[i].Vector = randomVector(dim, r.Uint64())
					}
				}
				select {
				case <-stop:
					return
				default:
					db.commit(c, changes)
				}
			}
		})
		func() {
			defer writer.Wait()
			defer close(stop)
			for checked := 0; checked < 100 || db.Index() < 300; {
				among := [][]snippet.Owner{nil, {owner(1)}, {owner(1), owner(4)}}[rand.IntN(3)]
				if db.check(&searched, among...) {
					checked++
				}
			}
		}()
		if s := db.Stats(); s.FromDatabase == 0 {
			t.Errorf("with a limit of %d bytes, nothing was loaded: %+v", limit, s)
		}
	}
}

// Nobody searches, as on a follower that clients don't use.
func TestASetThatOnlyGetsWritesDoesNotGrow(t *testing.T) {
	const vectors = 200
	db := newDB(t)
	c := db.embed("c", vectors, 1, 8)
	for range 20 {
		var deletions []Change
		for key := range db.state.Load().colls[c.ID] {
			deletions = append(deletions, Change{Key: key})
		}
		db.embedMore(c, vectors, 1)
		db.commit(c, deletions)
		db.background.Wait()
	}
	if rows := db.sets[setKey{coll: c.ID, all: true}].Len(); rows > 2*vectors {
		t.Errorf("the set has %d rows for %d vectors", rows, vectors)
	}
	s, v := db.snapshot(c)
	checkSnapshot(t, s, v, c, nil)
}

func TestADeletedCollectionLeavesNothingInMemory(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 10, 2, 8)
	db.restart()
	db.embedMore(c, 10, 2)
	db.snapshot(c, owner(0)) // loads a set for this owner
	db.commit(c, nil, c.ID)
	if len(db.sets)+len(db.absentees)+len(db.seen)+len(db.unstored) > 0 || db.used != 0 {
		t.Errorf("left are %d bytes, the sets %v, seen %v and unstored %v", db.used, db.sets, db.seen, db.unstored)
	}
}

// The set of another collection is a trap here: it is nil, so a visit to it panics.
func TestWarmingACollectionVisitsNoOther(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 10, 2, 8)
	db.restart()
	trap := setKey{coll: c.ID + 1, all: true}
	db.mu.Lock()
	defer db.mu.Unlock()
	db.sets[trap] = nil
	defer delete(db.sets, trap)
	a := db.noteAbsent(c.ID, c.Dimension, int64(c.Embedded))
	if db.startWarming(a) == nil {
		t.Fatal("the load has not begun")
	}
	for db.arriving(a.setKey) {
		db.stateChanged.Wait()
	}
	if db.sets[a.setKey] == nil {
		t.Fatal("the collection isn't cached")
	}
	db.forget(c.ID)
}
