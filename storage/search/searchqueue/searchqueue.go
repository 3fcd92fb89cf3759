// Package searchqueue declares the queues in which searches wait for CPU time and for the disk.
//
// Storage decides how many searches may run at once, but not in which order they wait: the node knows for whom a
// request works, and hands in queues that are fair to owners (storage.Options.NewSearchQueue). FIFO serves programs
// that hand in none.
package searchqueue

import (
	"context"
	"runtime"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Queue is a counting semaphore for searches. It is safe for concurrent use.
type Queue interface {
	// Acquire waits for a permit for a search among some owners; no owners means the whole collection. It returns the
	// name under which the permit is held. After an error, which is ctx's, nothing is held.
	Acquire(ctx context.Context, owners []snippet.Owner) (holder string, err error)
	// Release gives back a permit of a holder.
	Release(holder string)
}

// FIFO is a Queue that serves searches in the order of their arrival, whoever they are for. The channel has an
// element for each permit that is held, so its capacity is the number of permits.
type FIFO chan struct{}

// Acquire implements Queue.
func (f FIFO) Acquire(ctx context.Context, _ []snippet.Owner) (holder string, err error) {
	select {
	case f <- struct{}{}:
		return "", nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// Release implements Queue.
func (f FIFO) Release(string) { <-f }

// Ranking bounds the searches of a process that rank at once. Go's scheduler shares the CPUs among goroutines, so
// without it an owner with 200 searches would get 200 times the CPU time of an owner with one. There are several
// permits for each CPU, because searches also wait for the disk, and so that a few slow ones don't hold up their
// owner's others. Expensive lists and counts take the same permits, because they compete for the same CPUs.
var Ranking = Limits{Permits: 4 * runtime.GOMAXPROCS(0), Reserve: 2 * runtime.GOMAXPROCS(0)}

// ScansDuringLoads bounds the large scans of a process that yield to a load (see Turn). It leaves half of the CPUs to
// the loads. The reserve keeps one owner's slow searches from holding up all others.
var ScansDuringLoads = Limits{Permits: (runtime.GOMAXPROCS(0) + 1) / 2, Reserve: runtime.GOMAXPROCS(0) / 2}

// ListedSnippets bounds the lists that read a document's snippets at once. A list queues for each document, for
// microseconds of work. In the queue of Ranking it would wait for a whole search each time.
var ListedSnippets = Limits{Permits: 2 * runtime.GOMAXPROCS(0), Reserve: runtime.GOMAXPROCS(0)}

// DatabaseScans bounds the searches of a database that read all stored vectors, so that they leave CPU time for the
// others.
var DatabaseScans = Limits{Permits: 1}

// Limits are the bounds of a Queue.
type Limits struct {
	// Permits is how many searches may run at once.
	Permits int
	// Reserve is how many more may run for owners who hold few permits. FIFO can't tell who these are, and has none.
	Reserve int
}

// New returns the queue that newQueue makes for the limits, or a FIFO if newQueue is nil.
func (l Limits) New(newQueue func(permits, reserve int) Queue) Queue {
	if newQueue == nil {
		return make(FIFO, l.Permits)
	}
	return newQueue(l.Permits, l.Reserve)
}
