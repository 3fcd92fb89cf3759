package vectorcache

import (
	"slices"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

const codedDimension = 16

// newCodedDB returns a database with a collection that is large enough for codes.
func newCodedDB(t *testing.T) (*memoryDB, *snippet.Collection) {
	if !vector.CodesSupported() {
		t.Skip("this CPU has no kernels for codes")
	}
	db := newDB(t)
	return db, db.embed("c", minCodedVectors, 1, codedDimension)
}

// scan searches all vectors of a collection several times.
func (db *memoryDB) scan(c *snippet.Collection, times int) {
	db.tb.Helper()
	s, _ := db.snapshot(c)
	for range times {
		_, err := searchOf(s, randomVector(c.Dimension, 1)).Best(db.tb.Context(), 10)
		must(db.tb, err)
	}
}

// settledCodes begins a search, waits for any encoding that the search has started, and returns the codes' memory.
func (db *memoryDB) settledCodes(c *snippet.Collection) int64 {
	db.tb.Helper()
	db.snapshot(c)
	eventually(db.tb, "the end of the encoding", func() bool {
		db.mu.Lock()
		defer db.mu.Unlock()
		return !db.sets[setKey{coll: c.ID, all: true}].encoding
	})
	return db.codes(c)
}

// codes returns the memory of a collection's codes. It also checks the cache's total for the codes of all sets.
func (db *memoryDB) codes(c *snippet.Collection) (bytes int64) {
	db.tb.Helper()
	db.mu.Lock()
	defer db.mu.Unlock()
	var all int64
	for key, set := range db.sets {
		all += set.CodeBytes()
		if key.coll == c.ID {
			bytes += set.CodeBytes()
		}
	}
	if all != db.codeBytes || all > 0 && db.used+all > db.loadLimit() {
		db.tb.Fatalf("the codes take %d bytes and count as %d, beside %d of %d",
			all, db.codeBytes, db.used, db.loadLimit())
	}
	return bytes
}

// withCodes scans a collection until it has codes, and returns their memory.
func (db *memoryDB) withCodes(c *snippet.Collection) int64 {
	db.tb.Helper()
	db.scan(c, scansForCodes+2) // the smallest chunks don't count
	bytes := db.settledCodes(c)
	if bytes == 0 {
		db.tb.Fatalf("%s is scanned widely, but has no codes", c.Name)
	}
	return bytes
}

func TestOnlyCollectionsThatAreScannedWidelyHaveCodes(t *testing.T) {
	db, c := newCodedDB(t)
	small := db.embed("small", minCodedVectors/4, 1, codedDimension)
	db.scan(small, 10*scansForCodes)
	for range 3 {
		db.scan(c, scansForCodes/2)
		if db.settledCodes(c) > 0 || db.settledCodes(small) > 0 {
			t.Fatal("a collection has codes although it is small or seldom scanned")
		}
		db.endCodesPeriod()
	}

	before := db.Stats().Bytes
	first := db.withCodes(c)
	if s := db.Stats(); s.Bytes != before+uint64(first) {
		t.Errorf("the memory was %d, and the codes take %d: %+v", before, first, s)
	}
	db.endCodesPeriod()
	db.embedMore(c, 2*vector.ChunkRows, 1)
	db.scan(c, 2)
	db.endCodesPeriod()
	if bytes := db.settledCodes(c); bytes <= first {
		t.Errorf("the codes took %d bytes, and take %d with more vectors", first, bytes)
	}
	db.endCodesPeriod()
	if db.settledCodes(c) > 0 {
		t.Error("the codes stay after a period without scans")
	}

	db.withCodes(c)
	db.Retire([]uint32{c.ID, small.ID})
	if db.codes(c) > 0 || db.Stats().Bytes > 0 {
		t.Errorf("the vectors are replaced by another generation, but memory is in use: %+v", db.Stats())
	}
}

func TestCodesGiveWayToEverythingElse(t *testing.T) {
	db, c := newCodedDB(t)
	other := db.embed("other", minCodedVectors, 1, codedDimension)
	db.writeAll()
	whole := db.withCodes(other)
	db.withCodes(c)
	limit := db.opts.LimitBytes
	// roomFor returns a memory limit that fits all vectors, plus the given bytes.
	roomFor := func(bytes int64) int64 {
		db.mu.Lock()
		defer db.mu.Unlock()
		return (db.used + bytes + 10) / snippet.VectorLoadTenths * 10
	}
	checkResident := func(when string) {
		t.Helper()
		if missing := db.NotResident([]snippet.Collection{*c, *other}); len(missing) > 0 {
			t.Fatalf("%s, vectors have left the memory: %v", when, missing)
		}
	}

	db.SetLimit(limit, 0.99)
	if db.codes(c)+db.codes(other) > 0 || db.settledCodes(c) > 0 {
		t.Error("there are codes while the node is short of memory")
	}
	checkResident("while memory is short")
	db.SetLimit(limit, 1)
	if db.settledCodes(other) != whole || db.settledCodes(c) != whole {
		t.Error("the codes don't return when there is memory again")
	}

	db.SetLimit(roomFor(whole), 1)
	if db.codes(c) != whole || db.codes(other) > 0 || db.settledCodes(other) > 0 {
		t.Errorf("with room for one collection's codes, they take %d and %d", db.codes(c), db.codes(other))
	}
	db.embedMore(other, 2*vector.ChunkRows, 1)
	if bytes := db.codes(c); bytes == 0 || bytes >= whole {
		t.Errorf("after new vectors, the codes take %d of %d bytes", bytes, whole)
	}
	checkResident("after new vectors")

	// Loading a collection takes memory away from the codes.
	db.mu.Lock()
	db.remove(db.sets[setKey{coll: other.ID, all: true}])
	db.mu.Unlock()
	if db.settledCodes(c) != whole {
		t.Fatal("the codes don't take free memory")
	}
	db.commits.Lock() // the load can't begin
	_, loads, _ := db.find(Request{Collection: other, Vectors: int64(other.Embedded), Index: db.Index()})
	func() {
		defer db.commits.Unlock()
		if len(loads) != 1 || loads[0].spilled || db.codes(c) >= whole {
			t.Errorf("the loads are %v, and the codes take %d of %d bytes", loads, db.codes(c), whole)
		}
	}()
	db.snapshot(other)
	db.settledIndex(other)
	checkResident("after a load")
}

// Searches get the matches of their log index while vectors change, and codes come and go.
func TestCodesChangeNoMatches(t *testing.T) {
	db, c := newCodedDB(t)
	db.withCodes(c)
	limit := db.opts.LimitBytes
	var searches sync.WaitGroup
	defer searches.Wait()
	for round := range uint64(6) {
		db.SetLimit(limit, 0.5) // drops the codes
		db.SetLimit(limit, 1)
		s, _ := db.snapshot(c) // begins to make them again
		searches.Go(func() {
			for seed := range uint64(8) {
				search := searchOf(s, randomVector(c.Dimension, 100*round+seed))
				all, _ := search.Best(t.Context(), 300) // a search for this many matches doesn't use codes
				for range 5 {
					if got, err := search.Best(t.Context(), 60); err != nil || !slices.Equal(got, all[:60]) {
						t.Errorf("round %d: the matches are %v, %v; want %v", round, got, err, all[:60])
						return
					}
				}
			}
		})
		var changes []Change
		for i := range uint64(600) {
			change := Change{Key: Key{owner(0), 600*round + i}}
			if i%4 > 0 {
				change.Vector = randomVector(c.Dimension, 1e6+change.Number)
			}
			changes = append(changes, change)
		}
		db.commit(c, changes)
		if db.settledCodes(c) == 0 {
			t.Errorf("round %d: there are no codes", round)
		}
	}
}
