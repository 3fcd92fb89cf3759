package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// The codes of errors between nodes.
const (
	codeInternal   = "internal"
	codeBadRequest = "bad_request"
	codeNoRoute    = "no_route"
	codeTimeout    = "timeout"

	// These stand for errors of package contract.
	codeNoLeader   = "no_leader"
	codeNotReady   = "not_ready"
	codeMembership = "membership"
	codeNotFound   = "member_not_found"
	codeInUse      = "id_in_use"
	codeUnknown    = "outcome_unknown"
	codeOverload   = "overload"
	codeTooLarge   = "too_large"
)

// codes maps the errors that have no fields to their codes. The first match counts.
var codes = []struct {
	code string
	is   error
}{
	{codeNoLeader, contract.ErrNoLeader},
	{codeNotReady, contract.ErrNotReady},
	{"expired", contract.ErrExpired},
	{codeTooLarge, contract.ErrTooLarge},
	{"send_alone", ErrSendAlone},
	{"send_alone_to_wait", ErrSendAloneToWait},
	{"token", contract.ErrToken},
	{codeNoRoute, contract.ErrOldRelease},
}

// ErrNotSent says that a request did not reach the other node.
var ErrNotSent error = &contract.NotAppliedError{Cause: errors.New("the request was not sent")}

// ErrSendAlone refuses a forwarded command that would hold up the others in its request. Its sender repeats it in a
// request of its own.
var ErrSendAlone error = &contract.NotAppliedError{Cause: errors.New("the command needs a request of its own")}

// ErrSendAloneToWait is ErrSendAlone for a command that has to wait for the leader's memory, maybe until its deadline.
var ErrSendAloneToWait error = &contract.NotAppliedError{
	Cause: errors.New("the command needs a request of its own, in which it waits for memory"),
}

// RemoteError is an error that another node answered with.
type RemoteError struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	// Reason and RetryAfterMs are those of a *contract.OverloadError.
	Reason       contract.OverloadReason `json:"reason,omitempty"`
	RetryAfterMs int64                   `json:"retry_after_ms,omitempty"`
}

func (e *RemoteError) Error() string { return e.Message + " (" + e.Code + ")" }

// Internal reports whether the other node's error has no code of its own.
func (e *RemoteError) Internal() bool { return e.Code == codeInternal || e.Code == codeBadRequest }

// Unwrap returns the error of package contract that the code stands for, if any.
func (e *RemoteError) Unwrap() error {
	for _, c := range codes {
		if c.code == e.Code {
			return c.is
		}
	}
	return nil
}

func newRemoteError(code, format string, args ...any) *RemoteError {
	return &RemoteError{Code: code, Message: cleanText(fmt.Sprintf(format, args...))}
}

// EncodeError gives an error the code that DecodeError understands. What yet
// another node said is passed on in its words alone, so that texts don't grow
// with each hop.
func EncodeError(err error) *RemoteError {
	code := codeOf(err)
	var overload *contract.OverloadError
	if code != codeUnknown && errors.As(err, &overload) {
		out := newRemoteError(codeOverload, "%s", overload.Detail)
		out.Reason = overload.Reason
		out.RetryAfterMs = (overload.RetryAfter + time.Millisecond - 1).Milliseconds() // rounded up
		return out
	}
	// A CostError has the code of ErrTooLarge, and a reason that tells the two apart.
	if cost, ok := errors.AsType[*contract.CostError](err); ok && code != codeUnknown {
		out := newRemoteError(codeTooLarge, "%s", cost.Detail)
		out.Reason = contract.MemoryLow
		return out
	}
	if remote, ok := errors.AsType[*RemoteError](err); ok {
		if code == codeInternal {
			code = remote.Code
		}
		return newRemoteError(code, "%s", remote.Message)
	}
	return newRemoteError(code, "%v", err)
}

func codeOf(err error) string {
	var unknown *contract.OutcomeUnknownError
	var membership *contract.MembershipError
	var notLeader *contract.NotLeaderError
	switch {
	case errors.As(err, &unknown):
		return codeUnknown
	case errors.As(err, &membership) && membership.NotFound:
		return codeNotFound
	case errors.As(err, &membership) && membership.InUse:
		return codeInUse
	case errors.As(err, &membership):
		return codeMembership
	case errors.As(err, &notLeader):
		return codeNoLeader
	case errors.Is(err, contract.ErrShutdown), errors.Is(err, contract.ErrDiverged):
		return codeNotReady
	}
	for _, c := range codes {
		if errors.Is(err, c.is) {
			return c.code
		}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return codeTimeout
	}
	return codeInternal
}

// DecodeError turns another node's error response into an error of package contract.
func DecodeError(err error) error {
	var remote *RemoteError
	if !errors.As(err, &remote) {
		return err
	}
	switch remote.Code {
	case codeMembership, codeNotFound, codeInUse:
		return &contract.MembershipError{
			NotFound: remote.Code == codeNotFound,
			InUse:    remote.Code == codeInUse,
			Detail:   remote.Message,
		}
	case codeOverload:
		return &contract.OverloadError{
			Reason:     remote.Reason,
			RetryAfter: time.Duration(remote.RetryAfterMs) * time.Millisecond,
			Detail:     remote.Message,
		}
	case codeTooLarge:
		if remote.Reason == contract.MemoryLow {
			return &contract.CostError{Detail: remote.Message}
		}
	case codeUnknown:
		return &contract.OutcomeUnknownError{Cause: err}
	}
	return err
}

// remoteError reads the error from a response whose status is not 200.
func remoteError(resp *http.Response, body []byte) error {
	e := new(RemoteError)
	if resp.Header.Get("Content-Type") == "application/json" && json.Unmarshal(body, e) == nil && e.Code != "" {
		e.Message = cleanText(e.Message)
		return e
	}
	if resp.StatusCode == http.StatusNotFound {
		return newRemoteError(codeNoRoute, "the other node does not know this request; it may run an "+
			"older release")
	}
	return newRemoteError(codeInternal, "the other node answered %s", resp.Status)
}
