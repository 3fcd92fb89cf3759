package fair

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitsThatOverlapCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits Waits
		ctx := WithWaits(t.Context(), &waits)
		s := NewSemaphore(Limits{Capacity: 1})
		if err := s.Acquire(ctx, "a", 1); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // the time for which a unit is held doesn't count as waiting
		var all sync.WaitGroup
		for _, d := range []time.Duration{time.Second, 3 * time.Second} {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, d)
				defer cancel()
				_ = s.Acquire(ctx, "a", 1)
			})
		}
		time.Sleep(2 * time.Second)
		during := waits.Total()
		all.Wait()
		if during != 2*time.Second || waits.Total() != 3*time.Second {
			t.Errorf("%v during the waits, %v after them", during, waits.Total())
		}
	})
}
