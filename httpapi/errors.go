package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// requestError is an error with its code: an invalid request, or a refusal by the state machine. Nothing
// was written.
type requestError struct {
	code            wire.Code
	detail          string
	field           string
	reason          string
	leader          string
	operation       *int
	currentRevision uint64
	retryAfter      time.Duration
	quota           *wire.QuotaViolation
	// firstRequest is the request id of the first attempt, for a replayed refusal.
	firstRequest string
}

func (e *requestError) Error() string {
	if e.field != "" {
		return fmt.Sprintf("%s: %s: %s", e.code, e.field, e.detail)
	}
	return fmt.Sprintf("%s: %s", e.code, e.detail)
}

// NotApplied marks the error for contract.Outcome: nothing was written.
func (e *requestError) NotApplied() {}

// badRequest returns an error about one field of the input, or about none.
func badRequest(code wire.Code, field, format string, args ...any) error {
	return &requestError{code: code, field: field, detail: fmt.Sprintf(format, args...)}
}

// wrongField returns the error of a field of the body. The text goes on after the field's name.
func wrongField(name, format string, args ...any) error {
	return badRequest(wire.CodeInvalidField, name, "%s "+format, append([]any{name}, args...)...)
}

// wrongParam is the same for a value in the path, the query or a header.
func wrongParam(name, format string, args ...any) error {
	return badRequest(wire.CodeInvalidParameter, name, "%s "+format, append([]any{name}, args...)...)
}

// badParameter turns the validation error of a path, query or header value into
// 400. In a body the same error is 422.
func badParameter(name string, err error) error {
	if fe, ok := errors.AsType[*snippet.FieldError](err); ok {
		return wrongParam(name, "%s", fe.Reason)
	}
	return badRequest(wire.CodeInvalidParameter, name, "%s", translate(err).detail)
}

// sentinels are the errors without fields. What they wrap, or are wrapped in, is not
// shown: it may name paths or addresses. The first match counts.
var sentinels = []struct {
	is     error
	code   wire.Code
	detail string
}{
	{contract.ErrNoLeader, wire.CodeNoLeader,
		"no leader is known or reachable now; an election takes a few seconds. Reads with consistency=local still work"},
	{contract.ErrRemoved, wire.CodeNotReady,
		"this node was removed from the cluster; ask another node (consistency=local reads what is left here). " +
			"To add it again, its operator must empty its data directory and restart it"},
	{contract.ErrInUse, wire.CodeNotReady,
		"another node of the cluster has this node's id; ask another node. " +
			"GET /readyz says which one, and what the operator must do"},
	{contract.ErrReplaced, wire.CodeNotReady,
		"another cluster with the same data goes on instead of this node's; ask one of its nodes. " +
			"GET /readyz of this node says what its operator must do"},
	{contract.ErrForeign, wire.CodeNotReady,
		"this node is alone in its cluster, and the nodes at its join addresses belong to another one; ask one of those. " +
			"Its operator must correct --join, or empty its data directory and restart it"},
	{contract.ErrToken, wire.CodeUnauthorized, "the token was revoked or has expired, or the cluster now needs one"},
	{command.ErrLevel, wire.CodeNotReady, command.ErrLevel.Error()},
	{contract.ErrNotReady, wire.CodeNotReady, "this node is starting, restoring, or not a member yet; ask another node"},
	{contract.ErrOldRelease, wire.CodeNotReady,
		"an upgrade is in progress: another node runs an older release, which doesn't support this request; " +
			"try again when that node has been upgraded"},
	{contract.ErrShutdown, wire.CodeNotReady, "this node is stopping; ask another node"},
	{contract.ErrTooStale, wire.CodeTooStale, "this node's state is older than max_staleness, and did not catch up in time"},
	{contract.ErrBehind, wire.CodeBehind,
		"this node did not reach the state that the read needs before the deadline; ask another node, " +
			"or read what this one has with consistency=local"},
	{snippet.ErrIndexing, wire.CodeNotReady,
		"this node is still indexing the text of this collection; ask another node, or try again in a moment"},
	{snippet.ErrSlow, wire.CodeTimeout,
		"the search did not finish before the deadline; limit it to some owners, or allow more time (X-Snipdb-Timeout)"},
	{contract.ErrTooLarge, wire.CodeDocumentTooLarge, "one write has at most 2 MiB as stored; write less at once, or send the documents to /import, one a line"},
	{contract.ErrExpired, wire.CodeTimeout, "the deadline passed before the write was proposed; nothing was written"},
	{contract.ErrDiverged, wire.CodeDiverged,
		"this node's state differs from that of the majority, so it serves nothing; ask another node. " +
			"Its operator must stop it, empty its data directory and start it again: it gets the state from the leader"},
	{context.DeadlineExceeded, wire.CodeTimeout, "the deadline of the request passed"},
	{context.Canceled, wire.CodeTimeout, "the request was cancelled"},
	{os.ErrDeadlineExceeded, wire.CodeTimeout, "the body did not arrive before the deadline of the request"},
}

