package vector

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// corpus is a set with its stored vectors, its index and some queries.
type corpus struct {
	vector  func(number uint64) snippet.Vector
	n       int
	set     *Set
	kind    IndexKind
	index   *Index
	queries []*Query
}

// synthetic returns a function that makes vector i: a random topic, 0.6 times another one, and noise of some size. With
// no topics it is only noise. shape may change each value.
func synthetic(dim, topics int, noise float32, shape func(i int, x float32) float32) func(uint64) snippet.Vector {
	r := rand.New(rand.NewPCG(1, 1))
	normal := make([]float32, 1<<18+topics*dim)
	for i := range normal {
		normal[i] = float32(r.NormFloat64())
	}
	return func(number uint64) snippet.Vector {
		r := rand.New(rand.NewPCG(number, 2))
		values := make([]float32, dim)
		first, second := normal[r.IntN(1<<18-dim):], normal[r.IntN(1<<18-dim):]
		for i := range values {
			values[i] = noise * (first[i] + second[dim-i]) / math.Sqrt2
		}
		if topics > 0 {
			addTo(values, normal[1<<18+r.IntN(topics)*dim:], 1)
			addTo(values, normal[1<<18+r.IntN(topics)*dim:], 0.6)
		}
		for i := 0; shape != nil && i < dim; i++ {
			values[i] = shape(i, values[i])
		}
		return snippet.VectorOf(values).Normalize()
	}
}

// newCorpus loads the first n vectors. The next ones are the queries.
func newCorpus(vector func(uint64) snippet.Vector, n, queries int) *corpus {
	c := &corpus{vector: vector, n: n, set: NewSet(vector(0).Dimension())}
	for i := range uint64(n) {
		c.set.Append(i, 0, vector(i))
	}
	c.set.BuildLookup()
	for i := range queries {
		c.queries = append(c.queries, NewQuery(snippet.Cosine, vector(uint64(n+i))))
	}
	return c
}

func (c *corpus) stored(_ uint32, number uint64) (snippet.Vector, error) {
	return c.vector(number), nil
}

func (c *corpus) build(tb testing.TB) *corpus {
	tb.Helper()
	var err error
	c.index, err = BuildIndex(tb.Context(), new(c.set.View(0)), c.n, c.kind, c.stored)
	must(tb, err)
	return c
}

func (c *corpus) search(q *Query, logIndex uint64, filter *bitset.Set) *Search {
	s := searchOf(q, c.set, logIndex)
	s.Scopes[0].Index, s.Filter = c.index, filter
	return s
}

// filter returns a filter that keeps a share of the vectors, or nil for all. The filter goes against the query's
// topic: it drops the share adverse of all vectors that is nearest to the query, except a few of the farther ones.
func (c *corpus) filter(tb testing.TB, q *Query, share, adverse float64, r *rand.Rand) *bitset.Set {
	if share == 1 {
		return nil
	}
	dropped := map[uint64]bool{}
	if adverse > 0 {
		near := best(tb, c.search(q, 0, nil), int(adverse*float64(c.n)))
		for i, m := range near {
			dropped[m.Number] = i < len(near)/2 || r.IntN(100) > 0
		}
		share /= 1 - adverse
	}
	filter := bitset.New(0, uint64(c.n))
	for number := range uint64(c.n) {
		if r.Float64() < share && !dropped[number] {
			filter.Add(number)
		}
	}
	return filter
}

// nearest returns the numbers of the k matches with the highest exact scores.
func (c *corpus) nearest(q *Query, matches []Match, k int) (numbers []uint64) {
	matches = slices.Clone(matches)
	for i := range matches {
		matches[i].Score = q.Similarity(c.vector(matches[i].Number))
	}
	slices.SortFunc(matches, func(a, b Match) int { return cmp.Compare(b.Score, a.Score) })
	for _, m := range matches[:min(k, len(matches))] {
		numbers = append(numbers, m.Number)
	}
	return numbers
}

// approximate does the work of a search: a scan of all rows if the index declines.
func approximate(tb testing.TB, s *Search, k int, effort Effort) (matches []Match, indexed bool) {
	matches, indexed, err := s.Approximate(tb.Context(), k, effort)
	must(tb, err)
	if !indexed {
		matches = best(tb, s, 4*k+24)
	}
	return matches, indexed
}

