package facts

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestASlowAttemptIsRepeatedAfterItsFirstConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		_, err := retryConflicts(t.Context(), func() (struct{}, error) {
			attempts++
			time.Sleep(2 * conflictTimeout)
			return struct{}{}, ErrConflict
		})
		if attempts != 2 || !errors.Is(err, ErrConflict) {
			t.Errorf("%d attempts ended with %v, want 2 and a conflict", attempts, err)
		}
	})
}
