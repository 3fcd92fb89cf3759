package vector

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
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

// scanAll returns the candidates with the snippet's number as row.
func scanAll(q *Query, set *Set, floor float64) (all []Candidate) {
	s := NewScanner(q)
	for _, chunk := range set.Chunks() {
		for _, c := range s.Scan(chunk, 0, chunk.Len(), floor) {
			number, _ := chunk.Snippet(int(c.Row))
			all = append(all, Candidate{int64(number), c.Bound})
		}
	}
	return all
}

func TestAnEqualVectorIsPerfect(t *testing.T) {
	v := snippet.VectorOf([]float32{3, 4, 12})
	for _, metric := range metrics {
		same := v
		if metric == snippet.Cosine {
			same = v.Normalize()
		}
		q := NewQuery(metric, v)
		if got, want := q.Similarity(same), q.Perfect(); math.Abs(got-want) > 1e-6 {
			t.Errorf("%s: an equal vector has the score %v, and Perfect is %v", metric, got, want)
		}
	}
}

// plain is the level without special instructions.
const plain = 1

// The error says how far the rounded values are from the vector, also if that is as small as a float can be.
func TestRoundedValuesAreWithinTheirError(t *testing.T) {
	for _, size := range []float64{190 * math.SmallestNonzeroFloat32, 1e-30, 1, math.MaxFloat32 / 8} {
		for _, dim := range []int{1, 8, 33, 100} {
			values := make([]float32, dim)
			for i := range values {
				values[i] = float32(size * math.Cos(float64(i)))
			}
			bytes := make([]int8, padded(dim))
			row := round(bytes, snippet.VectorOf(values))
			var square, lost float64
			for i, x := range values {
				rest := float64(x) - float64(row.scale)*float64(bytes[i])
				lost += rest * rest
				square += float64(x) * float64(x)
			}
			lost, norm := math.Sqrt(lost), math.Sqrt(square)
			if lost > float64(row.error) || float64(row.error) > norm/50 || math.Abs(float64(row.norm)-norm) > norm/50 {
				t.Errorf("%d values up to %g: rounding loses %g of %g, and the row says %+v", dim, size, lost, norm, row)
			}
		}
	}
}

// This scans with each instruction set, and compares the bounds with the exact scores and with
// those of plain C.
func TestNoScoreIsAboveItsBound(t *testing.T) {
	best := level
	defer func() { level = best }()
	for _, dim := range []int{1, 3, 64, 100, 1024, snippet.MaxDimension} {
		for _, metric := range metrics {
			r := rand.New(rand.NewPCG(uint64(dim), 1))
			n := min(2000, 400_000/dim+10)
			vectors := clustered(r, n, dim, 10, metric)
			vectors[1] = snippet.VectorOf(append(make([]float32, dim-1), 1))     // a single value
			vectors[2] = snippet.VectorOf(append(make([]float32, dim-1), 1e-38)) // a tiny value
			set := NewSet(dim)
			for i, v := range vectors {
				set.Add(uint64(i), 0, v)
			}
			q := NewQuery(metric, vectors[r.IntN(n)])
			want := map[int64]float64{}
			for level = plain; level <= best; level++ {
				seen := 0
				for _, c := range scanAll(q, set, math.Inf(-1)) {
					seen++
					if exact := q.Similarity(vectors[c.Row]); exact > c.Bound {
						t.Fatalf("%s, dimension %d, level %d: the score of %d is %v, above its bound %v",
							metric, dim, level, c.Row, exact, c.Bound)
					}
					if level == plain {
						want[c.Row] = c.Bound
					} else if math.Abs(want[c.Row]-c.Bound) > 1e-9*(1+math.Abs(c.Bound)) {
						t.Fatalf("%s, dimension %d, level %d: the bound of %d is %v, in plain C it is %v", metric, dim,
							level, c.Row, c.Bound, want[c.Row])
					}
				}
				if seen != n {
					t.Fatalf("%s, dimension %d, level %d: %d of %d vectors were scanned", metric, dim, level, seen, n)
				}
			}
		}
	}
}

// The better the bounds, the fewer vectors must be read from the database for an exact result.
func TestAnExactSearchReadsFewVectors(t *testing.T) {
	const n, dim, k = 10_000, 256, 10
	r := rand.New(rand.NewPCG(1, 1))
	vectors := clustered(r, n, dim, 500, snippet.Cosine)
	set := NewSet(dim)
	for i, v := range vectors {
		set.Add(uint64(i), 0, v)
	}
	q := NewQuery(snippet.Cosine, vectors[17])
	all := scanAll(q, set, -1)
	slices.SortFunc(all, func(a, b Candidate) int { return cmp.Compare(b.Bound, a.Bound) })
	var scores []float64
	for i, c := range all {
		scores = append(scores, q.Similarity(vectors[c.Row]))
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

func BenchmarkScan(b *testing.B) {
	best := level
	defer func() { level = best }()
	const dim = 1024
	r := rand.New(rand.NewPCG(1, 1))
	vectors := clustered(r, 2000, dim, 500, snippet.Cosine)
	for _, n := range []int{1000, 10_000, 100_000} {
		set := NewSet(dim)
		for i := range n {
			set.Add(uint64(i), 0, vectors[i%len(vectors)])
		}
		q := NewQuery(snippet.Cosine, vectors[17])
		for level = best; level >= plain; level-- {
			if level < best && n > 1000 {
				break
			}
			b.Run(fmt.Sprintf("vectors=%d/level=%d", n, level), func(b *testing.B) {
				b.SetBytes(int64(n * dim))
				s := NewScanner(q)
				for b.Loop() {
					for _, c := range set.Chunks() {
						s.Scan(c, 0, c.Len(), 0.9)
					}
				}
			})
		}
	}
	level = best
	b.Run("exact", func(b *testing.B) {
		q := NewQuery(snippet.Cosine, vectors[17])
		for b.Loop() {
			q.Similarity(vectors[18])
		}
	})
}
