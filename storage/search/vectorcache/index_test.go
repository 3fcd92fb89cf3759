package vectorcache

import (
	"bytes"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// settledIndex waits for the background work on a collection, and returns its index and how many rows that lacks.
func (db *memoryDB) settledIndex(c *snippet.Collection) (index *vector.Index, behind int) {
	db.tb.Helper()
	eventually(db.tb, "the end of the background work", func() bool {
		db.mu.Lock()
		defer db.mu.Unlock()
		set := db.sets[setKey{coll: c.ID, all: true}]
		if index = set.index; index != nil {
			behind = index.Behind(set.newest())
		}
		return len(db.loads) == 0 && set.stopIndexing == nil && set.state != pagingIn
	})
	return index, behind
}

// An index is built only for approximate searches, which don't wait for it. It then follows growth and deletions, and
// counts as used memory.
func TestTheIndexIsMaintainedInTheBackground(t *testing.T) {
	const n = 4000
	db := newDB(t)
	db.opts.ApproximateFrom = n
	c := db.embed("c", n, 3, 64)
	db.check(c)
	if index, _ := db.settledIndex(c); index != nil {
		t.Fatal("an exact search has an index built")
	}
	before := db.Stats().Bytes
	c.Approximate = true
	db.training <- struct{}{} // the build can't begin
	for range 2 {
		if s, _ := db.snapshot(c); s.Scopes[0].Index != nil {
			t.Fatal("a search has an index before it is built")
		}
	}
	<-db.training
	first, _ := db.settledIndex(c)
	if s, _ := db.snapshot(c); first == nil || s.Scopes[0].Index != first ||
		db.Stats().Bytes != before+uint64(first.Bytes()) {
		t.Fatalf("the index is %p and a search gets %p; the memory was %d: %+v", first, s.Scopes[0].Index, before, db.Stats())
	}

	db.embedMore(c, 2*n-1000, 3)
	if index, behind := db.settledIndex(c); behind > 0 || index == first {
		t.Errorf("after the collection has grown, the index lacks %d rows", behind)
	}
	db.embedMore(c, 1000, 3)
	if index, behind := db.settledIndex(c); behind > 0 || index.Outdated(3*n) || !index.Outdated(n) {
		t.Errorf("after the collection has tripled, the index wasn't retrained, or lacks %d rows", behind)
	}

	remove := func(from, to int) {
		var changes []Change
		for i := from; i < to; i++ {
			changes = append(changes, Change{Key: Key{owner(i % 3), uint64(i)}})
		}
		db.commit(c, changes)
		db.check(c) // begins the reload
	}
	grown, _ := db.settledIndex(c)
	remove(0, 3*n/2)
	if index, behind := db.settledIndex(c); index == nil || behind > 0 || index.Bytes() > grown.Bytes()*2/3 {
		t.Errorf("after half was deleted, the index is %p, and lacks %d rows", index, behind)
	}
	remove(3*n/2, 3*n-100)
	if index, _ := db.settledIndex(c); index != nil {
		t.Error("a small collection keeps its index")
	}

	db.embedMore(c, n, 3)
	db.restart()
	db.opts.ApproximateFrom = n
	db.warm()
	if index, _ := db.settledIndex(c); index == nil {
		t.Error("after a start, a collection with the setting approximate has no index")
	}
}

// A client may overwrite its vectors with those of another model, for which the old centroids and margin are wrong.
func TestTheIndexIsTrainedAgainWhenMostVectorsAreReplaced(t *testing.T) {
	const n, dim = 2000, 64
	db := newDB(t)
	db.opts.ApproximateFrom = n
	c := db.embed("c", n, 1, dim)
	c.Approximate = true
	db.check(c)
	db.settledIndex(c)
	var changes []Change
	for number := range uint64(n) {
		changes = append(changes, Change{Key: Key{owner(0), number}, Vector: randomVector(dim, n+number)})
	}
	db.commit(c, changes)
	index, _ := db.settledIndex(c)
	db.mu.Lock()
	view := db.sets[setKey{coll: c.ID, all: true}].newest()
	db.mu.Unlock()
	want, err := db.buildIndex(t.Context(), c.ID, []snippet.Owner{owner(0)}, view, n, vector.ListsAndFlat)
	must(t, err)
	if !bytes.Equal(index.Assignments(view).Encode(), want.Assignments(view).Encode()) {
		t.Error("the index isn't the one that training on the new vectors gives")
	}
}

// An index gets the memory of rows that are also in the spill file, but never evicts its own set.
func TestTheIndexStaysWithinTheLimit(t *testing.T) {
	const n, dim = 6000, 256
	db := newDB(t)
	db.opts.ApproximateFrom = n
	c := db.embed("c", n, 3, dim)
	c.Approximate = true
	limit := db.used * 9 / 8
	check := func(when string, wantIndex bool) {
		t.Helper()
		cached := db.check(c)
		index, _ := db.settledIndex(c)
		if s := db.Stats(); !cached || (index != nil) != wantIndex || s.Bytes > s.LimitBytes || s.Loads > 0 {
			t.Errorf("%s: cached: %v, index: %p, %+v", when, cached, index, s)
		}
	}
	db.setLimit(limit)
	check("without a spill file", false)
	db.writeAll()
	check("with a spill file", true)
	db.setLimit(limit / 2)
	check("with little memory", true)
	db.setLimit(limit / 4)
	check("without memory even for flat codes", false)
}

// Operators raise the memory limit by the amount that NotResident reports. If the amount left out the index, they would
// have to raise the limit a second time.
func TestWhatIsNotResidentIncludesTheIndex(t *testing.T) {
	testenv.Long(t)
	const n, dim = 6000, 256
	for _, tc := range []struct {
		bytesPerVector int64
		hasIndex       bool
	}{{75, false}, {170, true}, {255, true}, {400, true}} {
		db := newDB(t)
		c := db.embed("c", n, 3, dim)
		c.Approximate = true
		var log bytes.Buffer
		start := func(limit int64) (index *vector.Index, missing int64) {
			db.writeAll()
			db.restart()
			db.opts.ApproximateFrom, db.opts.Log = n, slog.New(slog.NewTextHandler(&log, nil))
			db.setLimit(limit)
			eventually(t, "the load", func() bool { return db.check(c) })
			for range 3 {
				db.check(c)
				index, _ = db.settledIndex(c)
			}
			return index, int64(db.NotResident([]snippet.Collection{*c})["c"])
		}
		limit := n * tc.bytesPerVector
		index, missing := start(limit)
		warnings := bytes.Count(log.Bytes(), []byte("--vector-memory"))
		if (index != nil) != tc.hasIndex || (warnings == 0) != tc.hasIndex || warnings > 1 {
			t.Errorf("%+v: the index is %p, and the log has %q", tc, index, &log)
		}
		if index, still := start((limit + missing) * 10 / 9); index == nil || still > 0 {
			t.Errorf("%+v: with %d bytes more, the index is %p, and %d bytes are missing", tc, missing, index, still)
		}
	}
}

func TestSearchesStayApproximateWhileALargeCommitIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newDB(t)
		db.opts.ApproximateFrom = 2000
		c := db.embed("c", 2000, 1, 64)
		c.Approximate = true
		db.snapshot(c)
		db.settledIndex(c)

		db.db = slowDB{db} // the commit reaches the cache, but its write to the database is slow
		change := Change{Collection: c.ID, Key: Key{owner(0), 0}, Vector: randomVector(64, 0)}
		must(t, db.Commit(db.Index()+1, slices.Values(slices.Repeat([]Change{change}, minUnindexed)), nil))
		synctest.Wait()
		s, _ := db.snapshot(c)
		if _, ok, err := searchOf(s, change.Vector).Approximate(t.Context(), 1, vector.Thorough); !ok {
			t.Errorf("the search is exact: %v", err)
		}
	})
}

// slowDB is a database whose views take a minute to open.
type slowDB struct{ *memoryDB }

func (db slowDB) View() (View, error) {
	<-time.After(time.Minute)
	return db.memoryDB.View()
}
