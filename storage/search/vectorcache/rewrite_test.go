package vectorcache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// The rows fill whole chunks, so all of them can be spilled.
const scatteredRows, scatteredOwners = 12*vector.ChunkRows - 8, 20

// newScattered returns a collection whose owners' rows are interleaved. The cache's memory limit is bytesPerVector for
// each vector.
func newScattered(t *testing.T, dim int, bytesPerVector int64) (*memoryDB, *snippet.Collection) {
	db := newDB(t)
	c := db.embed("c", scatteredRows, scatteredOwners, dim)
	db.writeAll()
	db.setLimit(scatteredRows * bytesPerVector)
	return db, c
}

// awaitLoads waits until no set is being loaded or paged in, and returns the collection's set.
func (db *memoryDB) awaitLoads(c *snippet.Collection) (set *cachedSet) {
	db.tb.Helper()
	eventually(db.tb, "the end of the loads", func() bool {
		db.mu.Lock()
		defer db.mu.Unlock()
		set = db.sets[setKey{coll: c.ID, all: true}]
		return len(db.loads) == 0 && (set == nil || set.state != pagingIn)
	})
	return set
}

// spans returns the number of spans over which one owner's rows are spread.
func (db *memoryDB) spans(c *snippet.Collection) int {
	s, _ := db.snapshot(c, owner(3))
	return len(slices.Concat(s.Scopes[0].Spans...))
}

// holdFileWrites stops the next load when it first asks for disk space, until resume is called.
func (db *memoryDB) holdFileWrites() (held <-chan struct{}, resume func()) {
	reached, resumed := make(chan struct{}), make(chan struct{})
	db.opts.SpareBytes = sync.OnceValues(func() (int64, error) {
		close(reached)
		<-resumed
		return 1 << 40, nil
	})
	resume = sync.OnceFunc(func() { close(resumed) })
	db.tb.Cleanup(resume)
	return reached, resume
}

// churn deletes and replaces n of the first vectors.
func (db *memoryDB) churn(c *snippet.Collection, n, among int) {
	r := rand.New(rand.NewPCG(db.Index(), 1))
	changes := make([]Change, n)
	for i := range changes {
		number := r.IntN(among)
		changes[i].Key = Key{owner(number % scatteredOwners), uint64(number)}
		if i%8 > 0 {
			changes[i].Vector = randomVector(c.Dimension, r.Uint64())
		}
	}
	db.commit(c, changes)
}

func TestSpilledRowsAreSortedByOwnerWhileTheOldFileServes(t *testing.T) {
	db, c := newScattered(t, 256, 150)
	old := db.awaitLoads(c)
	if db.check(c); db.awaitLoads(c) != old {
		t.Error("a search of the whole collection has started a rewrite")
	}
	held, resume := db.holdFileWrites()
	before, view := db.snapshot(c, owner(3))
	<-held
	db.churn(c, 100, scatteredRows)
	if !db.check(c) || !db.check(c, owner(4)) {
		t.Error("the cache doesn't serve during the rewrite")
	}
	resume()
	sorted := db.awaitLoads(c)
	checkSnapshot(t, before, view, c, []snippet.Owner{owner(3)})
	if s := db.Stats(); !db.check(c) || !db.check(c, owner(3)) || db.spans(c) > 20 || s.FromDatabase+s.Loads > 0 {
		t.Errorf("an owner's rows are in %d places; %+v", db.spans(c), s)
	}

	db.embedMore(c, 100, scatteredOwners)
	db.writeAll()
	db.SetLimit(1<<30, 0)
	if db.spans(c); db.awaitLoads(c) != sorted {
		t.Error("a few writes have caused another rewrite")
	}
	db.embedMore(c, 3*minWriteRows, scatteredOwners)
	db.writeAll()
	db.spans(c)
	db.awaitLoads(c)
	db.restart()
	db.warm()
	if s := db.Stats(); !db.check(c) || db.spans(c) > 2 || s.FromDatabase > 0 {
		t.Errorf("after many writes and a restart, an owner's rows are in %d places; %+v", db.spans(c), s)
	}
}

