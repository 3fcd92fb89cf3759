package proctest

import (
	"sync"
	"sync/atomic"
	"testing"
)

// InParallel calls f for 0 to n-1 from several goroutines. Errors fail the test.
func InParallel(t testing.TB, workers, n int, f func(i int) error) {
	t.Helper()
	var (
		next   atomic.Int64
		wg     sync.WaitGroup
		failed atomic.Int64
	)
	for range workers {
		wg.Go(func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if err := f(i); err != nil {
					const maxReported = 5
					if failed.Add(1) <= maxReported {
						t.Error(err)
					}
					return
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}
