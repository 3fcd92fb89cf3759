package filterindex

import (
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// fill commits n documents to a collection, with a unique number and a common value each, in groups of ten an owner.
func fill(db *database, coll uint32, n int) {
	db.commit(func() {
		for i := range n {
			db.put(coll, snippet.Document{
				ID:       fmt.Sprint(coll, "-", i),
				Owner:    snippet.Owner{Type: "agent", ID: fmt.Sprint(i / 10)},
				Metadata: fmt.Appendf(nil, `{"lang":"l%d","n":%d}`, i%10, i),
			}, 1, 1)
		}
	})
}

func documents(tb testing.TB, s *Snapshot) int {
	tb.Helper()
	m, err := s.Select(tb.Context(), &snippet.Selector{})
	must(tb, err)
	return m.Len()
}

func TestOnlyFilteredCollectionsHaveAnIndex(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 100)
	if used := db.Stats().Bytes; used != 0 {
		t.Errorf("without a query, the indexes take %d bytes", used)
	}
	if db.loaded(1) == nil || db.Stats().Bytes == 0 {
		t.Fatal("there is no index after a query")
	}
	if db.Snapshot(1, db.state.at-1) != nil {
		t.Error("the index serves a view that is older than its load")
	}
	db.Commit(&Changes{}, []uint32{1}, db.state.at+1)
	if used := db.Stats().Bytes; used != 0 {
		t.Errorf("after the collection was deleted, the indexes take %d bytes", used)
	}
}

// Commits during a load are in the index once, whether they are few or more than are applied under the lock.
func TestCommitsDuringALoad(t *testing.T) {
	for _, more := range []int{10, 3000} {
		db := newDatabase(t, math.MaxInt64)
		fill(db, 1, 5)
		before := db.state.at
		db.state.reading = sync.OnceFunc(func() { fill(db, 1, 5+more) })
		if n := documents(t, db.loaded(1)); n != 5+more {
			t.Errorf("the index has %d documents, want %d", n, 5+more)
		}
		if s := db.Snapshot(1, before); s != nil && documents(t, s) != 5 {
			t.Errorf("the view of the load has %d documents, want 5", documents(t, s))
		}
	}
}

func TestACollectionDeletedDuringItsLoadGetsNoIndex(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 5)
	db.state.reading = func() { db.Commit(&Changes{}, []uint32{1}, db.state.at+1) }
	db.Snapshot(1, db.state.at)
	db.loads.Wait()
	if used := db.Stats().Bytes; used != 0 || len(db.collections) != 0 {
		t.Errorf("%d collections take %d bytes", len(db.collections), used)
	}
}

func TestIndexesStayWithinTheirLimit(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 1000)
	fill(db, 2, 1000)
	db.loaded(1)
	db.o.LimitBytes = int64(db.Stats().Bytes) * 3 / 2
	check := func(when string, coll uint32, want bool) {
		t.Helper()
		if got, s := db.loaded(coll) != nil, db.Stats(); got != want || s.Bytes > s.LimitBytes {
			t.Errorf("%s: collection %d has an index: %v; %+v", when, coll, got, s)
		}
	}
	check("while the other one is in use", 2, false)
	check("after that", 1, true)
	if loads := db.views.Load(); loads != 2 {
		t.Errorf("%d loads, want no further attempt after the one that failed", loads)
	}
	db.elapsed.Add(int64(retryAfter))
	check("when the other one is idle", 2, true)
	fill(db, 2, 3000)
	check("when it has outgrown the limit", 2, false)
}

// An index that is no longer queried doesn't keep growing with updates.
func TestAnIdleIndexWithManyDeadRowsIsDropped(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 1000)
	db.loaded(1)
	db.elapsed.Add(int64(2 * idleAfter))
	for range 3 {
		fill(db, 1, 1000)
	}
	if used := db.Stats().Bytes; used != 0 {
		t.Errorf("the index takes %d bytes", used)
	}
}

func heapBytes() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// The memory that the limit counts is what the index takes on the heap.
func TestMemoryIsCounted(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 30_000)
	before := heapBytes()
	db.loaded(1)
	onHeap, counted := heapBytes()-before, float64(db.Stats().Bytes)
	if counted < 0.85*onHeap || counted > 1.15*onHeap {
		t.Errorf("the index takes %.0f bytes, and counts %.0f", onHeap, counted)
	}
}