// recall returns the share of the head nearest vectors that searches for k find, and the share of the searches that
// use the index.
func (c *corpus) recall(tb testing.TB, searches []*Search, k, head int, effort Effort) (recall, indexed float64) {
	found, all, used := 0, 0, 0
	for _, s := range searches {
		matches, ok := approximate(tb, s, k, effort)
		if !ok { // the caller searches exactly
			found, all = found+head, all+head
			continue
		}
		used++
		for i, m := range matches {
			if i > 0 && m == matches[i-1] {
				tb.Fatalf("%+v is found twice", m)
			}
			if _, visible := s.Owner(m.Number); !visible || !s.passes(m.Number) {
				tb.Fatalf("%+v is invisible, or doesn't pass the filter", m)
			}
		}
		exact := *s
		exact.ByScore = true
		for _, number := range c.nearest(s.Query, best(tb, &exact, 2*head+20), head) {
			if all++; slices.ContainsFunc(matches, func(m Match) bool { return m.Number == number }) {
				found++
			}
		}
	}
	return float64(found) / float64(all), float64(used) / float64(len(searches))
}

func (c *corpus) searches(tb testing.TB, share, adverse float64) (searches []*Search) {
	r := rand.New(rand.NewPCG(1, 3))
	for _, q := range c.queries {
		searches = append(searches, c.search(q, 0, c.filter(tb, q, share, adverse, r)))
	}
	return searches
}

// Approximate searches find 99 % of the ten nearest vectors, whatever the data and the filter are.
func TestRecall(t *testing.T) {
	for i, data := range []struct {
		name   string
		vector func(uint64) snippet.Vector
	}{
		{"many topics", synthetic(192, 200, 0.8, nil)},
		{"few topics, 64 dimensions", synthetic(64, 40, 0.8, nil)},
		{"more topics than lists", synthetic(256, 3000, 0.8, nil)},
		{"no topics", synthetic(128, 0, 1, nil)},
		{"far from the origin", synthetic(100, 400, 0.8, func(i int, x float32) float32 {
			return x + float32(i*i%7-3)
		})},
		{"the first dimensions are larger", synthetic(128, 400, 0.8, func(i int, x float32) float32 {
			return x / float32(math.Sqrt(float64(i+1)))
		})},
		{"only the last dimensions differ", synthetic(256, 400, 0.8, func(i int, x float32) float32 {
			return x * float32(i/192)
		})},
	} {
		if testing.Short() && i > 0 {
			break
		}
		t.Run(data.name, func(t *testing.T) {
			c := newCorpus(data.vector, 30_000, 200).build(t)
			if most := IndexBytes(c.n, c.set.dim, ListsAndFlat); c.index.Bytes() > most {
				t.Errorf("the index has %d bytes, and %d were expected", c.index.Bytes(), most)
			}
			check := func(what string, searches []*Search, wantIndexed float64) {
				t.Helper()
				recall, indexed := c.recall(t, searches, 10, 10, Thorough)
				if t.Logf("%s: the recall is %.3f", what, recall); recall < 0.99 || indexed < wantIndexed ||
					wantIndexed == 0 && indexed > 0 {
					t.Errorf("%s: the recall is too low, or %.2f of the searches use the index", what, indexed)
				}
			}
			check("no filter", c.searches(t, 1, 0), 1)
			c.queries = c.queries[:30] // filters are slow to make
			// Behind a cut through the scores, so many vectors may be tied that the search is exact.
			for _, filter := range []struct{ share, adverse, indexed float64 }{
				{0.5, 0, 1}, {0.1, 0, 1}, {0.001, 0, 0}, {0.9, 0.003, 1}, {0.9, 0.1, 0.6}, {0.1, 0.1, 1},
			} {
				check(fmt.Sprintf("filter %+v", filter), c.searches(t, filter.share, filter.adverse), filter.indexed)
			}
			c.index.kind = ListsOnly
			check("without flat codes", c.searches(t, 0.2, 0.003), 1)
			check("without flat codes, a selective filter", c.searches(t, 0.05, 0), 0)
			c.index.kind = ListsAndFlat
			flat := *c
			flat.kind = FlatOnly
			if most := IndexBytes(c.n, c.set.dim, FlatOnly); flat.build(t).index.Bytes() > most {
				t.Errorf("the flat codes have %d bytes, and %d were expected", flat.index.Bytes(), most)
			}
			check("without lists", slices.Concat(flat.searches(t, 1, 0), flat.searches(t, 0.3, 0.003)), 1)
			noise := synthetic(data.vector(0).Dimension(), 0, 1, nil)
			for i := range c.queries {
				c.queries[i] = NewQuery(snippet.Cosine, noise(uint64(c.n+i)))
			}
			check("queries without a topic", c.searches(t, 1, 0), 1)
		})
	}
}

