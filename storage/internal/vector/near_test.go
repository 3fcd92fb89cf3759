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

// nearRows returns the numbers of the nearest vectors, scanned by some goroutines.
func nearRows(q *Query, set *Set, want, workers int) map[uint64]bool {
	chunks := set.Chunks()
	searches := []*Near{NewNear(q, chunks, want)}
	for len(searches) < workers {
		searches = append(searches, searches[0].Fork())
	}
	for i := range chunks {
		searches[i%workers].Scan(i, i+1)
	}
	for _, other := range searches[1:] {
		searches[0].Join(other)
	}
	found := map[uint64]bool{}
	searches[0].Rows(func(chunk, row int) {
		number, _ := chunks[chunk].Snippet(row)
		found[number] = true
	})
	return found
}

// The found vectors are those whose signs cost the least and those of the chunk that isn't full, however the work is
// split and whatever the processor can do.
func TestNearAddsTheCostsOfSigns(t *testing.T) {
	best := level
	defer func() { level = best }()
	const n, dim, want = 3000, 100, 50
	r := rand.New(rand.NewPCG(1, 1))
	vectors := clustered(r, n, dim, 30, snippet.Cosine)
	set := NewSet(dim)
	for i, v := range vectors {
		set.Add(uint64(i), 0, v)
	}
	q := NewQuery(snippet.Cosine, vectors[7])
	costs := NewNear(q, set.Chunks(), want).costs
	var first, far []int // what the first signs cost, and what all do
	for _, c := range set.Chunks() {
		if c.Len() < len(c.rows) {
			break
		}
		signs := c.allSigns()
		for row := range c.Len() {
			sums := [2]int{}
			for i := range BytesOfSigns {
				half := i / firstBytes
				eight := signs.others[row*otherBytes+i%otherBytes]
				if half == 0 {
					eight = signs.first[(row/32*firstBytes+i)*32+row%32]
				}
				sums[half] += int(costs[i][0][eight&15]) + int(costs[i][1][eight>>4])
			}
			first, far = append(first, sums[0]), append(far, sums[0]+sums[1])
		}
	}
	if len(far) == n || len(far) < n/2 {
		t.Fatalf("%d of %d vectors have signs", len(far), n)
	}
	if far[7] != 0 || slices.Max(first) > maxFar || slices.Max(first) < maxFar/2 {
		t.Errorf("an equal vector costs %d, and the first signs of the farthest %d", far[7], slices.Max(first))
	}
	mostFirst := slices.Sorted(slices.Values(first))[firstShare*want-1]
	for i := range far {
		if first[i] > mostFirst {
			far[i] = math.MaxInt
		}
	}
	most := slices.Sorted(slices.Values(far))[want-1]
	for level = plain; level <= best; level++ {
		for workers := 1; workers <= 3; workers++ {
			found := nearRows(q, set, want, workers)
			for i := range vectors {
				if near := i >= len(far) || far[i] <= most; found[uint64(i)] != near {
					t.Fatalf("level %d, %d workers: vector %d: found: %v, want %v", level, workers, i, found[uint64(i)], near)
				}
			}
		}
	}
}

