package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Load defines how jobs are started. It ends after Jobs jobs or after Duration; at least one of them is set.
type Load struct {
	Workers  int           `json:"workers"` // the maximum number of concurrent jobs
	Jobs     int64         `json:"jobs,omitempty"`
	Duration time.Duration `json:"duration_ns,omitempty"` // running jobs may finish later
	Rate     float64       `json:"open_rate,omitempty"`   // jobs per second in an open loop; 0 means a closed loop
}

// Job runs job number n. due is when it should start; in a closed loop, when it does start.
type Job func(ctx context.Context, worker int, n int64, due time.Time)

// never is longer than any load.
const never = 100 * 365 * 24 * time.Hour

// Run starts jobs until the load or ctx ends, and waits for the running ones. It returns how many it started.
//
// In an open loop, job n is due at begin + n/Rate. Each worker takes the next number and sleeps until that job
// is due. If all workers are busy, jobs start late. For each job that was due before the end, but found no
// free worker until then, missed is called with the time that it had waited. It may be nil.
func (l Load) Run(ctx context.Context, job Job, missed func(waited time.Duration)) (started int64, took time.Duration) {
	begin := time.Now()
	end := begin.Add(never)
	if l.Duration > 0 {
		end = begin.Add(l.Duration)
	}
	starting, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	var (
		next  atomic.Int64
		count atomic.Int64
		wait  sync.WaitGroup
	)
	for worker := range max(l.Workers, 1) {
		wait.Go(func() {
			for n := next.Add(1) - 1; l.Jobs == 0 || n < l.Jobs; n = next.Add(1) - 1 {
				due := time.Now()
				if l.Rate > 0 {
					// At a very low rate the time would overflow a Duration.
					due = begin.Add(time.Duration(min(float64(n)/l.Rate*float64(time.Second), float64(never))))
				}
				first := n == 0 && ctx.Err() == nil // runs in any case, so that there is something to measure
				if first || due.Before(end) && sleep(starting, time.Until(due)) {
					count.Add(1)
					job(ctx, worker, n, due)
					continue
				}
				last := end
				if now := time.Now(); now.Before(end) {
					last = now // ctx was canceled
				}
				if l.Rate == 0 || !due.Before(last) {
					return
				}
				if missed != nil {
					missed(last.Sub(due))
				}
			}
		})
	}
	wait.Wait()
	return count.Load(), time.Since(begin)
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return ctx.Err() == nil
	}
}