// A search probes few lists if its neighbours are near, and turns to the flat codes instead of probing most lists.
func TestTheWorkDependsOnTheQuery(t *testing.T) {
	c := newCorpus(synthetic(192, 200, 0.8, nil), 20_000, 1).build(t)
	for adverse, wantDone := range map[float64]bool{0: true, 0.1: false} {
		p := new(prober)
		p.begin(c.searches(t, 0.9, adverse)[0], 10, Thorough)
		if done, err := p.probeLists(t.Context(), c.n*9/10); err != nil || done != wantDone || p.scanned > c.n/3 {
			t.Errorf("without the nearest %v, it scans %d entries; done: %v, %v", adverse, p.scanned, done, err)
		}
	}
}

// The flat codes follow the snippet numbers, which may have gaps, come in any order, and exceed 32 bits.
func TestFilteredSearchesAmongScatteredNumbers(t *testing.T) {
	t.Run("with lists", func(t *testing.T) { searchScatteredNumbers(t, ListsAndFlat) })
	t.Run("without lists", func(t *testing.T) { searchScatteredNumbers(t, FlatOnly) })
}

func searchScatteredNumbers(t *testing.T, kind IndexKind) {
	const n, first = 8000, 1<<32 - 5000
	vector := synthetic(128, 50, 0.8, nil)
	c := &corpus{vector: vector, n: n, set: NewSet(128), kind: kind}
	r := rand.New(rand.NewPCG(1, 1))
	for _, i := range r.Perm(2 * n)[:n] {
		c.set.Append(first+uint64(i), 0, vector(first+uint64(i)))
	}
	for i := range uint64(200) { // their low 32 bits pass the filter
		c.set.Append(first+1<<32+i*50, 0, vector(i%20))
	}
	c.set.BuildLookup()
	c.build(t)
	// From log index 1 on, a third of the numbers have other vectors, or their first.
	c.vector = func(number uint64) snippet.Vector { return vector(number + (1-min(number%3, 1))<<40) }
	for number := uint64(first + 3 - first%3); number < first+2*n; number += 3 {
		c.set.Put(1, number, 0, c.vector(number))
	}
	for _, when := range []string{"before", "after"} {
		for _, share := range []float64{0.15, 0.9} { // for the flat codes, and for the lists
			filter := bitset.New(first+1000, first+2*n-1000)
			for number := uint64(first + 1000); number < first+2*n-1000; number++ {
				if r.Float64() < share {
					filter.Add(number)
				}
			}
			var searches []*Search
			for i := range uint64(20) {
				searches = append(searches, c.search(NewQuery(snippet.Cosine, vector(i)), 1, filter))
			}
			if recall, indexed := c.recall(t, searches, 10, 10, Thorough); recall < 0.99 || indexed < 1 {
				t.Errorf("%s the extension, share %v: the recall is %.3f, indexed: %.2f", when, share, recall, indexed)
			}
		}
		var err error
		c.index, err = c.index.Extend(t.Context(), new(c.set.View(1)))
		must(t, err)
	}
}

