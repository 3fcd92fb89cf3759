package write

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// response is what one attempt returns.
type response struct {
	result *command.Result
	err    error
}

func TestRetry(t *testing.T) {
	var (
		created    = response{result: &command.Result{Outcome: command.Outcome_CREATED}}
		refused    = response{result: &command.Result{Outcome: command.Outcome_REVISION_MISMATCH}}
		conflict   = response{result: &command.Result{Outcome: command.Outcome_WRITE_CONFLICT}}
		overloaded = response{err: &contract.OverloadError{Reason: contract.QueueFull, RetryAfter: time.Microsecond}}
		noLeader   = response{err: contract.ErrNoLeader}
		lost       = response{err: errors.New("the connection broke")}
		resent     = response{err: &contract.OutcomeUnknownError{Cause: overloaded.err}}
	)
	whileBusy := func(_ int, result *command.Result, err error) (time.Duration, bool) { return Busy(result, err) }
	threeTimes := func(attempt int, _ *command.Result, _ error) (time.Duration, bool) { return 0, attempt < 2 }
	for _, tt := range []struct {
		name         string
		policy       RetryPolicy
		responses    []response
		maybeApplied bool
	}{
		{"a success is not repeated", whileBusy, []response{created}, false},
		{"a refusal is final", whileBusy, []response{refused}, false},
		{"overload and conflicts are waited out", whileBusy, []response{overloaded, conflict, created}, false},
		{"a missing leader is no overload", whileBusy, []response{overloaded, noLeader}, false},
		{"an unknown outcome is not repeated", whileBusy, []response{lost}, true},
		{"an overload after an unknown outcome is not repeated", whileBusy, []response{resent}, true},
		{"the policy ends the attempts", threeTimes, []response{noLeader, noLeader, conflict}, false},
		{"an unknown outcome stays unknown", threeTimes, []response{noLeader, lost, noLeader}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			calls := 0
			got := Retry(t.Context(), tt.policy, func() (*command.Result, error) {
				if calls == len(tt.responses) {
					t.Fatalf("there are more than %d attempts", calls)
				}
				next := tt.responses[calls]
				calls++
				return next.result, next.err
			})
			last := tt.responses[len(tt.responses)-1]
			want := Attempts{Result: last.result, Err: last.err, MaybeApplied: tt.maybeApplied}
			if calls != len(tt.responses) || got != want {
				t.Errorf("got %+v after %d attempts, want %+v after %d", got, calls, want, len(tt.responses))
			}
		})
	}
}

func TestRetryEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	forEver := func(int, *command.Result, error) (time.Duration, bool) { return time.Hour, true }
	got := Retry(ctx, forEver, func() (*command.Result, error) { return nil, contract.ErrNoLeader })
	if want := (Attempts{Err: contract.ErrNoLeader, Interrupted: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestBusyPassesOnTheRequestedPause(t *testing.T) {
	limited := &contract.OverloadError{Reason: contract.RateLimited, RetryAfter: time.Minute}
	if pause, busy := Busy(nil, &contract.NotAppliedError{Cause: limited}); pause != time.Minute || !busy {
		t.Errorf("got %v, %v", pause, busy)
	}
}
