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
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					if failed.Add(1) <= 5 {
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