func TestAnImportIsSortedBeforeItsFirstSearch(t *testing.T) {
	db, c := newScattered(t, 256, 150)
	old := db.awaitLoads(c)
	old.indexWanted = true
	db.warming = 1
	if db.rewriteScattered(); db.awaitLoads(c) != old {
		t.Fatal("a set was rewritten before the start had loaded all collections")
	}
	db.warm()
	eventually(t, "a rewrite", func() bool { return db.awaitLoads(c) != old })
	if db.spans(c) > 2 || !db.check(c) {
		t.Errorf("an owner's rows are in %d places", db.spans(c))
	}
}

func TestALargeOwnerIsNotReadFromTheDatabaseWhileFilesAreSwitched(t *testing.T) {
	for _, searchedLately := range []bool{false, true} {
		db, c := newScattered(t, 384, 60) // the old set and the new set don't both fit
		if searchedLately {
			db.awaitLoads(c).searched = db.now()
		}
		whole := db.heldLoad(c.ID, copying, true)
		var r rewritten
		must(t, db.copyByOwner(whole, &r))
		must(t, db.switchFiles(whole, &r))

		_, loads, _ := db.find(requestOf(c, 0, largeOwnerVectors))
		borrows := len(loads) == 1 && loads[0].loan.from != nil
		waits := len(loads) == 1 && loads[0] == whole
		if r.lend != searchedLately || borrows != r.lend || waits == borrows {
			t.Errorf("searched lately: %v; lends: %v, borrows: %v, waits: %v", searchedLately, r.lend, borrows, waits)
		}
	}
}

// The cache has as much memory per vector as ten million vectors have in 1 GiB. That is too little for inverted lists,
// and too little for the bookkeeping of two sets.
func TestFlatCodesFitWhereListsDoNotAndOutliveARewrite(t *testing.T) {
	db, c := newScattered(t, 384, 107)
	db.opts.ApproximateFrom = 1000
	c.Approximate = true
	findsItself := func(when string) {
		t.Helper()
		s, view := db.snapshot(c)
		for number := uint64(0); number < scatteredRows; number += 1000 {
			query := view.colls[c.ID][Key{owner(int(number) % scatteredOwners), number}]
			matches, ok, err := searchOf(s, query).Approximate(t.Context(), 1, vector.Thorough)
			if err != nil || !ok || matches[0].Number != number {
				t.Fatalf("%s, a search for vector %d finds %v; approximately: %v, %v", when, number, matches, ok, err)
			}
		}
		if s := db.Stats(); s.Bytes > s.LimitBytes {
			t.Errorf("%s: %+v", when, s)
		}
	}
	db.check(c)
	db.settledIndex(c)
	findsItself("before the rewrite")
	db.training <- struct{}{} // no index can be built from now on
	db.spans(c)
	if db.awaitLoads(c); db.spans(c) > 2 {
		t.Errorf("an owner's rows are in %d places", db.spans(c))
	}
	findsItself("after the rewrite")
	<-db.training
	db.setLimit(1 << 30)
	db.check(c)
	if index, _ := db.settledIndex(c); index.Kind() != vector.ListsAndFlat {
		t.Error("the index gets no lists when there is memory for them")
	}
}

func TestARewriteLeavesTheDiskToTheDatabase(t *testing.T) {
	for name, checksUntilShort := range map[string]int32{"short from the start": 0, "short halfway": 6} {
		t.Run(name, func(t *testing.T) {
			db, c := newScattered(t, 256, 150)
			var checks atomic.Int32
			db.opts.SpareBytes = func() (int64, error) {
				if checks.Add(1) > checksUntilShort {
					return db.fileBytes() + writeBytes, nil
				}
				return 1 << 40, nil
			}
			old := db.awaitLoads(c)
			for range 3 {
				if !db.check(c, owner(3)) || db.awaitLoads(c) != old {
					t.Fatal("the old set is gone")
				}
			}
			if files := spillPaths(db.dir); len(files) != 1 || checks.Load() != checksUntilShort+1 {
				t.Errorf("the free space was checked %d times, and the files are %v", checks.Load(), files)
			}
		})
	}
}

func TestASpilledSetServesWhileAPurgeRewritesItsFile_Race(t *testing.T) {
	db, c := newScattered(t, 256, 150)
	db.commit(c, []Change{{Key: Key{owner(0), 0}}})
	held, resume := db.holdFileWrites()
	must(t, db.Purge())
	if !db.check(c) {
		t.Fatal("the purge has evicted the set")
	}
	<-held
	resume()
	db.awaitLoads(c)
	data, err := os.ReadFile(db.spillPath(c.ID))
	must(t, err)
	for number, want := range []bool{false, true} {
		digest := binary.NativeEndian.AppendUint64(nil, xxhash.Sum64(randomVector(256, uint64(number))))
		if bytes.Contains(data, digest) != want {
			t.Errorf("vector %d is in the new file: %v", number, !want)
		}
	}
}