// translate is the table from errors to the API's codes. The order matters: an
// unknown outcome stays unknown, whatever caused it.
func translate(err error) *requestError {
	if e, ok := errors.AsType[*contract.OutcomeUnknownError](err); ok {
		detail := cmp.Or(e.Detail, "the write was sent on, and this node can't tell whether it will be applied; "+
			"repeat it with the same Idempotency-Key, or read first")
		return &requestError{code: wire.CodeOutcomeUnknown, detail: detail}
	}
	if e, ok := errors.AsType[*requestError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*contract.NotLeaderError](err); ok {
		detail := fmt.Sprintf("this node is not the leader; the leader is %q", e.Leader.ID)
		return &requestError{code: wire.CodeNotLeader, leader: e.Leader.HTTPAddr, detail: detail}
	}
	if e, ok := errors.AsType[*contract.ShardError](err); ok {
		return &requestError{code: wire.CodeNoLeader, reason: string(wire.CodeNoLeader), detail: e.Error()}
	}
	if e, ok := errors.AsType[*contract.OverloadError](err); ok {
		code := wire.CodeOverloaded
		switch e.Reason {
		case contract.RateLimited:
			code = wire.CodeRateLimited
		case contract.TxnLocked:
			code = wire.CodeNoLeader
		}
		return &requestError{code: code, reason: string(e.Reason), detail: e.Detail, retryAfter: e.RetryAfter}
	}
	if e, ok := errors.AsType[*contract.MembershipError](err); ok {
		code := wire.CodeMembership
		if e.NotFound {
			code = wire.CodeNotFound
		}
		return &requestError{code: code, detail: e.Detail}
	}
	if e, ok := errors.AsType[*snippet.FieldError](err); ok {
		return &requestError{code: wire.CodeInvalidField, field: e.Field, detail: e.Error()}
	}
	if e, ok := errors.AsType[*snippet.DimensionError](err); ok {
		return &requestError{code: wire.CodeDimensionMismatch, field: "vector", detail: e.Error()}
	}
	if e, ok := errors.AsType[*http.MaxBytesError](err); ok {
		detail := fmt.Sprintf("the body may have at most %d bytes on this route", e.Limit)
		return &requestError{code: wire.CodeBodyTooLarge, detail: detail}
	}
	for _, s := range sentinels {
		if errors.Is(err, s.is) {
			e := &requestError{code: s.code, detail: s.detail}
			if s.code == wire.CodeNoLeader {
				e.reason = string(wire.CodeNoLeader)
			}
			return e
		}
	}
	return &requestError{code: wire.CodeInternal, detail: "see the log of the node for the request id"}
}

// translateWrite translates the error of a write that may have reached the log, and returns its outcome:
// unknown, unless the error states that nothing was applied.
func translateWrite(err error) (e *requestError, outcome string) {
	e, outcome = translate(err), contract.Outcome(err)
	if outcome == contract.OutcomeUnknown && e.code != wire.CodeOutcomeUnknown {
		e = translate(&contract.OutcomeUnknownError{Cause: err})
	}
	return e, outcome
}

