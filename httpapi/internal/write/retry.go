package write

import (
	"context"
	"errors"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// Most requests propose their command once, and leave a retry to the client. Three kinds retry in the node, each with
// its own RetryPolicy: the lines of an import, the steps of an upload, and the requests of Qdrant's API.

// RetryPolicy decides whether an attempt is repeated, and after which pause. Attempts are numbered from 0. The policy
// also sees those that have succeeded.
//
// It may repeat a write whose outcome is unknown only if the command has an idempotency key. Otherwise the write could
// be applied twice.
type RetryPolicy func(attempt int, result *command.Result, err error) (pause time.Duration, again bool)

// Attempts is what Retry has found out.
type Attempts struct {
	// Result and Err come from the last attempt.
	Result *command.Result
	Err    error
	// Interrupted is set if the context ended during a pause.
	Interrupted bool
	// MaybeApplied is set if the outcome of any attempt was unknown. That attempt may still be applied, so the caller
	// must not report not_applied only because Err says so (invariant H1).
	MaybeApplied bool
}

// Retry calls try until the policy accepts its result, or ctx ends during a pause. It makes the first attempt even if
// ctx has ended.
func Retry(ctx context.Context, policy RetryPolicy, try func() (*command.Result, error)) Attempts {
	var a Attempts
	for attempt := 0; ; attempt++ {
		a.Result, a.Err = try()
		if a.Err != nil && contract.Outcome(a.Err) == contract.OutcomeUnknown {
			a.MaybeApplied = true
		}
		pause, again := policy(attempt, a.Result, a.Err)
		if !again {
			return a
		}
		if !contract.Pause(ctx, pause) {
			a.Interrupted = true
			return a
		}
	}
}

// Busy reports whether Submit has failed only because of other writes: an overload, a rate limit or a write conflict.
// Nothing was applied then, so the command may be repeated even without an idempotency key. retryAfter is the pause
// that the node has asked for, or 0.
func Busy(result *command.Result, err error) (retryAfter time.Duration, busy bool) {
	if err == nil {
		// The state machine doesn't keep the results that ask for a retry.
		return 0, !result.GetOutcome().Kept()
	}
	overload, ok := errors.AsType[*contract.OverloadError](err)
	if !ok {
		return 0, false
	}
	if contract.Outcome(err) == contract.OutcomeUnknown {
		// Package cluster has sent the command twice, and the overload has refused only the second copy.
		return 0, false
	}
	return overload.RetryAfter, true
}

// minBackoff and MaxBackoff bound the results of Backoff.
const (
	minBackoff = 50 * time.Millisecond
	MaxBackoff = 5 * time.Second
)

// Backoff returns the longest pause after an attempt that was Busy. It doubles with each attempt (exponential backoff).
// Callers pause for a random part of it, so that writes which were refused together don't return together.
func Backoff(attempt int) time.Duration { return min(minBackoff<<min(attempt, 8), MaxBackoff) }
