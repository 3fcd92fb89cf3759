package vectorcache

import (
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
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
			if parts, count := all.Parts(); len(all.rows) != 1 || count != documents || len(parts) > 20 {
				t.Errorf("%d owners, restarted %v: a search takes %d lists with %d vectors and scans %d parts",
					owners, restarted, len(all.rows), count, len(parts))
			}
			one, _ := db.snapshot(c, owner(owners/2))
			if _, count := one.Parts(); count != documents/owners {
				t.Errorf("%d owners, restarted %v: a search within one compares %d vectors", owners, restarted, count)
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
	db.setNow(now.Add(2 * inUse))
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
	db.warming = 1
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
		{Key: Key{Number: 4000}, Vector: randomVector(64, 1)},
		{Key: Key{snippet.Owner{Type: "zzz", ID: "z"}, 4001}, Vector: randomVector(64, 2)},
	})
	const most = 50_000
	set := newOwnedVectors(0)
	for next := new(Key); next != nil; {
		before := set.Bytes()
		var err error
		set, next, err = addVectors(t.Context(), set, db.state.Load().VectorsFrom(c.ID, *next), most)
		must(t, err)
		if grown := set.Bytes() - before; grown > most+vector.LargeChunk*vector.BytesPerVector(64) {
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
	db.warming = 1
	db.warmOne(many)
	if resident, _ := db.held(few); resident == 0 {
		t.Error("after the start, it evicts another collection")
	}
}
