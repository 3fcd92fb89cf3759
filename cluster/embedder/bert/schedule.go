package bert

import (
	"context"
	"math"
	"runtime"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/cluster/embedder/bert/internal/tokenizer"
	"github.com/snipdb/snipdb/cluster/fair"
)

// Priority says whether somebody waits for a model's result. Within a priority, the CPUs are shared fairly among the
// owners of the calls' contexts (package fair).
type Priority int

const (
	// Interactive work is the query of a search. It runs at the priority of the process, on all CPUs, and waits for no
	// other kind of work.
	Interactive Priority = iota
	// Background work runs on one thread for each call, which yields the CPU to all other threads of the process, except
	// that it takes turns with reranking.
	Background
	// Foreground work runs on one thread for each call, at the priority of the process. It takes turns with reranking.
	Foreground
	// reranking runs at the priority of the process, on all CPUs.
	reranking
)

const (
	// backgroundNice is added to the nice value of Background work. Linux then gives it a tenth of a CPU that another
	// thread wants. With SCHED_IDLE, a busy machine would embed next to nothing.
	backgroundNice = 10
	// quotaShare is how much of a CPU quota the process may use before Background work pauses. The rest lets a search
	// end before the quota does.
	quotaShare = 0.95
	// passTokens is the most tokens in a forward pass, unless a single text has more. Each pass reads all weights from
	// memory, so short texts are faster together. Longer passes gain nothing, and delay cancellation and other calls.
	passTokens = 256
)

// These are for all models, since they share the process's CPUs.
var (
	// interactiveCPUs limits the Interactive passes, and sharedCPUs the other passes of normal priority. With two limits,
	// a query doesn't wait for a long pass to end, and a flood of queries leaves half the CPU time to the rest.
	interactiveCPUs = fair.NewSemaphore(fair.Limits{Capacity: int64(runtime.GOMAXPROCS(0))})
	sharedCPUs      = fair.NewSemaphore(fair.Limits{Capacity: int64(runtime.GOMAXPROCS(0))})
	// rerankings counts the rerankings that are running.
	rerankings atomic.Int64
	// cpuQuota has the bits of SetCPUQuota's argument.
	cpuQuota atomic.Uint64
)

// SetCPUQuota makes Background work stay within the number of CPUs to which a container limits the process, and leave
// to other work what that needs. 0 means no limit.
func SetCPUQuota(cpus float64) { cpuQuota.Store(math.Float64bits(cpus)) }

// run is network.forward for any number of texts. use may be called concurrently. When the context ends, run returns
// its error as soon as the passes that have started have stopped.
func (n *network) run(ctx context.Context, priority Priority, texts []tokenizer.Encoding, firstOnly bool,
	use func(text int, s states),
) error {
	threads := runtime.GOMAXPROCS(0)
	switch priority {
	case Background, Foreground:
		threads = 1
	case reranking:
		rerankings.Add(1)
		defer rerankings.Add(-1)
	}
	owner := fair.OwnerOf(ctx)
	passes, ctx := errgroup.WithContext(ctx)
	passes.SetLimit(threads)
	for done := 0; done < len(texts); {
		first := done
		pass := nextPass(texts[first:])
		done += len(pass)
		passes.Go(func() error {
			if isLong(pass) {
				// The memory comes first, so that a pass doesn't hold a CPU while it waits for memory.
				memory := longPassMemory[priority]
				bytes := n.reservation(pass)
				if err := memory.Acquire(ctx, owner, bytes); err != nil {
					return err
				}
				defer memory.Release(owner, bytes)
			}
			nice := backgroundNice
			if cpus := priority.cpus(); cpus != nil {
				if err := cpus.Acquire(ctx, owner, 1); err != nil {
					return err
				}
				defer cpus.Release(owner, 1)
				nice = 0
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			return n.forward(ctx, pass, firstOnly, nice, func(text int, s states) { use(first+text, s) })
		})
	}
	return passes.Wait()
}

// cpus returns where the next pass waits for a CPU. It is nil for a pass that starts at once, at a low priority.
func (p Priority) cpus() *fair.Semaphore {
	switch {
	case p == Interactive:
		return interactiveCPUs
	case p == Background && rerankings.Load() == 0:
		return nil
	}
	// Beside a reranking, a low priority would starve Background work, and only the reranking would gain from it.
	return sharedCPUs
}

// nextPass returns the first texts that fit into a pass: at least one.
func nextPass(texts []tokenizer.Encoding) []tokenizer.Encoding {
	tokens := 0
	for i, text := range texts {
		tokens += len(text.IDs)
		if tokens > passTokens && i > 0 {
			return texts[:i]
		}
	}
	return texts
}
