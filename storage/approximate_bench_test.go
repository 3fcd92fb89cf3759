package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// manyMade has the vectors of BenchmarkApproximate, which are the same at each call.
type manyMade struct {
	dim    int
	topics [][]float32 // or those of a file
	noise  []float32
}

// at returns a vector near one or two of the topics.
func (m *manyMade) at(number uint64) snippet.Vector {
	if m.noise == nil {
		return snippet.VectorOf(m.topics[number]).Normalize()
	}
	r := rand.New(rand.NewPCG(number, 1))
	a, b := m.topics[r.IntN(len(m.topics))], m.topics[r.IntN(len(m.topics))]
	noise := m.noise[r.IntN(len(m.noise)-m.dim):]
	v := make([]float32, m.dim)
	for i := range v {
		v[i] = a[i] + 0.6*b[i] + 0.8*noise[i]
	}
	return snippet.VectorOf(v).Normalize()
}

// BenchmarkApproximate compares approximate searches with exact ones, and reports which part of the ten nearest vectors
// they find. Only vectors that are near a question are stored, so that it can have millions.
//
//	VECTORS      their number, 100,000 unless given
//	DIMENSION    384 unless given
//	VECTORS_FILE a file with real ones, as float32; the last 1,000 are the questions
//	OWNERS       1 unless given
//	DEAD         how many of 100 were deleted or replaced, and are still in memory
func BenchmarkApproximate(b *testing.B) {
	const questions, near = 50, 256
	number := func(name string, otherwise int) int {
		if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
			return n
		}
		return otherwise
	}
	n, dim, owners, dead := number("VECTORS", 100_000), number("DIMENSION", 384), number("OWNERS", 1), number("DEAD", 0)
	m := &manyMade{dim: dim}
	if name := os.Getenv("VECTORS_FILE"); name != "" {
		data, err := os.ReadFile(name)
		must(b, err)
		for i := 0; i < len(data); i += 4 * dim {
			v := make([]float32, dim)
			for j := range v {
				v[j] = math.Float32frombits(binary.LittleEndian.Uint32(data[i+4*j:]))
			}
			m.topics = append(m.topics, v)
		}
		n = len(m.topics) - 1000
	} else {
		r := rand.New(rand.NewPCG(1, 1))
		random := func(n int) []float32 {
			values := make([]float32, n)
			for i := range values {
				values[i] = float32(r.NormFloat64())
			}
			return values
		}
		m.noise = random(1 << 20)
		for range 2000 {
			m.topics = append(m.topics, random(dim))
		}
	}

	start := time.Now()
	parts := make([]*ownedVectors, runtime.GOMAXPROCS(0))
	var wait sync.WaitGroup
	for i := range parts {
		wait.Go(func() {
			parts[i] = newOwnedVectors(dim)
			for j := n * i / len(parts); j < n*(i+1)/len(parts); j++ {
				parts[i].add(owner(j%owners), uint64(j), m.at(uint64(j)))
			}
			parts[i].Trim()
		})
	}
	wait.Wait()
	for _, part := range parts[1:] {
		parts[0].join(part)
	}
	b.Logf("%d vectors of %d numbers: %d MB after %v", n, dim, parts[0].memory()>>20, time.Since(start))

	// Store those that are near.
	question := func(i int) snippet.Vector { return m.at(uint64(n + i%questions)) }
	candidates := map[uint64]bool{}
	for i := range questions {
		x := &searcher{ctx: context.Background(), query: vector.NewQuery(snippet.Cosine, question(i)),
			cached: &cachedVectors{rows: []cachedRows{{chunks: parts[0].Chunks(), owner: -1}}}}
		rows, count := x.cached.parts()
		for _, c := range x.bounded(rows, count, near) {
			if rand.New(rand.NewPCG(c.Number, 2)).IntN(100) >= dead {
				candidates[c.Number] = true
			}
		}
	}
	db := searched(b, b.TempDir())
	db.vectors.limit = math.MaxInt64
	var c *snippet.Collection
	for numbers := range slices.Chunk(slices.Sorted(maps.Keys(candidates)), 500) {
		commit(b, db, func(batch *Batch) {
			if c == nil {
				c = newCollection(b, batch, "c")
				c.Dimension = dim
			}
			for _, number := range numbers {
				c.LastOrdinal++
				c.Embedded++
				text := fmt.Sprint("d", number)
				d := &snippet.Document{ID: text, Owner: owner(int(number) % owners), Ordinal: c.LastOrdinal, SnippetCount: 1,
					EmbeddedCount: 1}
				must(b, batch.PutSnippet(c.ID, d, &snippet.Snippet{Number: number, Content: text,
					ContentHash: snippet.HashContent(text), Embedded: true, Vector: m.at(number)}, true))
				must(b, batch.PutDocument(c.ID, d, nil))
			}
			must(b, batch.PutCollection(c))
		})
	}
	must(b, db.Flush())
	key := ownerOf{coll: c.ID, all: true}
	db.vectors.mu.Lock()
	db.vectors.install(key, &vectorLoad{}, parts[0], db.Position().Index)
	db.vectors.mu.Unlock()

	if n >= approximateFrom { // wait for the signs of all vectors
		for search(b, db, "c", snippet.Search{Vector: question(0), Approximate: true}).Exact {
			time.Sleep(100 * time.Millisecond)
		}
	}
	hits, all := 0, 0
	for i := range questions {
		exact := map[string]bool{}
		for _, hit := range search(b, db, "c", snippet.Search{Vector: question(i)}).Hits {
			exact[hit.Document.ID] = true
		}
		all += len(exact)
		for _, hit := range search(b, db, "c", snippet.Search{Vector: question(i), Approximate: true}).Hits {
			if exact[hit.Document.ID] {
				hits++
			}
		}
	}
	for _, approximate := range []bool{false, true} {
		b.Run(fmt.Sprintf("approximate=%v", approximate), func(b *testing.B) {
			before := processorTime(b)
			for i := 0; b.Loop(); i++ {
				search(b, db, "c", snippet.Search{Vector: question(i), Approximate: approximate})
			}
			b.ReportMetric(float64((processorTime(b)-before).Microseconds())/1000/float64(b.N), "cpu-ms/op")
			if approximate {
				b.ReportMetric(float64(hits)/float64(all), "recall")
			}
		})
	}
}

func processorTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