// A load must finish even if the commits during it exceed maxMissedBytes or maxMissedChanges.
func TestSteadyWritesDoNotStarveALoad(t *testing.T) {
	const dim, rows = 4096, 200
	for _, overflowed := range []bool{false, true} {
		db := newDB(t)
		c := db.embed("c", rows, scatteredOwners, dim)
		db.restart()
		held, resume := db.holdFileWrites()
		db.mu.Lock()
		load := db.startLoad(setKey{coll: c.ID, all: true}, loading, 1, true)
		db.mu.Unlock()
		<-held
		db.embedMore(c, maxMissedBytes/(4*dim)+1, scatteredOwners)
		db.churn(c, 50, rows)
		db.mu.Lock()
		load.missed.overflowed = overflowed
		db.mu.Unlock()
		if !db.Loading(c) {
			t.Error("a search isn't told that the vectors are on their way")
		}
		resume()
		for range 5 {
			db.churn(c, 5, rows)
		}
		if db.awaitLoads(c) == nil || !db.check(c) || !db.check(c, owner(3)) {
			t.Errorf("overflowed: %v: the load was abandoned", overflowed)
		}
	}
}

// A set remembers only its recent commits. An existing snapshot stays valid after its commit is forgotten, but a new
// request for such an old log index gets no snapshot.
func TestOldViewsAfterManyCommits(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 40, scatteredOwners, 8)
	before, view := db.snapshot(c)
	for range 5000 {
		db.churn(c, 1, 20) // it only deletes, so the set never gets wasteful enough to be loaded again
	}
	recent := db.state.Load()
	db.churn(c, 20, 40)
	s, err := db.Get(t.Context(), Request{Collection: c, Index: recent.index})
	must(t, err)
	checkSnapshot(t, s, recent, c, nil)
	checkSnapshot(t, before, view, c, nil)
	db.check(c)
	if s, _ := db.Get(t.Context(), Request{Collection: c, Index: view.index}); s != nil {
		t.Error("the cache serves a view that it has forgotten")
	}
}

func TestOnlyOwnersOfALargeShareWaitForTheLoadOfTheirCollection(t *testing.T) {
	db := newDB(t)
	c := &snippet.Collection{ID: 1, Dimension: 384, Embedded: 10_000_000}
	whole := db.heldLoad(c.ID, loading, true)
	waits := func(who int, vectors ...int64) bool {
		_, loads, _ := db.find(requestOf(c, who, vectors...))
		return slices.Contains(loads, whole)
	}
	db.setLimit(16 << 30) // each of the owners would fit
	if waits(1, 10_000) || waits(2, 800_000) || waits(10, 5, 5, 5, 800_000) {
		t.Error("an owner of a small share waits for the whole collection")
	}
	if !waits(3, 6_000_000) || !waits(20, slices.Repeat([]int64{50_000}, 100)...) {
		t.Error("most of the collection is loaded twice")
	}
	db.markSlow(whole)
	if waits(4, 6_000_000) {
		t.Error("an owner waits while the spill file is written")
	}
}

// holdRewrite starts a rewrite, and pauses it in the first round of its copy.
func (db *memoryDB) holdRewrite(c *snippet.Collection) (resume func()) {
	held, resume := db.holdFileWrites()
	wait := db.opts.SpareBytes
	var checks atomic.Int32
	db.opts.SpareBytes = func() (int64, error) {
		if checks.Add(1) == 1 { // this check precedes the first round
			return 1 << 40, nil
		}
		return wait()
	}
	db.spans(c)
	<-held
	return resume
}

// switchHook is a log destination that calls a function when a rewrite has switched the files.
type switchHook func()

func (hook switchHook) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("sorted the vectors")) {
		hook()
	}
	return len(line), nil
}

// afterSwitch has the next rewrite call a function before it makes its new set.
func (db *memoryDB) afterSwitch(fn func()) {
	db.opts.Log = slog.New(slog.NewTextHandler(switchHook(sync.OnceFunc(fn)), nil))
}

