package wire

// Problem is an error (RFC 9457). Programs should branch on Code, which is stable.
type Problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Code   Code   `json:"code"`
	// Detail says what is wrong and what to do.
	Detail string `json:"detail"`
	// Outcome is only on writes: "not_applied" or "unknown".
	Outcome   string `json:"outcome,omitempty"`
	RequestID string `json:"request_id"`
	// Field is the JSON path or the name of the wrong input.
	Field string `json:"field,omitempty"`
	// Reason is why a node refuses work, for example "queue_full" or "no_leader".
	Reason string `json:"reason,omitempty"`
	// Operation is the index of the failing operation in a batch.
	Operation *int `json:"operation,omitempty"`
	// CurrentRevision is what If-Match was compared with. It is absent if there is no document,
	// or if an earlier operation of the same batch changed it.
	CurrentRevision uint64 `json:"current_revision,omitempty"`
	// Leader is the base URL of the leader's API, where that helps.
	Leader string `json:"leader,omitempty"`
	// Quota has the figures of quota_exceeded.
	Quota *QuotaViolation `json:"quota,omitempty"`
}

// Code is the stable name of an error.
type Code string

// The codes. Each has one HTTP status, except already_exists: 412 if the client's
// If-None-Match: * failed, 409 if a POST tried to create it.
const (
	CodeInvalidJSON        Code = "invalid_json"
	CodeInvalidField       Code = "invalid_field"
	CodeInvalidParameter   Code = "invalid_parameter"
	CodeInvalidVector      Code = "invalid_vector"
	CodeInvalidFile        Code = "invalid_file"
	CodeDimensionMismatch  Code = "dimension_mismatch"
	CodeBodyTooLarge       Code = "body_too_large"
	CodeQueryTooLong       Code = "query_too_long"
	CodeDocumentTooLarge   Code = "document_too_large"
	CodeUnsupportedType    Code = "unsupported_media_type"
	CodeNotFound           Code = "not_found"
	CodeRouteNotFound      Code = "route_not_found"
	CodeMethodNotAllowed   Code = "method_not_allowed"
	CodeUnauthorized       Code = "unauthorized"
	CodeForbidden          Code = "forbidden"
	CodeCrossSite          Code = "cross_site"
	CodeAlreadyExists      Code = "already_exists"
	CodeRevisionMismatch   Code = "revision_mismatch"
	CodeOwnerConflict      Code = "owner_conflict"
	CodeSourceConflict     Code = "source_conflict"
	CodeCollectionConflict Code = "collection_conflict"
	CodeWriteConflict      Code = "write_conflict"
	CodeLimitExceeded      Code = "limit_exceeded"
	CodeQuotaExceeded      Code = "quota_exceeded"
	CodeCursorExpired      Code = "cursor_expired"
	CodeSnippetGap         Code = "snippet_gap"
	CodeEmbeddingIndex     Code = "embedding_index"
	CodeKeyReused          Code = "idempotency_key_reused"
	CodeWrongCluster       Code = "wrong_cluster"
	CodeNotLeader          Code = "not_leader"
	CodeNoLeader           Code = "no_leader"
	CodeNotReady           Code = "not_ready"
	CodeBehind             Code = "behind"
	CodeTooStale           Code = "too_stale"
	CodeOverloaded         Code = "overloaded"
	CodeRateLimited        Code = "rate_limited"
	CodeTimeout            Code = "timeout"
	CodeOutcomeUnknown     Code = "outcome_unknown"
	CodeMembership         Code = "membership_conflict"
	CodeDiverged           Code = "diverged"
	CodeNoEmbedder         Code = "no_embedder"
	CodeEmbedderFailed     Code = "embedder_failed"
	CodeInternal           Code = "internal"
)

// Retry says how a client retries a request after an error. In any case, a write whose outcome is not "not_applied"
// may be retried only with the same Idempotency-Key.
type Retry string

const (
	RetryNever Retry = "never"
	RetryNode  Retry = "node"
	RetryPause Retry = "pause"
)

// Retries says what each Retry means, for openapi.json.
var Retries = map[Retry]string{
	RetryNever: "The same request would fail again.",
	RetryNode: "At once, at a node that hasn't refused it yet, or at the leader that the response names. " +
		"After a pause if all have refused it.",
	RetryPause: "Writes after a pause, because all nodes pass them on to the same leader. Reads at once, at a node " +
		"that hasn't refused them yet, and then after a pause.",
}

// RetryOf says how to retry a request that failed with this code and status. The status decides if there is no code,
// as in a proxy's response, or if the code is from a later release.
func RetryOf(code Code, status int) Retry {
	for _, info := range Codes {
		if info.Code == code {
			return info.Retry
		}
	}
	switch status {
	case 429:
		return RetryPause
	case 502, 503, 504:
		return RetryNode
	}
	return RetryNever
}

// CodeInfo says what a code means and what a client should do. Status is the usual one; the
// response's own counts.
type CodeInfo struct {
	Code   Code
	Status int
	Retry  Retry
	Title  string
	Action string
}

