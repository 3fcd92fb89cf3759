package vectorcache

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// newScatteredWithLists returns a spilled and scattered collection that has room for one index with lists, but not for
// two.
func newScatteredWithLists(t *testing.T) (*memoryDB, *snippet.Collection) {
	db, c := newScattered(t, 384, 1000)
	db.SetLimit(scatteredRows*500, 0)
	db.opts.ApproximateFrom = 1000
	c.Approximate = true
	db.snapshot(c)
	if index, _ := db.settledIndex(c); index.Kind() != vector.ListsAndFlat {
		t.Fatalf("the index is of the kind %v", index.Kind())
	}
	return db, c
}

// checkApproximate checks that a sample of the vectors find themselves once, in the lists and in the flat codes.
func checkApproximate(t *testing.T, s *Snapshot, view *memoryView, c *snippet.Collection) {
	t.Helper()
	selective := bitset.New(0, c.NextSnippet)
	for number := uint64(0); number < c.NextSnippet; number += 11 {
		selective.Add(number)
	}
	for key, query := range view.colls[c.ID] {
		if key.Number%121 != 0 {
			continue
		}
		for _, filter := range []*bitset.Set{nil, selective} {
			search := searchOf(s, query)
			search.Filter = filter
			matches, ok, err := search.Approximate(t.Context(), 1, vector.Thorough)
			if err != nil || !ok || len(matches) != 1 || matches[0].Number != key.Number {
				t.Fatalf("a search for vector %d finds %v; approximately: %v, %v", key.Number, matches, ok, err)
			}
		}
	}
}

func TestListsOutliveRewritesUnderWrites(t *testing.T) {
	testenv.Long(t)
	db, c := newScatteredWithLists(t)
	db.training <- struct{}{} // no index can be built from now on
	for range 3 {
		old := db.awaitLoads(c)
		resume := db.holdRewrite(c)
		db.churn(c, 200, scatteredRows)
		db.embedMore(c, 600, scatteredOwners)
		before, oldView := db.snapshot(c)
		resume()
		if db.awaitLoads(c) == old {
			t.Fatal("the rewrite has failed")
		}
		after, view := db.snapshot(c)
		checkApproximate(t, after, view, c)
		db.embedMore(c, 2*vector.ChunkRows, scatteredOwners)
		db.settledIndex(c)
		after, view = db.snapshot(c)
		checkApproximate(t, after, view, c)
		checkApproximate(t, before, oldView, c)
		db.writeAll()
		db.SetLimit(scatteredRows*700, 0)
	}

	must(t, db.writeIndexFiles())
	db.restart()
	db.opts.ApproximateFrom = 1000
	db.training <- struct{}{} // so the lists must come from the index file
	db.warm()
	db.settledIndex(c)
	s, view := db.snapshot(c)
	checkApproximate(t, s, view, c)
}

func TestListsAreEncodedAgainAfterAPurgeOrManyDeletions(t *testing.T) {
	testenv.Long(t)
	for deleted, purge := range map[int]bool{1: true, scatteredRows * 2 / 5: false} {
		db, c := newScatteredWithLists(t)
		changes := make([]Change, deleted)
		for i := range changes {
			changes[i].Key = Key{owner(i % scatteredOwners), uint64(i)}
		}
		db.commit(c, changes)
		if purge {
			must(t, db.Purge())
		}
		db.snapshot(c)
		db.awaitLoads(c)
		if index, _ := db.settledIndex(c); index.Encoded() != scatteredRows-deleted {
			t.Errorf("after %d deletions, the index has %d of %d vectors", deleted, index.Encoded(), scatteredRows)
		}
	}
}

func TestAMovedIndexGivesWayToItsSetButNotToResidentRows(t *testing.T) {
	testenv.Long(t)
	for bytesPerVector, keepsIndex := range map[int64]bool{80: false, 300: true} {
		db, c := newScatteredWithLists(t)
		key := setKey{coll: c.ID, all: true}
		whole := db.heldLoad(c.ID, copying, true)
		read, at, err := db.rewrite(whole)
		must(t, err)
		db.setLimit(1 << 30)
		db.residentShare = 1
		db.embed("other", 4*vector.ChunkRows-8, 1, 384)
		db.writeAll()

		db.mu.Lock()
		db.opts.LimitBytes = scatteredRows * bytesPerVector
		db.endLoad(whole, read, at, nil)
		if set := db.sets[key]; set == nil || (set.index != nil) != keepsIndex {
			t.Errorf("with %d bytes for each vector, the set is %+v", bytesPerVector, set)
		}
		db.mu.Unlock()
	}
}

func TestOnlyOneSetAppendsToMovedLists(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		db, c := newScatteredWithLists(t)
		old := db.awaitLoads(c)
		index := old.index
		var extended atomic.Bool
		db.afterSwitch(func() {
			if !extended.Load() {
				t.Error("the lists have moved during an extension")
			}
			db.embedMore(c, minUnindexed, scatteredOwners)
			db.mu.Lock()
			defer db.mu.Unlock()
			if old.index != index || old.stopIndexing != nil {
				t.Error("the old set extends the lists after their move")
			}
		})
		db.mu.Lock()
		db.startIndexing(old, 0, 0, func(context.Context) (*vector.Index, error) {
			<-time.After(5 * time.Second) // on the clock of synctest, so the copy ends first
			extended.Store(true)
			return index, nil
		})
		db.mu.Unlock()
		if db.spans(c); db.awaitLoads(c) == old {
			t.Error("there was no rewrite")
		}
	})
}

func TestAMovingIndexStaysAccountedForWhenMemoryGetsShort(t *testing.T) {
	testenv.Long(t)
	for name, free := range map[string]func(db *memoryDB){
		"a lower limit": func(db *memoryDB) {
			db.opts.LimitBytes = db.used - 1
			db.shrink()
		},
		"an eviction": func(db *memoryDB) { db.evictDownTo(0, anySet) },
	} {
		db, c := newScatteredWithLists(t)
		index, _ := db.settledIndex(c)
		db.training <- struct{}{}
		var used int64
		db.afterSwitch(func() {
			db.mu.Lock()
			defer db.mu.Unlock()
			free(db)
			used = db.used
		})
		db.spans(c)
		if db.awaitLoads(c); used < index.Bytes() {
			t.Errorf("after %s, the cache counts %d bytes, but its index has %d", name, used, index.Bytes())
		}
		s, view := db.snapshot(c)
		checkApproximate(t, s, view, c)
		if held, _ := db.held(c); held != int64(db.Stats().Bytes) {
			t.Errorf("after %s, the only set has %d bytes: %+v", name, held, db.Stats())
		}
	}
}

func TestAnIndexIsNotBuiltAgainDuringARewrite(t *testing.T) {
	testenv.Long(t)
	db, c := newScattered(t, 384, 107)
	db.opts.ApproximateFrom = 1000
	c.Approximate = true
	db.snapshot(c)
	if index, _ := db.settledIndex(c); index.Kind() != vector.FlatOnly {
		t.Fatal("the limit leaves room for lists")
	}
	old := db.awaitLoads(c)
	db.holdRewrite(c)
	db.training <- struct{}{}
	db.setLimit(1 << 30) // now there is room for lists
	db.snapshot(c)
	db.mu.Lock()
	defer db.mu.Unlock()
	if old.stopIndexing != nil {
		t.Error("a build has begun, which the rewrite will cancel")
	}
}