// rewriteAndCatchUp runs a rewrite that has to append missed vectors to its new file, and returns the cached set.
func (db *memoryDB) rewriteAndCatchUp(c *snippet.Collection, spare int64) *cachedSet {
	db.opts.SpareBytes = func() (int64, error) { return spare, nil }
	db.afterSwitch(func() {
		db.embedMore(c, minWriteRows, scatteredOwners)
		db.mu.Lock()
		defer db.mu.Unlock()
		db.loads[setKey{coll: c.ID, all: true}].missed.keysOnly = true
	})
	db.spans(c)
	return db.awaitLoads(c)
}

// Searches may have to wait from the switch of the files until the new set has caught up.
func TestWritesDuringTheCopyAreSortedIntoTheFileBeforeTheSwitch_Race(t *testing.T) {
	db, c := newScattered(t, 256, 150)
	missed := -1
	db.afterSwitch(func() {
		db.mu.Lock()
		defer db.mu.Unlock()
		missed = len(db.loads[setKey{coll: c.ID, all: true}].missed.list)
	})
	resume := db.holdRewrite(c)
	db.embedMore(c, lastRoundRows, scatteredOwners+5)
	db.churn(c, 500, scatteredRows)
	resume()
	db.awaitLoads(c)
	if missed != 0 || db.spans(c) > 4 || !db.check(c) || !db.check(c, owner(3), owner(scatteredOwners)) {
		t.Errorf("%d changes were missed, and an owner's rows are in %d places", missed, db.spans(c))
	}
	db.restart()
	if db.warm(); !db.check(c) || db.Stats().FromDatabase > 0 {
		t.Errorf("after a restart: %+v", db.Stats())
	}
}

func TestARewriteCatchesUpWhileTheOldFileStillTakesSpace(t *testing.T) {
	testenv.Long(t)
	db, c := newScattered(t, 256, 150)
	old := db.awaitLoads(c)
	spare := diskShare*(db.fileBytes()+writeBytes) - db.fileBytes()/4 // a little too little for an append
	if set := db.rewriteAndCatchUp(c, spare); set == old || set == nil || !db.check(c) {
		t.Error("the rewrite has failed")
	}
}

func TestARewriteThatCannotCatchUpIsNotRepeated(t *testing.T) {
	testenv.Long(t)
	db, c := newScattered(t, 256, 150)
	db.rewriteAndCatchUp(c, 3*db.fileBytes()+writeBytes)
	sorted, err := os.ReadFile(db.spillPath(c.ID))
	must(t, err)
	db.check(c, owner(3))
	db.awaitLoads(c)
	if now, _ := os.ReadFile(db.spillPath(c.ID)); !bytes.Equal(now, sorted) {
		t.Error("the next search has thrown the sorted file away")
	}
}

// A purge unlinks the old file, but the file stays open and takes disk space until the rewrite has ended.
func TestARewriteAfterAPurgeLeavesSpareSpaceForItsFile(t *testing.T) {
	db, c := newScattered(t, 256, 150)
	spare := db.fileBytes()*3/2 + writeBytes
	db.opts.SpareBytes = func() (int64, error) { return spare, nil }
	must(t, db.Purge())
	if db.awaitLoads(c); len(spillPaths(db.dir)) > 0 {
		t.Error("the rewrite has taken the spare space")
	}
}

func TestAPurgeDuringAReloadReplacesTheSetWithoutASearch(t *testing.T) {
	db, c := newScattered(t, 64, 1000)
	old := db.awaitLoads(c)
	db.commits.Lock() // the reload of the first purge waits for its view
	err := errors.Join(db.Purge(), db.Purge())
	db.commits.Unlock()
	must(t, err)
	if db.awaitLoads(c) == old {
		t.Error("the old set keeps the purged file open")
	}
}

func TestARewriteDoesNotCancelTheBuildOfAnIndex(t *testing.T) {
	testenv.Long(t)
	db, c := newScattered(t, 384, 107)
	db.opts.ApproximateFrom = 1000
	c.Approximate = true
	old := db.awaitLoads(c)
	db.training <- struct{}{}
	db.snapshot(c)
	db.rewriteScattered()
	if db.spans(c); db.awaitLoads(c) != old {
		t.Error("the set was replaced during the build")
	}
	<-db.training
	db.settledIndex(c)
	if db.spans(c); db.awaitLoads(c) == old {
		t.Error("there is no rewrite after the build")
	}
}