// Codes lists every code of the API.
var Codes = []CodeInfo{
	{CodeInvalidJSON, 400, RetryNever, "The body is not valid JSON for this route", "Correct the request."},
	{CodeInvalidParameter, 400, RetryNever, "A parameter in the path, the query or a header is invalid",
		"Correct the request."},
	{CodeInvalidField, 422, RetryNever, "A field has an invalid value", "Correct the field that the response names."},
	{CodeInvalidVector, 422, RetryNever, "A vector is empty, all zeros, or contains NaN or infinity",
		"Correct the vector."},
	{CodeInvalidFile, 422, RetryNever, "The file is damaged, has no text, or is of an unknown format", "See the detail."},
	{CodeDimensionMismatch, 422, RetryNever, "The length of a vector is not the collection's dimension",
		"Use the model that the collection was made for, or another collection."},
	{CodeSnippetGap, 422, RetryNever, "The snippet's index is beyond the end of the document",
		"Append at the index snippet_count."},
	{CodeEmbeddingIndex, 422, RetryNever, "An embedding is for a snippet that does not exist",
		"Read the document again; nothing was changed."},
	{CodeKeyReused, 422, RetryNever, "The idempotency key was used for a different request",
		"Use a new key for a new request."},
	{CodeLimitExceeded, 422, RetryNever, "The request would exceed a limit",
		"Split the document, or delete something first."},
	{CodeBodyTooLarge, 413, RetryNever, "The body is too large for this route", "Send less at once."},
	{CodeQueryTooLong, 414, RetryNever, "The query string is too long",
		"Send the ids or the filter in the body of POST list, count, export, patch or delete."},
	{CodeDocumentTooLarge, 413, RetryNever, "The write is too large",
		"Write fewer documents at once; or the text first, then the embeddings in several requests."},
	{CodeUnsupportedType, 415, RetryNever, "This route does not accept the Content-Type of the body",
		"Send application/json."},
	{CodeUnauthorized, 401, RetryNever, "The request has no valid token",
		"Send Authorization: Bearer TOKEN, with a token that still works."},
	{CodeForbidden, 403, RetryNever, "The token does not allow this", "Use a token with another role or scope."},
	{CodeQuotaExceeded, 403, RetryNever, "The write would exceed the owner's quota",
		"Delete some of the owner's documents, or raise the collection's quota."},
	{CodeCrossSite, 403, RetryNever, "The request comes from a web page that may not use this node",
		"See the detail."},
	{CodeNotFound, 404, RetryNever, "There is no such collection, document, snippet or token", "Check the name."},
	{CodeRouteNotFound, 404, RetryNever, "There is no such route", "See /openapi.json."},
	{CodeMethodNotAllowed, 405, RetryNever, "The route does not support this method", "See the Allow header."},
	{CodeCursorExpired, 410, RetryNever, "The change feed can't continue from this cursor",
		"Discard what was read from the feed, and start over without a cursor."},
	{CodeAlreadyExists, 412, RetryNever, "It already exists",
		"Read it, or write without the condition; to create a document, choose another id."},
	{CodeRevisionMismatch, 412, RetryNever, "If-Match failed: the revision is a different one",
		"Read it again and repeat the change."},
	{CodeOwnerConflict, 409, RetryNever, "The owner of a document can't change",
		"Delete the document first, or leave the owner out."},
	{CodeSourceConflict, 409, RetryNever, "The file would replace a document of another file, source or program",
		"Set id_prefix to keep both, source to continue that source, or replace=true."},
	{CodeCollectionConflict, 409, RetryNever, "The dimension and metric can't change while vectors are stored, or the analyzer while documents are",
		"Use another collection; or for another analyzer reindex this one, and for another embedder reembed it."},
	{CodeWriteConflict, 409, RetryPause, "Another write changed the same thing at the same moment", "Retry."},
	{CodeWrongCluster, 409, RetryNever, "The node belongs to another cluster than the session",
		"Start a new session."},
	{CodeMembership, 409, RetryNever, "The cluster refused the change of its members", "See the detail."},
	{CodeRateLimited, 429, RetryPause, "The client exceeds its rate limit", "Retry after Retry-After."},
	{CodeNotLeader, 503, RetryNode, "This node is not the leader", "Retry at the leader that the response names."},
	{CodeNoLeader, 503, RetryNode, "The cluster has no leader now", "Retry after Retry-After."},
	{CodeNotReady, 503, RetryNode, "This node is starting, restoring or stopping",
		"Retry, preferably on another node."},
	{CodeBehind, 503, RetryNode, "This node has not applied the index yet", "Retry, or read from another node."},
	{CodeTooStale, 503, RetryNode, "This node's state is older than the read allows",
		"Retry, or read from another node."},
	{CodeOverloaded, 503, RetryPause, "This node is overloaded", "Retry after Retry-After."},
	{CodeDiverged, 503, RetryNode, "This node's state differs from the cluster's",
		"Use another node, also for writes. The operator must empty this node's data directory and let it join again."},
	{CodeEmbedderFailed, 503, RetryPause, "The collection's embedder failed to embed the text",
		"Retry, send a vector, or search by text."},
	{CodeTimeout, 504, RetryPause, "The request did not finish before its deadline", "Retry with a longer deadline."},
	{CodeOutcomeUnknown, 504, RetryPause, "The write was proposed, but its outcome is unknown",
		"Retry with the same Idempotency-Key."},
	{CodeNoEmbedder, 501, RetryNever, "There is no embedder to embed the text", "Start the nodes with --model, or send vectors."},
	{CodeInternal, 500, RetryPause, "Internal error", "Find the request id in the node's log."},
}

// TypePrefix begins every Problem's type.
const TypePrefix = "https://snipdb.dev/errors/"

// Info returns what the code means; an unknown code is described as internal.
func (c Code) Info() CodeInfo {
	for _, info := range Codes {
		if info.Code == c {
			return info
		}
	}
	return Codes[len(Codes)-1]
}
