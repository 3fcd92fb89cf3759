package httpapi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Each error is recognized, wrapped or not.
func TestErrorTable(t *testing.T) {
	rows := []struct {
		err     error
		status  int
		code    wire.Code
		outcome string
	}{
		{&contract.OutcomeUnknownError{Cause: contract.ErrNoLeader}, 504, wire.CodeOutcomeUnknown, "unknown"},
		{&contract.NotLeaderError{Leader: contract.LeaderInfo{ID: "n2", HTTPAddr: "http://n2"}}, 503, wire.CodeNotLeader, "not_applied"},
		{&contract.OverloadError{Reason: contract.QueueFull}, 503, wire.CodeOverloaded, "not_applied"},
		{&contract.OverloadError{Reason: contract.DiskLow}, 503, wire.CodeOverloaded, "not_applied"},
		{&contract.OverloadError{Reason: contract.RateLimited}, 429, wire.CodeRateLimited, "not_applied"},
		{&contract.MembershipError{NotFound: true}, 404, wire.CodeNotFound, "not_applied"},
		{&contract.MembershipError{}, 409, wire.CodeMembership, "not_applied"},
		{&snippet.FieldError{Field: "title", Reason: "is wrong"}, 422, wire.CodeInvalidField, "not_applied"},
		{contract.ErrNoLeader, 503, wire.CodeNoLeader, "not_applied"},
		{contract.ErrNotReady, 503, wire.CodeNotReady, "not_applied"},
		{contract.ErrRemoved, 503, wire.CodeNotReady, "not_applied"},
		{contract.ErrReplaced, 503, wire.CodeNotReady, "not_applied"},
		{contract.ErrForeign, 503, wire.CodeNotReady, "not_applied"},
		{contract.ErrShutdown, 503, wire.CodeNotReady, "not_applied"},
		{contract.ErrTooStale, 503, wire.CodeTooStale, "not_applied"},
		{contract.ErrBehind, 503, wire.CodeBehind, "not_applied"},
		{contract.ErrTooLarge, 413, wire.CodeDocumentTooLarge, "not_applied"},
		{contract.ErrExpired, 504, wire.CodeTimeout, "not_applied"},
		{contract.ErrDiverged, 503, wire.CodeDiverged, "not_applied"},
		{context.DeadlineExceeded, 504, wire.CodeTimeout, "unknown"},
		{context.Canceled, 504, wire.CodeTimeout, "unknown"},
		{os.ErrDeadlineExceeded, 504, wire.CodeTimeout, "unknown"},
		{&contract.NotAppliedError{Cause: context.DeadlineExceeded}, 504, wire.CodeTimeout, "not_applied"},
		{apierr.New(wire.CodeInvalidJSON, "x", "y"), 400, wire.CodeInvalidJSON, "not_applied"},
		{errors.New("anything"), 500, wire.CodeInternal, "unknown"},
	}
	for _, row := range rows {
		for _, err := range []error{
			row.err, fmt.Errorf("wrapped: %w", row.err), errors.Join(errors.New("other"), row.err),
		} {
			e := apierr.Translate(err)
			p := e.Problem("id", contract.Outcome(err))
			if p.Code != row.code || p.Status != row.status || p.Outcome != row.outcome {
				t.Errorf("%v: %+v, want %d %s %s", err, p, row.status, row.code, row.outcome)
			}
			waits := p.Status == 503 || p.Status == 429 || p.Status == 504
			if seconds := retryAfterSeconds(e); waits != (seconds >= 1) {
				t.Errorf("%v: Retry-After %d at status %d", err, seconds, p.Status)
			}
		}
	}
}

func TestATooLargeWriteIsToldTheLimitOfBatches(t *testing.T) {
	if got := apierr.Translate(contract.ErrTooLarge).Detail; !strings.HasPrefix(got, "a batch has at most 2 MiB") {
		t.Error(got)
	}
}

func TestEveryContractErrorHasACode(t *testing.T) {
	for _, err := range []error{
		contract.ErrNoLeader, contract.ErrNotReady, contract.ErrRemoved, contract.ErrInUse, contract.ErrForeign, contract.ErrReplaced,
		contract.ErrShutdown, contract.ErrTooStale, contract.ErrBehind, contract.ErrTooLarge, contract.ErrExpired, contract.ErrDiverged,
	} {
		if apierr.Translate(err).Code == wire.CodeInternal {
			t.Errorf("%v is not in the table", err)
		}
	}
}

func TestAWriteThatNeedsTheNewReleaseSaysSo(t *testing.T) {
	e := apierr.Translate(fmt.Errorf("%w: %w", contract.ErrNotReady, command.ErrLevel))
	if e.Code != wire.CodeNotReady || !strings.Contains(e.Detail, "finish the upgrade") {
		t.Errorf("the answer is %s: %s", e.Code, e.Detail)
	}
}

func TestANodeWithOldDataSaysWhatItWaitsFor(t *testing.T) {
	e := apierr.Translate(fmt.Errorf("%w: details", contract.ErrOldData))
	if e.Code != wire.CodeNotReady || !strings.Contains(e.Detail, "upgrade all nodes") {
		t.Errorf("the answer is %s: %s", e.Code, e.Detail)
	}
}

func TestEveryOutcomeHasAStatus(t *testing.T) {
	for number, name := range command.Outcome_name {
		o := command.Outcome(number)
		if o == command.Outcome_OUTCOME_UNSPECIFIED {
			continue
		}
		_, ok := transport.AppliedStatus[o]
		_, refuses := errors.AsType[*apierr.Error](apierr.Refusal(&command.Result{Outcome: o}, false))
		if ok == refuses || ok != o.Applied() {
			t.Errorf("%s: applied %v, refused %v", name, ok, refuses)
		}
	}
	if err := apierr.Refusal(&command.Result{}, false); apierr.Translate(err).Code != wire.CodeInternal {
		t.Errorf("a result without an outcome is %v", err)
	}
}

func TestRetryAfter(t *testing.T) {
	seen := map[int]bool{}
	for range 200 {
		e := &apierr.Error{Code: wire.CodeOverloaded, RetryAfter: 10 * time.Second}
		n := retryAfterSeconds(e)
		if n < 10 || n > 15 {
			t.Fatalf("Retry-After %d for 10 s", n)
		}
		seen[n] = true
	}
	if len(seen) < 3 {
		t.Errorf("no jitter: %v", seen)
	}
	if n := retryAfterSeconds(&apierr.Error{Code: wire.CodeOverloaded, RetryAfter: time.Hour}); n > 46 {
		t.Errorf("Retry-After %d", n)
	}
}