func TestVectorsWrittenDuringARewriteGetOneFlatCode(t *testing.T) {
	testenv.Long(t)
	db, c := newScattered(t, 384, 150)
	db.opts.ApproximateFrom = 1000
	c.Approximate = true
	db.snapshot(c)
	db.settledIndex(c)
	for range 2 { // the second rewrite must keep the codes that the first has moved
		resume := db.holdRewrite(c)
		db.embedMore(c, vector.ChunkRows, scatteredOwners)
		var before *vector.Index
		eventually(t, "the extension of the old index", func() bool {
			db.mu.Lock()
			defer db.mu.Unlock()
			old := db.sets[setKey{coll: c.ID, all: true}]
			before = old.index
			return old.stopIndexing == nil
		})
		resume()
		db.awaitLoads(c)
		if after, _ := db.settledIndex(c); after.Kind() != vector.FlatOnly || after.Bytes() != before.Bytes() {
			t.Fatalf("the index of the kind %v has %d bytes, and had %d", after.Kind(), after.Bytes(), before.Bytes())
		}
		db.SetLimit(scatteredRows*200, 0)
		db.embedMore(c, 2*vector.ChunkRows, scatteredOwners) // this scatters the rows again
		db.settledIndex(c)
		db.writeAll()
		db.SetLimit(scatteredRows*200, 0)
	}
}

func TestAStartBuildsTheIndexOfSpilledVectors(t *testing.T) {
	db, c := newScattered(t, 384, 107)
	c.Approximate = true
	db.restart()
	db.opts.ApproximateFrom = 1000
	db.setLimit(scatteredRows * 107)
	db.warm()
	if index, _ := db.settledIndex(c); index == nil {
		t.Error("the first approximate searches would read the whole file")
	}
}

func TestAStartDoesNotWaitForARewrite(t *testing.T) {
	db, c := newScattered(t, 256, 150)
	db.sweep([]snippet.Collection{*c})
	db.holdRewrite(c)
	warmed := make(chan struct{})
	db.background.Go(func() {
		db.warmOne(c)
		close(warmed)
	})
	eventually(t, "the end of the start", func() bool { return isClosed(warmed) })
}

func TestNoOwnerWaitsForALoadOfAllStoredVectors(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 10, 1, 384)
	whole := db.heldLoad(c.ID, loading, false)
	_, _, err := db.read(t.Context(), whole)
	must(t, err)
	c.Embedded = 10_000_000
	if whole.quickerThanDatabase(Request{Collection: c, Vectors: 800_000}) {
		t.Error("an owner waits for a load that has no spill file")
	}
}

func TestACopyEndsEvenIfItsRoundsDoNotGetShorter(t *testing.T) {
	testenv.Long(t)
	db, c := newScattered(t, 8, 1000)
	db.SetLimit(1<<30, 0)
	old := db.awaitLoads(c)
	db.opts.SpareBytes = func() (int64, error) { // the copy asks before each chunk
		db.mu.Lock()
		roundBegins := len(db.loads[old.setKey].missed.list) == 0
		db.mu.Unlock()
		if roundBegins {
			db.embedMore(c, 2*lastRoundRows, scatteredOwners)
		}
		return 1 << 40, nil
	}
	db.rewriteScattered()
	if db.awaitLoads(c) == old || !db.check(c) {
		t.Error("the rewrite has failed")
	}
	if c.Embedded < scatteredRows+maxCopyRounds*2*lastRoundRows {
		t.Errorf("the copy has ended early, at %d vectors", c.Embedded)
	}
}

func TestTheNewFileIsLentIfTheOldSetOnlyJustFits(t *testing.T) {
	db, c := newScattered(t, 64, 1000)
	db.SetLimit(1<<30, 0)
	db.snapshot(c)
	old := db.awaitLoads(c)
	db.setLimit(old.bytes + scatteredRows*(vector.BytesPerSpilledVector+1))
	whole := db.heldLoad(c.ID, copying, true)
	_, _, err := db.rewrite(whole)
	must(t, err)
	if kept := old.inCache(); !kept || whole.lender.intactFile() == nil {
		t.Errorf("the old set is kept: %v; the file is lent: %v", kept, whole.lender.mayLend())
	}
}