// Queries read snapshots while commits change the index. Each commit leaves ten documents with the current value.
func TestConcurrentCommitsAndQueries_Race(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 500)
	db.loaded(1)
	states := make(chan state, 8)
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for st := range states {
				s := db.Snapshot(1, st.at)
				if s == nil { // it was loaded again since
					continue
				}
				for _, owners := range [][]snippet.Owner{nil, {{Type: "agent", ID: "0"}}} {
					f := snippet.FieldFilter("at", fmt.Sprint(st.at))
					m, err := s.Select(t.Context(), &snippet.Selector{Filter: f, Owners: owners})
					if err != nil || m.Len() != 10 {
						t.Errorf("at %d among %v: %+v, %v", st.at, owners, m, err)
					}
				}
			}
		})
	}
	for range 300 {
		states <- db.commit(func() {
			for i := range 10 {
				db.put(1, snippet.Document{ID: fmt.Sprint("1-", i), Metadata: fmt.Appendf(nil, `{"at":%d}`, db.state.at)}, i%2, 1)
			}
		})
	}
	close(states)
	readers.Wait()
}

// BenchmarkSelect measures filters on a million documents of 100,000 owners, up to their snippet numbers.
func BenchmarkSelect(b *testing.B) {
	const n = 1_000_000
	db := newDatabase(b, math.MaxInt64)
	fill(db, 1, n)
	s := db.loaded(1)
	for _, test := range []struct{ name, filter, owner string }{
		{"one value", `{"n":7}`, ""},
		{"a tenth", `{"lang":"l1"}`, ""},
		{"nine tenths", `{"lang":{"$ne":"l1"}}`, ""},
		{"a tenth, but one", `{"lang":"l1","n":{"$ne":1}}`, ""},
		{"range", `{"n":{"$between":[1000,2000]}}`, ""},
		{"range within an owner", `{"n":{"$gt":1000}}`, "777"},
	} {
		b.Run(test.name, func(b *testing.B) {
			selector := &snippet.Selector{Filter: parseFilter(b, test.filter)}
			if test.owner != "" {
				selector.Owners = []snippet.Owner{{Type: "agent", ID: test.owner}}
			}
			for b.Loop() {
				m, err := s.Select(b.Context(), selector)
				must(b, err)
				m.Snippets()
				m.Close()
			}
			b.ReportMetric(float64(db.Stats().Bytes)/n, "index-B/document")
		})
	}
}

func TestAnIndexGoesAndReturnsWithItsLimit(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	fill(db, 1, 1000)
	db.loaded(1)
	db.SetLimit(0)
	if used := db.Stats().Bytes; used != 0 || db.loaded(1) != nil {
		t.Errorf("there is an index without memory for it: %d bytes", used)
	}
	db.SetLimit(math.MaxInt64)
	if db.loaded(1) == nil {
		t.Error("the index isn't loaded although there is room again")
	}
}

func TestAnIndexThatDidNotFitIsTriedAgainOnlyIfItMayFit(t *testing.T) {
	db := newDatabase(t, 100<<10)
	check := func(when string, wantLoads int64, wantIndex bool) {
		t.Helper()
		db.elapsed.Add(int64(retryAfter))
		hasIndex := db.loaded(1) != nil
		if loads := db.views.Load(); loads != wantLoads || hasIndex != wantIndex {
			t.Fatalf("%s: %d loads, want %d; there is an index: %v", when, loads, wantLoads, hasIndex)
		}
	}
	fill(db, 1, 1000)
	check("at first", 1, false)
	check("later", 1, false)
	fill(db, 1, 1100)
	check("after replacing and adding", 1, false)
	db.SetLimit(0)
	db.SetLimit(100 << 10)
	check("with the same limit again", 1, false)
	db.commit(func() {
		for i := range 1000 {
			db.remove(fmt.Sprint("1-", i))
		}
	})
	check("after most documents were deleted", 2, true)
}