// All instruction sets build the same index and find the same matches, also in a spill file and with a sparse filter.
func TestApproximateKernelsAgree(t *testing.T) {
	testenv.Long(t)
	for _, dim := range []int{64, 200, 4160 + 64} {
		c := newCorpus(synthetic(dim, 50, 0.8, nil), min(12_000, 1_000_000/dim+200), 5)
		var portable *Index
		eachLevel(func() {
			if c.build(t); portable == nil {
				portable = c.index
			}
			same := func(a, b invertedList) bool { return a.entries == b.entries && bytes.Equal(a.blocks, b.blocks) }
			if !slices.EqualFunc(c.index.lists, portable.lists, same) || c.index.margin != portable.margin ||
				!bytes.Equal(c.index.segments[0].codes, portable.segments[0].codes) {
				t.Errorf("%d dimensions, level %d: the index differs from the portable one", dim, level)
			}
		})
		// Every estimate is within six standard deviations, and few are outside of two.
		q, entries, outside := c.queries[0], 0, 0
		eachLevel(func() {
			p := new(prober)
			p.begin(c.search(q, 0, nil), c.n+1, Effort{deviations: 1}) // so it has no floor
			must(t, p.scanFlat(t.Context()))
			p.rankLists()
			p.refineLists(0, len(p.order))
			for at := range p.order {
				p.scanList(at)
			}
			for _, found := range p.candidates {
				chunk, i := p.scope.at(found.row)
				score, _ := q.Quantized(c.vector(chunk.numbers[i]))
				deviations := math.Abs(float64(found.estimate-p.estimateOf(score))) /
					float64(found.upper-found.estimate+1e-4)
				if entries++; deviations > 6 {
					t.Fatalf("%d dimensions, level %d: an estimate is off by %.1f deviations", dim, level, deviations)
				} else if deviations > 2 {
					outside++
				}
			}
		})
		if entries < 2*c.n || outside > entries*7/100 {
			t.Errorf("%d dimensions: %d of %d estimates are off by more than two deviations", dim, outside, entries)
		}
	}

	c := newCorpus(synthetic(128, 200, 0.5, nil), 20_000, 1).build(t)
	s := c.searches(t, 0.7, 0)[0]
	want, indexed := approximate(t, s, 10, Thorough)
	s.Only, s.Filter = slices.Collect(s.Filter.All()), nil
	file := spill(t, c.set)
	eachLevel(func() {
		if got, _ := approximate(t, s, 10, Thorough); !indexed || !slices.Equal(got, want) {
			t.Errorf("level %d finds %v, want %v; from the index: %v", level, got, want, indexed)
		}
	})
	must(t, file.Truncate(100_000))
	if _, err := BuildIndex(t.Context(), &s.Scopes[0].View, c.n, ListsAndFlat, c.stored); !errors.Is(err, ErrDamaged) {
		t.Errorf("building an index from a damaged file returns %v", err)
	}
}

// The flat scan has a kernel for each instruction set, and each has unrolled copies for 384 dimensions, with and
// without the row field. With 4,160 dimensions, every kernel sums a code in several runs, and the last run is short.
func TestFlatScansAgree(t *testing.T) {
	for _, dim := range []int{64, 384, 4160} {
		c := newCorpus(synthetic(dim, 5, 0.8, nil), 303, 1)
		for _, c.kind = range []IndexKind{ListsAndFlat, FlatOnly} {
			c.build(t)
			var portable *prober
			eachLevel(func() {
				p := new(prober)
				p.begin(c.search(c.queries[0], 0, nil), c.n+1, Effort{deviations: 1}) // so it has no floor
				must(t, p.scanFlat(t.Context()))
				portable = cmp.Or(portable, p)
				if len(p.candidates) != c.n || !slices.Equal(p.candidates, portable.candidates) {
					t.Errorf("%d dimensions, kind %v, level %d: the %d candidates differ from the portable ones",
						dim, c.kind, level, len(p.candidates))
				}
			})
		}
	}
}

