package storage

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// BenchmarkVectorSearch measures whole searches of 100,000 vectors of 384 dimensions around 2,000 topics, with the
// reads of their ten hits, and the recall of the approximate ones.
func BenchmarkVectorSearch(b *testing.B) {
	const documents, dim, queries = 100_000, 384, 50
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), dim, 2000)
	db := openDB(b, b.TempDir(), Options{})
	embedEach(b, db, "c", documents, next)
	must(b, db.Flush())
	awaitIndex(b, db, snippet.Search{Vector: next(0)})
	var vectors [queries]snippet.Vector
	found := 0
	for i := range vectors {
		vectors[i] = next(0)
		exact := mustSearch(b, db, "c", snippet.Search{Vector: vectors[i]}).Hits
		for _, hit := range mustSearch(b, db, "c", snippet.Search{Vector: vectors[i], Approximate: true}).Hits {
			if hit.Score >= exact[len(exact)-1].Score {
				found++
			}
		}
	}
	for _, approximate := range []bool{false, true} {
		b.Run(fmt.Sprintf("approximate=%v", approximate), func(b *testing.B) {
			before := processorTime(b)
			for i := 0; b.Loop(); i++ {
				mustSearch(b, db, "c", snippet.Search{Vector: vectors[i%queries], Approximate: approximate})
			}
			b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
			if approximate {
				b.ReportMetric(float64(found)/(queries*snippet.DefaultHits), "recall")
			}
		})
	}
}

func processorTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
