package filterindex

import (
	"iter"

	"github.com/snipdb/snipdb/storage/snippet"
)

// readAhead yields the same documents, but reads them in another goroutine, which has ended when the loop ends. Reading
// and decoding are almost half of a load, so this nearly halves the time for which queries lack the index.
func readAhead(documents iter.Seq[*snippet.Document]) iter.Seq[*snippet.Document] {
	const batchBytes, batchesAhead = 128 << 10, 4
	return func(yield func(*snippet.Document) bool) {
		batches := make(chan []snippet.Document, batchesAhead)
		stopped := make(chan struct{})
		go func() {
			defer close(batches)
			var batch []snippet.Document
			bytes := 0
			for d := range documents {
				batch = append(batch, *d)
				bytes += d.MemoryBytes()
				if bytes < batchBytes {
					continue
				}
				select {
				case batches <- batch:
				case <-stopped:
					return
				}
				batch = make([]snippet.Document, 0, len(batch))
				bytes = 0
			}
			batches <- batch
		}()
		defer func() {
			close(stopped)
			for range batches { // the caller closes the view next, so wait for the goroutine
			}
		}()
		for batch := range batches {
			for i := range batch {
				if !yield(&batch[i]) {
					return
				}
			}
		}
	}
}