// New vectors are found both before and after they are indexed. Deleted vectors are never found, and don't crowd live
// vectors out of the result.
func TestTheIndexFollowsItsSet(t *testing.T) {
	testenv.Long(t)
	const n = 20_000
	c := newCorpus(synthetic(128, 200, 0.6, nil), n, 20).build(t)
	check := func(when string, logIndex uint64) {
		t.Helper()
		var searches []*Search
		for _, q := range c.queries {
			searches = append(searches, c.search(q, logIndex, nil))
		}
		if recall, indexed := c.recall(t, searches, 10, 10, Thorough); recall < 0.99 || indexed < 0.9 {
			t.Errorf("%s, the recall is %.3f, and %.2f of the searches use the index", when, recall, indexed)
		}
	}
	for number := uint64(n); number < n+3000; number++ { // the queries are among them
		c.set.Put(1, number, 0, c.vector(number))
	}
	check("with new vectors", 1)
	old := c.index
	extended, err := old.Extend(t.Context(), new(c.set.View(1)))
	must(t, err)
	check("in the index that was extended", 1)
	c.index = extended
	check("in the extended index", 1)
	if behind := c.index.Behind(new(c.set.View(1))); behind != 0 || c.index.Bytes() <= old.Bytes() {
		t.Errorf("the extended index lacks %d rows, and has %d bytes instead of %d", behind, c.index.Bytes(), old.Bytes())
	}
	for _, q := range c.queries {
		for _, m := range best(t, c.search(q, 1, nil), 200) {
			c.set.Delete(2, m.Number)
		}
	}
	check("without the nearest vectors", 2)
	check("before their deletion", 1)

	view := c.set.View(2)
	assignments := c.index.Assignments(&view)
	c.set = NewSet(128)
	for number := uint64(n + 3100); number > 0; number-- { // in another order, and with 100 new ones
		if number >= n+3000 || view.find(number) != noRow {
			c.set.Append(number, 0, c.vector(number))
		}
	}
	c.set.BuildLookup()
	c.index, err = assignments.Rebuild(t.Context(), new(c.set.View(2)), ListsAndFlat)
	must(t, err)
	check("after the set was loaded again", 2)
	if c.index.added != 3101 || c.index.Outdated(n) || !c.index.Outdated(n/4) {
		t.Errorf("%d vectors were assigned since the training, want 3101; outdated: %v", c.index.added, c.index.Outdated(n))
	}
}

func cpuTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// benchmarkCorpus returns the data of the benchmarks. These environment variables change it:
//
//	VECTORS       their number, 100,000 unless given
//	DIMENSION     384 unless given
//	TOPICS        of the synthetic vectors, 2,000 unless given
//	VECTORS_FILE  real vectors as rows of float32, which may follow a .npy header; the remaining rows are the queries
//	QUERIES       200 unless given
func benchmarkCorpus(b *testing.B) *corpus {
	setting := func(name string, otherwise int) int {
		if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
			return n
		}
		return otherwise
	}
	n, dim, queries := setting("VECTORS", 100_000), setting("DIMENSION", 384), setting("QUERIES", 200)
	vector := synthetic(dim, setting("TOPICS", 2000), 0.8, nil)
	if name := os.Getenv("VECTORS_FILE"); name != "" {
		data, err := os.ReadFile(name)
		must(b, err)
		if bytes.HasPrefix(data, []byte("\x93NUMPY")) {
			data = data[10+binary.LittleEndian.Uint16(data[8:]):]
		}
		vector = func(number uint64) snippet.Vector {
			i := int(number)
			if i >= n { // spread the queries over the remaining rows
				i = n + (i-n)*(len(data)/(4*dim)-n)/queries
			}
			return data[4*dim*i : 4*dim*(i+1)]
		}
	}
	return newCorpus(vector, n, queries)
}

// BenchmarkApproximate reports the CPU time of building an index and of searching it, and the recall of the ten nearest
// vectors. It doesn't include reading stored vectors.
func BenchmarkApproximate(b *testing.B) {
	c := benchmarkCorpus(b)
	n, queries := c.n, len(c.queries)
	before := cpuTime(b)
	c.build(b)
	fmt.Printf("per vector, the index takes %v of CPU time and %d bytes, and its margin is %.3f\n",
		(cpuTime(b)-before)/time.Duration(n), c.index.Bytes()/int64(n), c.index.margin)
	run := func(name string, share, adverse float64, k int, effort Effort) {
		b.Run(name, func(b *testing.B) {
			searches := c.searches(b, share, adverse)
			before := cpuTime(b)
			for i := 0; b.Loop(); i++ {
				if s := searches[i%queries]; effort == (Effort{}) {
					best(b, s, 4*k+24)
				} else {
					approximate(b, s, k, effort)
				}
			}
			b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
			if effort != (Effort{}) {
				recall, indexed := c.recall(b, searches, k, 10, effort)
				b.ReportMetric(recall, "recall@10")
				b.ReportMetric(indexed, "indexed")
			}
		})
	}
	run("exact", 1, 0, 10, Effort{})
	run("unfiltered", 1, 0, 10, Thorough)
	run("hybrid", 1, 0, 100, Quick)
	for _, share := range []float64{0.001, 0.01, 0.05, 0.1, 0.5, 0.9} {
		run(fmt.Sprint("filter=", share), share, 0, 10, Thorough)
		for _, adverse := range []float64{0.002, 0.1} {
			run(fmt.Sprint("adverse=", adverse, ",filter=", share), share, adverse, 10, Thorough)
		}
	}
	c.kind = FlatOnly
	c.build(b)
	run("flat only", 1, 0, 10, Thorough)
	run("flat only,hybrid", 1, 0, 100, Quick)
	run("flat only,filter=0.3", 0.3, 0, 10, Thorough)
}