// The densest metadata of the largest size gives the right matches, and an index that doesn't fit is given up.
func TestTheLargestMetadata(t *testing.T) {
	filled := func(start, item, end string) []byte {
		metadata := []byte(start)
		for i := 100_000; len(metadata) < snippet.MaxMetadataBytes-len(item+end)-len("100000"); i++ {
			metadata = fmt.Appendf(metadata, item, i)
		}
		return append(metadata, end...)
	}
	for _, test := range []struct {
		metadata       []byte
		matches, fails string
	}{
		{filled(`{`, `"%d":1,`, `"z":2}`), `{"190000":1,"z":2}`, `{"190000":2}`},
		{filled(`{"v":[`, `%d,`, `7]}`), `{"v":{"$contains":7}}`, `{"v":{"$contains":8}}`},
		{filled(`{"v":`, `%d`, `}`), `{"v":{"$gt":1}}`, `{"v":{"$lt":1}}`},
	} {
		db := newDatabase(t, math.MaxInt64)
		fill(db, 1, 3)
		db.loaded(1)
		db.commit(func() { db.put(1, snippet.Document{ID: "large", Metadata: test.metadata}, 0, 1) })
		for filter, want := range map[string]int{test.matches: 1, test.fails: 0} {
			selector := &snippet.Selector{Filter: parseFilter(t, filter)}
			m, err := db.loaded(1).Select(t.Context(), selector)
			must(t, err)
			must(t, m.Decide(func(id string) (bool, error) {
				return selector.Matches(t.Context(), new(db.state.documents[id].Document))
			}))
			if m.Len() != want {
				t.Errorf("%s matches %d documents, want %d", filter, m.Len(), want)
			}
		}
		used := db.Stats().Bytes
		t.Logf("%.20s takes %d bytes", test.metadata, used)
		db.SetLimit(int64(used) - 1)
		if db.Stats().Bytes != 0 {
			t.Errorf("%.20s: the index stays above its limit", test.metadata)
		}
	}
}

// putDense stores documents whose metadata takes about twenty times its size in an index.
func putDense(db *database, n int) {
	for i := range n {
		metadata := []byte(`{`)
		for field := 1000; field < 2000; field++ {
			metadata = fmt.Appendf(metadata, `"%d-%d":1,`, i, field)
		}
		db.put(1, snippet.Document{ID: fmt.Sprint("dense", i), Metadata: append(metadata, `"z":1}`...)}, 0, 1)
	}
}

func TestACommitDoesNotGrowAnIndexFarAboveItsLimit(t *testing.T) {
	const limit = 1 << 20
	db := newDatabase(t, limit)
	fill(db, 1, 5)
	before := db.loaded(1)
	x := db.collections[1].current
	db.commit(func() { putDense(db, 50) })
	if x.bytes() > 2*limit || db.Has(1) {
		t.Errorf("the index has grown to %d bytes; it is kept: %v", x.bytes(), db.Has(1))
	}
	if n := documents(t, before); n != 5 {
		t.Errorf("an earlier view has %d documents, want 5", n)
	}
}

func TestAnIndexCountsAsLostUntilItIsLoadedAgain(t *testing.T) {
	db := newDatabase(t, 1<<20)
	check := func(when string, want int) {
		t.Helper()
		if lost := db.Lost(); len(lost) != want || db.Stats().Lost != uint64(want) {
			t.Errorf("%s: the lost indexes are %v, and the statistics count %d", when, lost, db.Stats().Lost)
		}
	}
	fill(db, 1, 5)
	db.loaded(1)
	check("at first", 0)
	db.commit(func() { putDense(db, 50) })
	check("after a commit that doesn't fit", 1)
	db.elapsed.Add(int64(reportLossFor))
	check("without queries", 0)
	db.SetLimit(math.MaxInt64)
	db.loaded(1)
	check("with more memory", 0)
	db.SetLimit(1 << 20)
	db.loaded(1)
	check("after a load that doesn't fit", 1)
}

func TestCommitsDuringALoadStayWithinTheLimit(t *testing.T) {
	const limit = 1 << 20
	// The backlog is applied under the lock, is applied without it, or is itself above the limit.
	for _, n := range []int{20, 50, 200} {
		db := newDatabase(t, limit)
		fill(db, 1, 5)
		db.state.reading = func() {
			db.commit(func() { putDense(db, n) })
			if l := db.collections[1].load; l.backlog != nil && l.backlogBytes > limit {
				t.Errorf("%d documents: the backlog has %d bytes", n, l.backlogBytes)
			}
		}
		db.Snapshot(1, 0) // only one query, because a second would start another load
		db.loads.Wait()
		if db.Has(1) || db.Stats().Bytes != 0 {
			t.Errorf("%d documents: there is an index of %d bytes", n, db.Stats().Bytes)
		}
		if reached := db.collections[1].shortfall.indexBytes; reached > 2*limit {
			t.Errorf("%d documents: the index has grown to %d bytes", n, reached)
		}
	}
}
