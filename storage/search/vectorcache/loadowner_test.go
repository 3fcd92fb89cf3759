package vectorcache

import (
	"errors"
	"os"
	"testing"

	"github.com/snipdb/snipdb/storage/search/vector"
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

// holdWholeLoad acts as a load of the whole collection that has indexed the spill file, and gets no further.
func (db *memoryDB) holdWholeLoad(c *snippet.Collection) {
	contents, err := readSpillFile(db.spillPath(c.ID))
	must(db.tb, err)
	db.heldLoad(c.ID, loading, true).lender.offer(contents.index)
}

func TestOnlyLargeOwnersBorrowTheSpillFile(t *testing.T) {
	db, c := withLargeOwner(t)
	db.holdWholeLoad(c)
	db.check(c, owner(1))
	if s := db.Stats(); s.FromFile != 0 || s.FromDatabase != 20 {
		t.Errorf("a small owner: %+v", s)
	}

	// Since the file was written, one vector is deleted, one is replaced, and five are new.
	db.commit(c, []Change{{Key: Key{owner(0), 7}}, {Key: Key{owner(0), 8}, Vector: randomVector(384, 1e6)}})
	db.embedMore(c, 5, 1)
	db.restart()
	db.holdWholeLoad(c)
	db.check(c, owner(0))
	if s := db.Stats(); s.FromFile != largeOwnerVectors-2 || s.FromDatabase != 6 {
		t.Errorf("the large owner: %+v", s)
	}

	// The owner's set takes further writes, even so many that another set would be loaded again.
	changes := []Change{{Key: Key{owner(0), 2500}, Vector: randomVector(384, 2e6)}}
	for number := range uint64(2000) {
		changes = append(changes, Change{Key: Key{owner(0), number}})
	}
	db.commit(c, changes)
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
	db.holdWholeLoad(c)
	s, _ := db.snapshot(c, owner(0))
	if _, err := searchOf(s, randomVector(384, 1)).Best(t.Context(), 1); !errors.Is(err, vector.ErrDamaged) {
		t.Errorf("the first search ends with %v", err)
	}
	if !db.check(c, owner(0)) || db.Stats().FromDatabase != largeOwnerVectors {
		t.Errorf("%+v", db.Stats())
	}
}

func TestABorrowerWithoutAFileReadsTheDatabaseIfThereIsRoom(t *testing.T) {
	db, c := withLargeOwner(t)
	for limit, want := range map[int64]uint64{1 << 30: largeOwnerVectors, largeOwnerVectors * 100: 0} {
		db.restart()
		db.setLimit(limit)
		whole := db.heldLoad(c.ID, loading, true)
		_, loads, _ := db.find(requestOf(c, 0, largeOwnerVectors))
		whole.lender.offer(nil)
		if err := loads[0].await(t.Context()); errors.Is(err, errDontWait) == (want > 0) {
			t.Errorf("with a limit of %d bytes, the wait ends with %v", limit, err)
		}
		db.background.Wait()
		if s := db.Stats(); s.FromDatabase != want || (s.Bytes > 0) != (want > 0) || db.check(c, owner(0)) != (want > 0) {
			t.Errorf("with a limit of %d bytes: %+v", limit, s)
		}
	}
}

func TestNoSetKeepsAPurgedFileOpen(t *testing.T) {
	db, c := withLargeOwner(t)
	db.embedMore(c, 2*minWriteRows, 1) // the collection's load must append these to the file
	db.restart()
	held, resume := db.holdFileWrites()
	db.mu.Lock()
	whole := db.startLoad(setKey{coll: c.ID, all: true}, loading, 0, true)
	db.mu.Unlock()
	<-held
	if !db.check(c, owner(0)) || db.sets[setKey{coll: c.ID, owner: owner(0)}].borrowed == nil {
		t.Fatal("the owner hasn't borrowed the file")
	}
	db.mu.Lock()
	db.abandon(whole) // Purge itself would wait for the lock of the held write
	db.mu.Unlock()
	resume()
	if db.awaitLoads(c); db.Stats().Bytes > 0 {
		t.Errorf("a set is left: %+v", db.Stats())
	}
}

func TestALargeOwnerDoesNotWaitForItsCollectionsTurnAfterAStart(t *testing.T) {
	db, c := withLargeOwner(t)
	db.warming = 2
	db.setLimit(int64(c.Embedded) * vector.BytesPerVector(c.Dimension) / 2)
	db.noteAbsent(c.ID, c.Dimension, int64(c.Embedded)).lacksDisk = true
	if db.check(c, owner(0)); db.awaitLoads(c) != nil {
		t.Error("a search has repeated a failed load")
	}

	db.restart()
	db.warming = 2
	if !db.check(c, owner(0)) || db.Stats().FromDatabase >= largeOwnerVectors {
		t.Errorf("%+v", db.Stats())
	}
}

func TestOwnersBorrowOnceTheyHaveReadMuchOfTheDatabaseTogether(t *testing.T) {
	db := newDB(t)
	c := &snippet.Collection{ID: 1, Dimension: 384, Embedded: 10_000_000}
	db.heldLoad(c.ID, loading, true)
	for i, step := range []struct {
		vectors int64
		borrows bool
	}{{800_000, true}, {30_000, false}, {30_000, false}, {30_000, true}, {1000, false}} {
		_, loads, _ := db.find(requestOf(c, i, step.vectors))
		if borrows := loads[0].loan.from != nil; borrows != step.borrows {
			t.Errorf("owner %d with %d vectors borrows: %v", i, step.vectors, borrows)
		}
	}
}

func TestALargeOwnerWaitsForTheCollectionOnlyIfItsOwnSetDoesNotFit(t *testing.T) {
	db, c := withLargeOwner(t)
	for _, fits := range []bool{true, false} {
		db.restart()
		if !fits {
			db.setLimit(largeOwnerVectors * vector.BytesPerBorrowedVector / 2)
		}
		whole := db.heldLoad(c.ID, loading, true)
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

func TestInterleavedOwnersShareTheFileInAQuarterOfTheirMemory(t *testing.T) {
	// With 3 owners, the rows of one share pages. With 12, each row is read by itself.
	for _, owners := range []int{3, 12} {
		db := newDB(t)
		c := db.embed("c", scatteredRows, owners, 384)
		db.writeAll()
		db.restart()
		db.setLimit(scatteredRows * vector.BytesPerVector(384) / 4)
		db.holdWholeLoad(c)
		for first := 0; first < owners; first += owners / 3 {
			if !db.check(c, requestOf(c, first, make([]int64, owners/3)...).Owners...) {
				t.Errorf("owner %d of %d has no room", first, owners)
			}
		}
		if s := db.Stats(); s.FromFile != scatteredRows || s.FromDatabase > 0 {
			t.Errorf("%d owners: %+v", owners, s)
		}
	}
}

func TestTheCollectionsSetEndsTheLoadsOfItsOwners_Race(t *testing.T) {
	db, c := withLargeOwner(t)
	all := setKey{coll: c.ID, all: true}
	whole := db.heldLoad(c.ID, loading, false)
	read, at, err := db.read(t.Context(), whole)
	must(t, err)

	db.mu.Lock() // holds up the owner's load
	late := db.startLoad(setKey{coll: c.ID, owner: owner(0)}, ownerReading, 1<<20, false)
	before := db.fromDatabase.Load()
	db.endLoad(whole, read, at, nil)
	reserved := db.used - db.sets[all].bytes
	db.mu.Unlock()
	err = late.await(t.Context())

	db.mu.Lock()
	defer db.mu.Unlock()
	if copied := db.fromDatabase.Load() - before; copied > 0 || reserved > 0 || err != nil || len(db.sets) != 1 {
		t.Errorf("%d rows copied, %d bytes reserved, %d sets, error %v", copied, reserved, len(db.sets), err)
	}
}

func TestEachOwnersLoadReservesItsOwnMemory(t *testing.T) {
	db := newDB(t)
	c := &snippet.Collection{ID: 1, Dimension: 384, Embedded: 10_000_000}
	sizes := []int64{400_000, 300_000}
	db.commits.Lock() // the loads can't end
	defer db.commits.Unlock()
	_, loads, _ := db.find(requestOf(c, 0, sizes...))
	for i, vectors := range sizes {
		if got := loads[i].bytes / vector.BytesPerVector(384); got != vectors {
			t.Errorf("the load of %d vectors has memory for %d", vectors, got)
		}
	}
}
