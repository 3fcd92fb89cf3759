package searchqueue

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheDefaultQueueHasTheSameNumberOfPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := Limits{Permits: 3, Reserve: 2}.New(nil)
		acquire := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := q.Acquire(ctx, nil)
			return err
		}
		for range 3 {
			if err := acquire(); err != nil {
				t.Fatal(err)
			}
		}
		if err := acquire(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a fourth search: %v, want it to wait", err)
		}
		q.Release("")
		if err := acquire(); err != nil {
			t.Errorf("after a release: %v", err)
		}
	})
}
