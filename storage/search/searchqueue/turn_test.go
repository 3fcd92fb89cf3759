package searchqueue

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAScanDuringALoadWaitsForAPermitItsDeadlineOrTheEndOfTheLoad_Race(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load, end := context.WithTimeout(t.Context(), time.Minute)
		defer end()
		permits, duringLoads := make(FIFO, 2), make(FIFO, 1)
		began := time.Now()
		wait := func(load context.Context, timeout, until time.Duration, want error) (release func()) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			turn := &Turn{Permits: permits, DuringLoads: duringLoads}
			turn.YieldTo(load)
			err := turn.Acquire(ctx)
			if !errors.Is(err, want) || time.Since(began) != until || turn.Held() != (want == nil) {
				t.Errorf("the wait ends after %v with %v, want %v and %v", time.Since(began), err, until, want)
			}
			return turn.Release
		}
		time.AfterFunc(time.Second, wait(load, time.Hour, 0, nil))
		release := wait(load, time.Hour, time.Second, nil)
		wait(load, time.Second, 2*time.Second, context.DeadlineExceeded)
		wait(nil, time.Hour, 2*time.Second, nil)() // a read that doesn't yield isn't held up
		wait(load, time.Hour, time.Minute, nil)()
		release()
		if len(permits)+len(duringLoads) != 0 {
			t.Errorf("%d and %d permits are still held", len(permits), len(duringLoads))
		}
	})
}
