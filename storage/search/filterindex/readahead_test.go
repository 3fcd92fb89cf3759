package filterindex

import (
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestReadAheadKeepsTheOrderAndEndsWithItsLoop_Race(t *testing.T) {
	const documents = 10_000
	for _, wanted := range []uint64{1, documents / 2, documents} {
		isReading := true
		reused := func(yield func(*snippet.Document) bool) {
			d := &snippet.Document{}
			for d.Ordinal < documents && yield(d) {
				d.Ordinal++
			}
			isReading = false
		}
		next := uint64(0)
		for d := range readAhead(reused) {
			if d.Ordinal != next {
				t.Fatalf("got document %d, want %d", d.Ordinal, next)
			}
			next++
			if next == wanted {
				break
			}
		}
		if next != wanted || isReading {
			t.Errorf("got %d of %d documents; still reading: %t", next, wanted, isReading)
		}
	}
}