// refusedCode is the code of each outcome of the state machine that changed nothing.
// The others are in appliedStatus; a test checks that each outcome is in one of them.
var refusedCode = map[command.Outcome]wire.Code{
	command.Outcome_COLLECTION_NOT_FOUND: wire.CodeNotFound,
	command.Outcome_DOCUMENT_NOT_FOUND:   wire.CodeNotFound,
	command.Outcome_SNIPPET_NOT_FOUND:    wire.CodeNotFound,
	command.Outcome_ALREADY_EXISTS:       wire.CodeAlreadyExists,
	command.Outcome_REVISION_MISMATCH:    wire.CodeRevisionMismatch,
	command.Outcome_DIMENSION_MISMATCH:   wire.CodeDimensionMismatch,
	command.Outcome_METRIC_CONFLICT:      wire.CodeWriteConflict,
	command.Outcome_IDS_CONFLICT:         wire.CodeWriteConflict,
	command.Outcome_OWNER_CONFLICT:       wire.CodeOwnerConflict,
	command.Outcome_LIMIT_EXCEEDED:       wire.CodeLimitExceeded,
	command.Outcome_COLLECTION_CONFLICT:  wire.CodeCollectionConflict,
	command.Outcome_KEY_REUSED:           wire.CodeKeyReused,
	command.Outcome_WRITE_CONFLICT:       wire.CodeWriteConflict,
	command.Outcome_SNIPPET_GAP:          wire.CodeSnippetGap,
	command.Outcome_EMBEDDING_INDEX:      wire.CodeEmbeddingIndex,
	command.Outcome_INVALID:              wire.CodeInvalidField,
	command.Outcome_OUT_OF_SCOPE:         wire.CodeForbidden,
	command.Outcome_TOKEN_NOT_FOUND:      wire.CodeNotFound,
	command.Outcome_QUOTA_EXCEEDED:       wire.CodeQuotaExceeded,
	command.Outcome_USAGE_PENDING:        wire.CodeWriteConflict,
	// The routing between shards handles these outcomes. Clients see them only if the shards change faster than the
	// node can follow.
	command.Outcome_WRONG_SHARD:       wire.CodeWriteConflict,
	command.Outcome_REDIRECTED:        wire.CodeWriteConflict,
	command.Outcome_ID_ENTRY_NEEDED:   wire.CodeWriteConflict,
	command.Outcome_COLLECTION_NEEDED: wire.CodeWriteConflict,
}

// refusal returns the error of a result that changed nothing, or nil. It depends on
// the result alone, so that a replay is the same response (H4).
func refusal(r *command.Result, batch bool) error {
	if r.GetOutcome().Applied() {
		return nil
	}
	code, known := refusedCode[r.GetOutcome()]
	if !known {
		return fmt.Errorf("httpapi: the state machine answered %v, which this release does not know", r.GetOutcome())
	}
	e := &requestError{
		code:            code,
		detail:          cmp.Or(r.GetDetail(), code.Info().Title),
		currentRevision: r.GetCurrentRevision(),
		firstRequest:    r.GetRequestId(),
		quota:           renderQuotaViolation(r.GetQuota()),
	}
	if code == wire.CodeOwnerConflict { // the state machine's text is part of the stored format
		e.detail += `; for each owner to have its own ids, create the collection with {"ids": "per_owner"}`
	}
	if !batch {
		return e
	}
	if e.currentRevision != 0 && e.currentRevision == r.GetIndex() {
		// An earlier operation of the batch made that revision, and was undone with it.
		e.currentRevision = 0
		e.detail = "an earlier operation of the same batch changed it, so the condition does not hold; nothing was applied"
	}
	if r.GetOutcome() != command.Outcome_KEY_REUSED { // that is about the whole batch
		operation := int(r.GetFailedOperation())
		e.operation = &operation
	}
	return e
}

// problem renders an error for the wire.
func (e *requestError) problem(requestID, outcome string) *wire.Problem {
	info := e.code.Info()
	return &wire.Problem{
		Type:            wire.TypePrefix + string(e.code),
		Title:           info.Title,
		Status:          info.Status,
		Code:            e.code,
		Detail:          e.detail,
		Outcome:         outcome,
		RequestID:       cmp.Or(e.firstRequest, requestID),
		Field:           e.field,
		Reason:          e.reason,
		Operation:       e.operation,
		CurrentRevision: e.currentRevision,
		Leader:          e.leader,
		Quota:           e.quota,
	}
}

// retryAfterSeconds is the value of Retry-After; 0: waiting doesn't help. Up to half
// of it is added at random, so that clients refused together don't return together.
func (e *requestError) retryAfterSeconds() int {
	switch e.code.Info().Status {
	case http.StatusServiceUnavailable, http.StatusTooManyRequests, http.StatusGatewayTimeout:
	default:
		return 0
	}
	wait := min(max(e.retryAfter, minRetryAfter), maxRetryAfter)
	wait += rand.N(wait/2 + 1)
	return int((wait + time.Second/2) / time.Second) // at least 1
}
