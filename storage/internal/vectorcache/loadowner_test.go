package vectorcache

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// largeOwnerVectors is the number of vectors that owner 0 has in withLargeOwner. They are the first in the file.
const largeOwnerVectors = 3000

// withLargeOwner returns a restarted cache. The collection has a spill file, one large owner and many small ones.
func withLargeOwner(t *testing.T) (*memoryDB, *snippet.Collection) {
	db := newDB(t)
	c := db.embed("c", largeOwnerVectors, 1, 384)
	var changes []Change
	for i := range 9000 {
		key := Key{owner(1 + i/20), c.NextSnippet}
		changes = append(changes, Change{Key: key, Vector: randomVector(384, uint64(i))})
		c.NextSnippet++
	}
	db.commit(c, changes)
	db.writeAll()
	db.restart()
	return db, c
}

func TestOnlyLargeOwnersAreCopiedFromTheSpillFile(t *testing.T) {
	db, c := withLargeOwner(t)
	db.check(c, owner(1))
	if s := db.Stats(); s.FromFile != 0 || s.FromDatabase != 20 {
		t.Errorf("a small owner: %+v", s)
	}

	// Since the file was written, one vector is deleted, one is replaced, and five are new.
	db.commit(c, []Change{{Key: Key{owner(0), 7}}, {Key: Key{owner(0), 8}, Vector: randomVector(384, 1e6)}})
	db.embedMore(c, 5, 1)
	db.restart()
	db.check(c, owner(0))
	if s := db.Stats(); s.FromFile != largeOwnerVectors-2 || s.FromDatabase != 6 {
		t.Errorf("the large owner: %+v", s)
	}

	// The owner's set needs no file any more, and takes further writes.
	must(t, os.Truncate(db.spillPath(c.ID), 0))
	db.embedMore(c, 5, 1)
	if !db.check(c, owner(0)) || db.Stats().Loads != 1 {
		t.Errorf("the owner's set wasn't kept: %+v", db.Stats())
	}
}

func TestALargeOwnerIsReadFromTheDatabaseIfItsRowsAreDamaged(t *testing.T) {
	db, c := withLargeOwner(t)
	data, err := os.ReadFile(db.spillPath(c.ID))
	must(t, err)
	data[largeOwnerVectors/2*vector.FileBytesPerVector(384)] ^= 1
	must(t, os.WriteFile(db.spillPath(c.ID), data, 0o600))
	db.check(c, owner(0))
	if s := db.Stats(); s.FromFile != 0 || s.FromDatabase != largeOwnerVectors {
		t.Errorf("%+v", s)
	}
}

func TestALargeOwnerWaitsForTheCollectionOnlyIfItsOwnSetDoesNotFit(t *testing.T) {
	db, c := withLargeOwner(t)
	for _, fits := range []bool{true, false} {
		db.restart()
		if !fits {
			db.setLimit(largeOwnerVectors * vector.BytesPerVector(384) / 2)
		}
		whole := newLoad(0, true)
		db.loads[setKey{coll: c.ID, all: true}] = whole
		_, loads, _ := db.find(requestOf(c, 0, largeOwnerVectors))
		if len(loads) != 1 || (loads[0] == whole) == fits {
			t.Errorf("fits: %v; the search waits for %v, and the collection's load is %p", fits, loads, whole)
		}
	}
}

// requestOf returns a request for the owners first, first+1 and so on, which have the given numbers of vectors.
func requestOf(c *snippet.Collection, first int, vectors ...int64) Request {
	r := Request{Collection: c, OwnerCount: int64(len(vectors))}
	r.OwnerVectors = func(i int) int64 { return vectors[i] }
	for i, n := range vectors {
		r.Owners = append(r.Owners, owner(first+i))
		r.Vectors += n
	}
	return r
}

func TestInterleavedOwnersAreCopiedUnlessTheyAreThinlySpread(t *testing.T) {
	for owners, copied := range map[int]bool{3: true, 40: false} {
		db := newDB(t)
		c := db.embed("c", 2*chunksPerPart*vector.ChunkRows, owners, 8)
		db.writeAll()
		db.restart()
		db.check(c, owner(1), owner(2))
		if s := db.Stats(); (s.FromFile > s.FromDatabase) != copied {
			t.Errorf("%d owners: %+v", owners, s)
		}
	}
}

func TestTheCollectionsSetEndsTheLoadsOfItsOwners(t *testing.T) {
	db, c := withLargeOwner(t)
	all := setKey{coll: c.ID, all: true}
	whole := newLoad(0, false)
	read, at, err := db.read(t.Context(), all, whole)
	must(t, err)

	db.mu.Lock() // holds up the owner's load
	late := db.startLoad(setKey{coll: c.ID, owner: owner(0)}, 1<<20, false)
	late.largeOwner = true
	before := db.fromFile.Load()
	db.install(all, whole, read, at)
	reserved := db.used - db.sets[all].bytes
	db.mu.Unlock()
	<-late.done

	db.mu.Lock()
	defer db.mu.Unlock()
	if copied := db.fromFile.Load() - before; copied > 0 || reserved > 0 || late.err != nil || len(db.sets) != 1 {
		t.Errorf("%d rows copied, %d bytes reserved, %d sets, error %v", copied, reserved, len(db.sets), late.err)
	}
}

func TestEachOwnersLoadReservesItsOwnMemory(t *testing.T) {
	db := newDB(t)
	c := &snippet.Collection{ID: 1, Dimension: 384, Embedded: 10_000_000}
	sizes := []int64{400_000, 300_000}
	_, loads, _ := db.find(requestOf(c, 0, sizes...))
	for i, vectors := range sizes {
		if got := loads[i].bytes / vector.BytesPerVector(384); got != vectors || !loads[i].parallel {
			t.Errorf("the load of %d vectors has memory for %d; parallel: %v", vectors, got, loads[i].parallel)
		}
	}
}
