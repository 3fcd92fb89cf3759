package vector

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

var metrics = []snippet.Metric{snippet.Cosine, snippet.Dot, snippet.Euclidean}

// clustered returns vectors that are close to one of several centres, like those of real models.
func clustered(r *rand.Rand, n, dim, centres int, metric snippet.Metric) []snippet.Vector {
	centre := make([][]float64, centres)
	for i := range centre {
		centre[i] = make([]float64, dim)
		for j := range centre[i] {
			centre[i][j] = r.NormFloat64()
		}
	}
	list := make([]snippet.Vector, n)
	values := make([]float32, dim)
	for i := range list {
		c := centre[r.IntN(centres)]
		for j := range values {
			values[j] = float32(c[j] + r.NormFloat64())
		}
		list[i] = snippet.VectorOf(values)
		if metric == snippet.Cosine {
			list[i] = list[i].Normalize()
		}
	}
	return list
}

// setOf returns a set in which vector i has the snippet number i.
func setOf(vectors []snippet.Vector) *Set {
	set := NewSet(vectors[0].Dimension())
	for i, v := range vectors {
		set.Append(uint64(i), 0, v)
	}
	set.BuildLookup()
	return set
}

// searchOf returns a search of all rows of a set as of a log index.
func searchOf(q *Query, set *Set, index uint64) *Search {
	return &Search{Query: q, Scopes: []Scope{{View: set.View(index), Rows: set.Len()}}, MinBound: math.Inf(-1)}
}