// A search of many chunks finds the same vectors, whether those that it looks at first are like the others or not.
func TestNearExpectsTheDistance(t *testing.T) {
	const n, dim = 8 * LargeChunk, 64
	r := rand.New(rand.NewPCG(1, 1))
	vectors := clustered(r, n, dim, 200, snippet.Cosine)
	q := NewQuery(snippet.Cosine, vectors[0])
	set := NewSet(dim)
	for i, v := range vectors {
		set.Add(uint64(i), 0, v)
	}
	full := slices.DeleteFunc(slices.Clone(set.Chunks()), func(c *Chunk) bool { return c.Len() < LargeChunk })
	other := newChunk(LargeChunk, dim, set.centre) // its first vectors are like the query
	for i := range LargeChunk {
		v := vectors[i]
		if i < 32 {
			v = vectors[0]
		}
		other.rows[i] = round(other.Read(nil)[i*dim:(i+1)*dim], v)
	}
	other.used.Store(LargeChunk)
	for _, alike := range []bool{true, false} {
		var chunks []*Chunk
		for len(chunks) < 2*sampledChunks {
			chunks = append(chunks, full...)
		}
		chunks = chunks[:2*sampledChunks]
		if !alike { // some of the first ones that it looks at
			for i := range 8 {
				chunks[100*i] = other
			}
		}
		want := 100
		if alike { // so many that some are among the few different ones
			want = 20_000
		}
		search := NewNear(q, chunks, want)
		if !search.expected || search.limit == maxFar {
			t.Fatalf("nothing is expected")
		}
		rows := func(search *Near) (found []int) {
			search.Scan(0, len(chunks))
			if search.Again() {
				if alike {
					t.Error("the distance is wrong")
				}
				search.Scan(0, len(chunks))
			} else if !alike && search.expected {
				t.Error("the distance is right")
			}
			search.Rows(func(chunk, row int) { found = append(found, chunk*LargeChunk+row) })
			return found
		}
		plain := NewNear(q, chunks, search.want)
		plain.expected, plain.limit = false, maxFar
		if got, want := rows(search), rows(plain); !slices.Equal(got, want) {
			t.Errorf("alike: %v: found %d vectors, want %d", alike, len(got), len(want))
		}
	}
}

// The nearest vectors are found, whichever of their values say the most.
func TestNearFindsTheNearest(t *testing.T) {
	const n, want, queries = 5000, 400, 20
	for _, row := range []struct {
		name  string
		dim   int
		value func(i int, x float32) float32
	}{
		{"all alike", 384, func(_ int, x float32) float32 { return x }},
		{"far from the origin", 384, func(i int, x float32) float32 { return x + float32(5*math.Sin(float64(i*i))) }},
		{"the first ones are larger", 384, func(i int, x float32) float32 { return x / float32(math.Sqrt(float64(i+1))) }},
		{"only the last ones differ", 1024, func(i int, x float32) float32 { return x * float32(i/768) }},
		{"few", 60, func(_ int, x float32) float32 { return x }},
	} {
		vectors := clustered(rand.New(rand.NewPCG(1, 1)), n+queries, row.dim, 100, snippet.Euclidean)
		values := make([]float32, row.dim)
		for i, v := range vectors {
			for j := range values {
				values[j] = row.value(j, v.At(j))
			}
			vectors[i] = snippet.VectorOf(values).Normalize()
		}
		set := NewSet(row.dim)
		for i, v := range vectors[:n] {
			set.Add(uint64(i), 0, v)
		}
		missed := 0
		for _, v := range vectors[n:] {
			q := NewQuery(snippet.Cosine, v)
			found := nearRows(q, set, want, 2)
			best := scanAll(q, set, -1)
			slices.SortFunc(best, func(a, b Candidate) int { return cmp.Compare(b.Bound, a.Bound) })
			for _, c := range best[:10] {
				if !found[uint64(c.Row)] {
					missed++
				}
			}
		}
		if missed > 10*queries*2/100 {
			t.Errorf("%s: %d of the nearest %d are missed", row.name, missed, 10*queries)
		}
	}
}

func BenchmarkNear(b *testing.B) {
	for _, dim := range []int{384, 1024} {
		r := rand.New(rand.NewPCG(1, 1))
		vectors := clustered(r, 2000, dim, 500, snippet.Cosine)
		set := NewSet(dim)
		const n = 200_000
		for i := range n {
			set.Add(uint64(i), 0, vectors[i%len(vectors)])
		}
		q := NewQuery(snippet.Cosine, vectors[17])
		b.Run(fmt.Sprintf("dim=%d", dim), func(b *testing.B) {
			b.SetBytes(int64(n * BytesOfSigns))
			for b.Loop() {
				search := NewNear(q, set.Chunks(), 1000)
				search.Scan(0, len(set.Chunks()))
				search.Rows(func(int, int) {})
			}
		})
	}
}