// The first chunks of a set are small, so not every row number below the end is a row. A build must not mistake those
// numbers for rows when it looks for deletions.
func TestAnIndexIsBuiltAfterEarlyVectorsWereDeleted(t *testing.T) {
	c := newCorpus(synthetic(64, 20, 0.5, nil), 3000, 1)
	for number := uint64(0); number < 1000; number += 5 {
		c.set.Delete(1, number)
	}
	index, err := BuildIndex(t.Context(), new(c.set.View(1)), c.n-200, ListsAndFlat, c.stored)
	must(t, err)
	c.index = index
	matches, _ := approximate(t, c.search(c.queries[0], 1, nil), 10, Thorough)
	deleted := func(m Match) bool { return m.Number < 1000 && m.Number%5 == 0 }
	if len(matches) < 10 || slices.ContainsFunc(matches, deleted) {
		t.Errorf("a search finds %v", matches)
	}
}

// With the metric dot, the vectors and the queries may have any lengths.
func TestRecallOfDotProducts(t *testing.T) {
	testenv.Long(t)
	unit := synthetic(128, 200, 0.8, func(i int, x float32) float32 { return x + float32(i%3) })
	scaled := func(v snippet.Vector, length float64) snippet.Vector {
		values := make([]float32, v.Dimension())
		for i := range values {
			values[i] = v.At(i) * float32(length)
		}
		return snippet.VectorOf(values)
	}
	for name, length := range map[string]func(r *rand.Rand) float64{
		"short":        func(r *rand.Rand) float64 { return 0.001 * (1 + 0.05*r.NormFloat64()) },
		"long":         func(r *rand.Rand) float64 { return 300 * (1 + 0.3*r.NormFloat64()) },
		"heavy-tailed": func(r *rand.Rand) float64 { return math.Exp(r.NormFloat64()) * float64(min(r.IntN(20), 1)) },
	} {
		c := newCorpus(func(number uint64) snippet.Vector {
			return scaled(unit(number), length(rand.New(rand.NewPCG(number, 9))))
		}, 15_000, 0).build(t)
		for i := range 100 {
			query := scaled(unit(uint64(c.n+i)), math.Pow(100, float64(i%5-2)))
			c.queries = append(c.queries, NewQuery(snippet.Dot, query))
		}
		for _, share := range []float64{1, 0.5, 0.1} {
			recall, indexed := c.recall(t, c.searches(t, share, 0), 10, 10, Thorough)
			t.Logf("%s, share %v: the recall is %.3f", name, share, recall)
			if recall < 0.99 || indexed < 1 {
				t.Errorf("%s, share %v: the recall is too low, or %.2f of the searches use the index",
					name, share, indexed)
			}
		}
		zero := NewQuery(snippet.Dot, scaled(unit(0), 0))
		if _, indexed := approximate(t, c.search(zero, 0, nil), 10, Thorough); indexed {
			t.Errorf("%s: a query of zeros uses the index", name)
		}
	}
	for _, length := range []float64{0, 1e-30, 1e30} {
		c := newCorpus(func(number uint64) snippet.Vector { return scaled(unit(number), length) }, 300, 0)
		if _, err := BuildIndex(t.Context(), new(c.set.View(0)), c.n, c.kind, c.stored); !errors.Is(err, errLengths) {
			t.Errorf("the index of vectors of length %v: %v", length, err)
		}
	}
}