func best(tb testing.TB, s *Search, depth int) []Match {
	tb.Helper()
	matches, err := s.Best(tb.Context(), depth)
	must(tb, err)
	return matches
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// eachLevel calls fn with each instruction set of this CPU in use, the portable kernels first.
func eachLevel(fn func()) {
	highest := level
	defer func() { level = highest }()
	for level = 1; level <= highest; level++ {
		fn()
	}
}

// The order of the additions in an exact score is fixed, because clients see all of its bits.
func TestExactScoresKeepTheirBits(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, dim := range []int{1, 7, 8, 9, 100, 384, 1027} {
		for _, metric := range metrics {
			vectors := clustered(r, 50, dim, 3, metric)
			q := NewQuery(metric, vectors[0])
			for _, v := range vectors {
				var s [8]float64
				for i, x := range q.values {
					if y := float64(v.At(i)); metric == snippet.Euclidean {
						s[i%8] += float64((x - y) * (x - y))
					} else {
						s[i%8] += float64(x * y)
					}
				}
				want := ((s[0] + s[1]) + (s[2] + s[3])) + ((s[4] + s[5]) + (s[6] + s[7]))
				switch metric {
				case snippet.Euclidean:
					want = -math.Sqrt(want)
				case snippet.Cosine:
					want = min(max(want, -1), 1)
				}
				if got := q.Similarity(v); got != want {
					t.Fatalf("%s, %d dimensions: the score is %v, want %v", metric, dim, got, want)
				}
			}
		}
	}
}

// The error says how far the quantized values are from the vector, also if that is as small as a float can be.
func TestQuantizedValuesAreWithinTheirError(t *testing.T) {
	for _, size := range []float64{190 * math.SmallestNonzeroFloat32, 1e-30, 1, math.MaxFloat32 / 8} {
		for _, dim := range []int{1, 8, 33, 100} {
			values := make([]float32, dim)
			for i := range values {
				values[i] = float32(size * math.Cos(float64(i)))
			}
			bytes := make([]int8, padded(dim))
			row := quantize(bytes, snippet.VectorOf(values))
			var square, lost float64
			for i, x := range values {
				rest := float64(x) - float64(row.scale)*float64(bytes[i])
				lost += rest * rest
				square += float64(x) * float64(x)
			}
			lost, norm := math.Sqrt(lost), math.Sqrt(square)
			if lost > float64(row.error) || float64(row.error) > norm/50 || math.Abs(float64(row.norm)-norm) > norm/50 {
				t.Errorf("%d values up to %g: quantization loses %g of %g, and the row says %+v", dim, size, lost, norm, row)
			}
		}
	}
}

// Each instruction set gives the same quantized scores and bounds, whether a row is scanned, gathered or quantized from
// its stored vector. The bounds enclose the exact scores.
func TestNoScoreIsAboveItsBound(t *testing.T) {
	for _, dim := range []int{1, 3, 64, 100, 1024, snippet.MaxDimension} {
		for _, metric := range metrics {
			r := rand.New(rand.NewPCG(uint64(dim), 1))
			n := min(2000, 400_000/dim+10)
			vectors := clustered(r, n, dim, 10, metric)
			vectors[1] = snippet.VectorOf(append(make([]float32, dim-1), 1))     // a single value
			vectors[2] = snippet.VectorOf(append(make([]float32, dim-1), 1e-38)) // a tiny value
			s := searchOf(NewQuery(metric, vectors[r.IntN(n)]), setOf(vectors), 0)
			var portable []Match
			eachLevel(func() {
				matches := best(t, s, n+1)
				if portable == nil {
					portable = matches
				}
				if len(matches) != n || !slices.Equal(matches, portable) {
					t.Fatalf("%s, %d dimensions, level %d: the %d matches differ from the portable ones",
						metric, dim, level, len(matches))
				}
				for _, m := range matches {
					exact := s.Query.Similarity(vectors[m.Number])
					score, bound := s.Query.Quantized(vectors[m.Number])
					below := metric == snippet.Cosine && exact < 2*m.Score-m.Bound
					if exact > m.Bound || below || score != m.Score || bound != m.Bound {
						t.Fatalf("%s, %d dimensions, level %d: %+v has the exact score %v; quantized again: %v, %v",
							metric, dim, level, m, exact, score, bound)
					}
				}
			})
		}
	}
}

func TestAVectorWhoseNormExceedsAFloat32IsFound(t *testing.T) {
	huge := snippet.VectorOf([]float32{math.MaxFloat32, math.MaxFloat32})
	q := NewQuery(snippet.Dot, snippet.VectorOf([]float32{math.MaxInt16, 0})) // its quantization loses nothing
	if got := best(t, searchOf(q, setOf([]snippet.Vector{huge}), 0), 1); len(got) != 1 {
		t.Errorf("the matches are %v", got)
	}
}

// The better the bounds, the fewer vectors must be read from the database for an exact result.
func TestAnExactSearchReadsFewVectors(t *testing.T) {
	const n, dim, k = 10_000, 256, 10
	r := rand.New(rand.NewPCG(1, 1))
	vectors := clustered(r, n, dim, 500, snippet.Cosine)
	q := NewQuery(snippet.Cosine, vectors[17])
	all := best(t, searchOf(q, setOf(vectors), 0), n)
	var scores []float64
	for i, c := range all {
		scores = append(scores, q.Similarity(vectors[c.Number]))
		slices.Sort(scores)
		if len(scores) > k && scores[len(scores)-k] > all[i+1].Bound {
			if i > 200 {
				t.Errorf("%d vectors must be read for %d hits, want at most 200", i, k)
			}
			return
		}
	}
	t.Error("all vectors must be read")
}

// A search finds exactly the rows that its view sees and its filter keeps: for each form and size of filter, in all
// rows and in some spans, and while the rows are resident or spilled.
func TestSearchesEqualABruteForceScan(t *testing.T) {
	testenv.Long(t)
	const loaded, dim, commits, depth = ParallelRows + 2000, 16, 30, 40
	r := rand.New(rand.NewPCG(1, 1))
	pool := clustered(r, loaded+3000, dim, 10, snippet.Cosine)
	set := setOf(pool[:loaded])
	states := []map[uint64]snippet.Vector{{}}
	for i, v := range pool[:loaded] {
		states[0][uint64(i)] = v
	}
	// The commits change few enough snippets to change some of them several times.
	next := loaded
	var early View
	for index := uint64(1); index <= commits; index++ {
		state := maps.Clone(states[index-1])
		for range 100 {
			if number := uint64(loaded - 300 + r.IntN(600)); r.IntN(3) == 0 {
				set.Delete(index, number)
				delete(state, number)
			} else {
				set.Put(index, number, 0, pool[next])
				state[number] = pool[next]
				next++
			}
		}
		if states = append(states, state); index == 5 {
			early = set.View(3)
		}
	}
	if live := set.Len() - set.Deleted(); live != len(states[commits]) {
		t.Errorf("the set counts %d vectors, want %d", live, len(states[commits]))
	}
	q := NewQuery(snippet.Cosine, pool[loaded+5])
	bounds := map[*byte]float64{}
	for _, v := range pool {
		_, bounds[&v[0]] = q.Quantized(v)
	}
	check := func(where string) {
		for _, view := range []View{set.View(0), early, set.View(17), set.View(commits)} {
			state := states[view.index]
			for _, share := range []float64{0, 0.002, 0.05, 0.5, 0.95, 1} {
				only, dense := []uint64{}, bitset.New(0, loaded+1000)
				var want []Match
				for number := range uint64(loaded + 1000) {
					if r.Float64() < share || share > 0 && number >= loaded-300 && number%2 == 0 {
						only = append(only, number)
						dense.Add(number)
						if v := state[number]; v != nil {
							want = append(want, Match{Number: number, Bound: bounds[&v[0]]})
						}
					}
				}
				slices.SortStableFunc(want, func(a, b Match) int { return cmp.Compare(b.Bound, a.Bound) })
				searches := []Search{{Only: only}, {Filter: dense}}
				if share == 1 {
					searches = append(searches, Search{})
				}
				for i, s := range searches {
					s.Query, s.MinBound, s.Scopes = q, math.Inf(-1), []Scope{{View: view, Rows: set.Len()}}
					if r.IntN(2) == 0 {
						s.Scopes[0].Spans = [][]Span{slices.Collect(new(set.View(commits)).spans(0))}
					}
					n := []int{depth, loaded * 2}[r.IntN(2)]
					same := func(a, b Match) bool { return a.Number == b.Number && a.Bound == b.Bound }
					if got := best(t, &s, n); !slices.EqualFunc(got, want[:min(n, len(want))], same) {
						t.Fatalf("%s, log index %d, share %v, form %d: the %d matches are wrong; %d pass the filter",
							where, view.index, share, i, len(got), len(want))
					}
				}
			}
		}
	}
	check("resident")
	spill(t, set)
	check("spilled")
	for _, c := range set.Chunks()[:set.spilled] {
		c.inFile.Load().mapped.Store(new(mapping))
	}
	check("spilled to a file that can't be mapped")
}

// Whatever happens to a spill file, before or after it was mapped, a search neither crashes nor uses wrong rows.
func TestADamagedSpillFileIsAnError(t *testing.T) {
	vectors := clustered(rand.New(rand.NewPCG(1, 1)), ParallelRows+ChunkRows, 64, 10, snippet.Cosine)
	for name, damage := range map[string]func(f *File, size int64) error{
		"cut in half":       func(f *File, size int64) error { return f.Truncate(size / 2) },
		"cut within a page": func(f *File, size int64) error { return f.Truncate(size - 20) },
		"discarded":         func(f *File, _ int64) error { return f.Discard() },
		"overwritten": func(f *File, size int64) error {
			_, err := f.WriteAt([]byte("wrong"), size-100)
			return err
		},
	} {
		for _, mapped := range []bool{false, true} {
			set := setOf(vectors)
			file, s := spill(t, set), searchOf(NewQuery(snippet.Cosine, vectors[0]), set, 0)
			if mapped {
				if best(t, s, 1); file.newest == nil {
					t.Fatal("a search doesn't map the file")
				}
			}
			info, err := file.Stat()
			must(t, err)
			must(t, damage(file, info.Size()))
			if _, err := s.Best(t.Context(), 1); !errors.Is(err, ErrDamaged) || !file.Damaged() {
				t.Errorf("%s, mapped before: %t: the error is %v", name, mapped, err)
			}
		}
	}
}

// spill moves the full chunks of a set to a file.
func spill(tb testing.TB, set *Set) *File {
	tb.Helper()
	f, err := os.Create(filepath.Join(tb.TempDir(), "spill"))
	must(tb, err)
	file, end := NewFile(f), int64(0)
	for _, c := range set.Unwritten() {
		end, err = c.Write(file, end)
		must(tb, err)
		set.MarkWritten(1)
	}
	set.Spill(math.MaxInt64)
	return file
}

func BenchmarkKernels(b *testing.B) {
	const n, dim = 1000, 384
	vectors := clustered(rand.New(rand.NewPCG(1, 1)), n, dim, 500, snippet.Cosine)
	s := searchOf(NewQuery(snippet.Cosine, vectors[17]), setOf(vectors), 0)
	eachLevel(func() {
		b.Run(fmt.Sprintf("scan/level=%d", level), func(b *testing.B) {
			b.SetBytes(n * dim)
			for b.Loop() {
				best(b, s, 1)
			}
		})
	})
	b.Run("NewQuery", func(b *testing.B) {
		for b.Loop() {
			NewQuery(snippet.Cosine, vectors[17])
		}
	})
	b.Run("Similarity", func(b *testing.B) {
		for b.Loop() {
			s.Query.Similarity(vectors[18])
		}
	})
}

// After a start, searches read the spill file until its rows are resident. They must not stay in the process twice.
func TestResidentRowsLeaveTheMemoryMap(t *testing.T) {
	vectors := clustered(rand.New(rand.NewPCG(1, 2)), 4*ChunkRows, 256, 10, snippet.Cosine)
	set := setOf(vectors)
	file := spill(t, set)
	// With several maps, each would keep some pages that the kernel has mapped around those of its own chunks.
	file.mapUpTo(set.SpilledBytes())
	path, err := filepath.EvalSymlinks(file.Name())
	must(t, err)
	mappedKiB := func() (sum int) {
		maps, err := os.ReadFile("/proc/self/smaps")
		must(t, err)
		rss := regexp.MustCompile(regexp.QuoteMeta(path) + `\n(?s:.*?)\nRss: +(\d+)`)
		for _, match := range rss.FindAllSubmatch(maps, -1) {
			n, err := strconv.Atoi(string(match[1]))
			must(t, err)
			sum += n
		}
		return sum
	}
	best(t, searchOf(NewQuery(snippet.Cosine, vectors[0]), set, 0), 10)
	before := mappedKiB()
	for c, _ := set.NextSpilled(); c != nil; c, _ = set.NextSpilled() {
		set.MakeResident(c.Read(nil))
	}
	if after := mappedKiB(); before == 0 || after > before/2 {
		t.Errorf("%d KiB were mapped, and %d still are", before, after)
	}
	runtime.KeepAlive(set)
}
