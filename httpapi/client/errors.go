package client

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

var (
	// ErrClosed means that the Client or BulkWriter is closed. Nothing was sent.
	ErrClosed = errors.New("client: closed")
	// ErrUnavailable matches, with errors.Is, any *Error caused by the cluster being
	// unavailable: no node responded, was ready, or knew a leader.
	ErrUnavailable = errors.New("client: cluster unavailable")
	// ErrAnswerTooLarge means that the response exceeds Options.MaxAnswerBytes.
	ErrAnswerTooLarge = errors.New("client: response exceeds MaxAnswerBytes")
)

// The outcomes of a failed write.
const (
	OutcomeNotApplied    = "not_applied"
	OutcomeUnknownToNode = "unknown"
)

// The values of Error.GaveUp.
const (
	GaveUpDeadline = "deadline" // no time left for another attempt
	GaveUpAttempts = "attempts" // MaxAttempts reached
	GaveUpBudget   = "budget"   // retry budget exhausted
	GaveUpNoKey    = "no_key"   // a write without a key may have been applied
)

// Error is the error of a failed call.
type Error struct {
	Method, Path string
	// Problem is what the node reported. Its Code is empty if there was no response,
	// or if it did not come from snipdb. Its Outcome covers all attempts of the call;
	// see OutcomeUnknown.
	Problem wire.Problem
	// Status is the HTTP status, 0 if there was no response.
	Status   int
	Endpoint string
	// RetryAfter is the delay that the node asked for, 0 for none.
	RetryAfter time.Duration
	Attempts   int
	// GaveUp says why a retryable call was not retried again.
	GaveUp string
	// Cause is the error of the connection or the context, or nil.
	Cause error
	// read is set if the call changes nothing, whatever its method.
	read bool
}

func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "client: %s %s: ", e.Method, e.Path)
	switch {
	case e.Problem.Code != "":
		fmt.Fprintf(&b, "%d %s: %s", e.Status, e.Problem.Code, e.Problem.Detail)
	case e.Status != 0:
		fmt.Fprintf(&b, "%d %s: %s", e.Status, http.StatusText(e.Status), e.Problem.Detail)
	case e.Cause != nil:
		b.WriteString(e.Cause.Error())
	}
	if e.Endpoint != "" {
		fmt.Fprintf(&b, " (from %s", e.Endpoint)
		if e.Attempts > 1 {
			fmt.Fprintf(&b, ", attempt %d", e.Attempts)
		}
		if e.GaveUp != "" {
			fmt.Fprintf(&b, ", gave up: %s", e.GaveUp)
		}
		b.WriteString(")")
	}
	if e.mayBeApplied() {
		b.WriteString("; the write may have been applied")
	}
	if e.Problem.RequestID != "" {
		fmt.Fprintf(&b, "; request %s", e.Problem.RequestID)
	}
	return b.String()
}

func (e *Error) Unwrap() error { return e.Cause }

// Is implements the match with ErrUnavailable.
func (e *Error) Is(target error) bool {
	if target != ErrUnavailable {
		return false
	}
	switch e.Problem.Code {
	case wire.CodeNoLeader, wire.CodeNotReady, wire.CodeNotLeader:
		return true
	}
	return e.Status == 0 && !errors.Is(e.Cause, ErrAnswerTooLarge)
}

// CodeOf returns the API's error code, or "" if no node sent one.
func CodeOf(err error) wire.Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Problem.Code
	}
	return ""
}

// IsNotFound reports whether the collection, document or snippet does not exist.
func IsNotFound(err error) bool { return CodeOf(err) == wire.CodeNotFound }

// IsAlreadyExists reports whether the object exists already: CreateDocument with an
// ID that is taken, or a write with IfAbsent.
func IsAlreadyExists(err error) bool { return CodeOf(err) == wire.CodeAlreadyExists }

// IsConflict reports whether a condition such as IfMatch failed, or the object's
// state did not allow the write. Read the object again before retrying.
func IsConflict(err error) bool {
	var e *Error
	return errors.As(err, &e) && (e.Status == http.StatusConflict || e.Status == http.StatusPreconditionFailed)
}

// IsOverloaded reports whether the cluster was overloaded or a rate limit applied.
func IsOverloaded(err error) bool {
	code := CodeOf(err)
	return code == wire.CodeOverloaded || code == wire.CodeRateLimited
}

// IsQuotaExceeded reports whether a write was refused because of its owner's quota. Error.Problem.Quota has the
// figures.
func IsQuotaExceeded(err error) bool { return CodeOf(err) == wire.CodeQuotaExceeded }

// IsCursorExpired reports whether the change feed can't continue from a cursor, so that its consumer has to start over.
func IsCursorExpired(err error) bool { return CodeOf(err) == wire.CodeCursorExpired }

// IsWrongCluster reports whether the response came from a different cluster than
// the session's. The session has been reset.
func IsWrongCluster(err error) bool { return CodeOf(err) == wire.CodeWrongCluster }

// OutcomeUnknown reports whether a failed write may have been applied, or may yet
// be. To retry it safely, use the same IdempotencyKey.
func OutcomeUnknown(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.mayBeApplied()
}

func (e *Error) mayBeApplied() bool {
	return e.Method != http.MethodGet && !e.read && e.Problem.Outcome != OutcomeNotApplied
}
