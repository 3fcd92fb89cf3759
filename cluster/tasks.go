package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/internal/poll"
)

// tasks are the goroutines of a group.
type tasks struct {
	ctx    context.Context // ends with cancel
	cancel context.CancelFunc

	mu      sync.Mutex // guards stopped, so that nothing starts after wait was called
	stopped bool
	wg      sync.WaitGroup
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel}
}

// run starts a goroutine, which must end with the context. After wait it does nothing.
func (t *tasks) run(f func(ctx context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.stopped {
		t.wg.Go(func() { f(t.ctx) })
	}
}

// tell makes a call to another node in the background. Its result doesn't matter.
func (t *tasks) tell(f func(ctx context.Context)) {
	t.run(func(ctx context.Context) {
		ctx, cancel := poll.WithTimeout(ctx, pollTimeout)
		defer cancel()
		f(ctx)
	})
}

// wait cancels the context and waits for all goroutines.
func (t *tasks) wait() {
	t.cancel()
	t.mu.Lock()
	t.stopped = true
	t.mu.Unlock()
	t.wg.Wait()
}

// withTimeout sets a deadline if the context has none.
func withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, d)
}
