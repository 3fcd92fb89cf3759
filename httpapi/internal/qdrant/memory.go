package qdrant

import (
	"context"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Package jsonbody charges the request's account for the decoded body. These are the bytes of what this package builds
// from it. TestFiltersAreChargedWhatTheyKeep compares them with the heap.
const (
	conditionBytes = 256 // a condition with its closures, and its copies in the enclosing one
	fieldBytes     = 288 // a node of the trie of fields, and its target
	stepBytes      = 28  // a step of a field's path
	mapBytes       = 384 // a map with a few entries
	entryBytes     = 56  // an id or a keyword in a large map
	termBytes      = 128 // a term of a requirement, with its entry in an index of alternatives
	idBytes        = 40  // an id in has_id
	runBytes       = 56  // a word of a text condition
	pointBytes     = 160 // a pointInput
	pushdownBytes  = 96  // a pushdown without its texts
)

// charge charges the request for n bytes that a field of the body is about to take. Work that needs memory also takes
// time, so it checks the deadline too.
func charge(ctx context.Context, field string, n int) error {
	if ctx.Err() != nil {
		return apierr.New(wire.CodeTimeout, field, "the deadline of the request passed at %.300s", field)
	}
	return budget.Of(ctx).Charge(ctx, field, int64(n))
}
