package bert

import (
	"context"
	"runtime"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/cluster/embedder/internal/tokenizer"
)

// Priority says whether somebody waits for a model's result.
type Priority int

const (
	// Interactive work is that of a search. It runs at the priority of the process, on all CPUs, and never waits for
	// Background work.
	Interactive Priority = iota
	// Background work runs on one thread for each call, which yields the CPU to all other threads of the process.
	Background
)

const (
	// backgroundNice is added to the nice value of Background work. Linux then gives it a tenth of a CPU that another
	// thread wants. With SCHED_IDLE, a busy machine would embed next to nothing.
	backgroundNice = 10
	// passTokens is the most tokens in a forward pass, unless a single text has more. Each pass reads all weights from
	// memory, so short texts are faster together. Longer passes gain nothing, and delay cancellation and other calls.
	passTokens = 256
)

// interactiveCPUs limits the Interactive passes of all models, since they share the process's CPUs. Passes start in
// the order of their arrival, so a query gets its turn between the passes of a long reranking.
var interactiveCPUs = semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)))

// run is network.forward for any number of texts. use may be called concurrently. When the context ends, run returns
// its error as soon as the passes that have started are done.
func (n *network) run(ctx context.Context, priority Priority, texts []tokenizer.Encoding, firstOnly bool,
	use func(text int, s states),
) error {
	threads, nice := runtime.GOMAXPROCS(0), 0
	if priority == Background {
		threads, nice = 1, backgroundNice
	}
	passes, ctx := errgroup.WithContext(ctx)
	passes.SetLimit(threads)
	for done := 0; done < len(texts); {
		first, pass := done, nextPass(texts[done:])
		done += len(pass)
		passes.Go(func() error {
			if priority == Interactive {
				if err := interactiveCPUs.Acquire(ctx, 1); err != nil {
					return err
				}
				defer interactiveCPUs.Release(1)
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			return n.forward(pass, firstOnly, nice, func(text int, s states) { use(first+text, s) })
		})
	}
	return passes.Wait()
}

// nextPass returns the first texts that fit into a pass: at least one.
func nextPass(texts []tokenizer.Encoding) []tokenizer.Encoding {
	tokens := 0
	for i, text := range texts {
		if tokens += len(text.IDs); tokens > passTokens && i > 0 {
			return texts[:i]
		}
	}
	return texts
}
