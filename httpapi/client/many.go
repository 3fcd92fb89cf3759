package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// PatchDocuments merges metadata (RFC 7396) into the documents that match the filter, up
// to a limit per call: call it again while the result has More set, or use PatchMatching.
func (c *Client) PatchDocuments(
	ctx context.Context, coll string, f Filter, in wire.MetadataPatch, opts ...WriteOption,
) (*wire.PatchDocumentsResult, Meta, error) {
	return writeMatching[wire.PatchDocumentsResult](ctx, c, http.MethodPatch, coll, f, in, opts)
}

// PatchMatching repeats PatchDocuments until all matching documents have the patch. It returns the number of documents
// changed so far, even if it fails. It isn't atomic, and can be called again after a failure.
func (c *Client) PatchMatching(
	ctx context.Context, coll string, f Filter, in wire.MetadataPatch, opts ...WriteOption,
) (int, Meta, error) {
	return repeatWhileMore(http.MethodPatch, coll, opts, func() (int, bool, Meta, error) {
		result, meta, err := c.PatchDocuments(ctx, coll, f, in, opts...)
		if err != nil {
			return 0, false, meta, err
		}
		return result.Updated, result.More, meta, nil
	})
}

// DeleteMatching repeats DeleteDocuments until no document matches. It returns the number of documents deleted so far,
// even if it fails. It isn't atomic, and can be called again after a failure.
func (c *Client) DeleteMatching(ctx context.Context, coll string, f Filter, opts ...WriteOption) (int, Meta, error) {
	return repeatWhileMore(http.MethodDelete, coll, opts, func() (int, bool, Meta, error) {
		result, meta, err := c.DeleteDocuments(ctx, coll, f, opts...)
		if err != nil {
			return 0, false, meta, err
		}
		return result.Deleted, result.More, meta, nil
	})
}

// repeatWhileMore repeats a write by filter until no documents remain, and returns the total number that it affected.
func repeatWhileMore(
	method, coll string, opts []WriteOption, write func() (n int, more bool, _ Meta, _ error),
) (int, Meta, error) {
	// If every round had the same idempotency key, the nodes would replay the first result forever.
	if writeConfig(opts).key != "" {
		return 0, Meta{}, errors.New("client: this call makes several writes, so it takes no idempotency key")
	}
	total := 0
	for round := 0; ; round++ {
		n, more, meta, err := write()
		if err != nil {
			// An earlier round may have changed documents even if it counted none, because a retry may count too few.
			if round > 0 {
				err = afterChanges(method, coll, err)
			}
			return total, meta, fmt.Errorf("after %d documents: %w", total, err)
		}
		total += n
		if !more {
			return total, meta, nil
		}
	}
}

// afterChanges gives the error of a write by filter the outcome "unknown", because "not_applied" would promise that
// nothing has changed.
func afterChanges(method, coll string, err error) error {
	failed, ok := errors.AsType[*Error](err)
	if !ok { // such as ErrClosed, which has no outcome of its own
		failed = &Error{Method: method, Path: path("collections", coll, "docs"), Cause: err}
	}
	failed.Problem.Outcome = OutcomeUnknownToNode
	return failed
}

// CountDocuments counts the documents that match the filter. If groupBy names a metadata field, the result also has a
// count for each value of the field. The call fails if there are more than 1,000 distinct values.
func (c *Client) CountDocuments(
	ctx context.Context, coll string, f Filter, groupBy string, opts ...ReadOption,
) (*wire.CountResult, Meta, error) {
	q := f.values()
	if groupBy != "" {
		q.Set(wire.ParamGroupBy, groupBy)
	}
	return readMatching(ctx, c, coll, "count", f, q, opts, &wire.CountResult{Exact: true})
}

// CountByOwner counts the documents of each owner that match the filter. The value of a group is a wire.Owner. With a
// limit of 1 to 1,000, it returns only the largest groups. With 0, it fails if there are more than 1,000.
func (c *Client) CountByOwner(
	ctx context.Context, coll string, f Filter, limit int, opts ...ReadOption,
) (*wire.CountResult, Meta, error) {
	q := f.values()
	q.Set(wire.ParamByOwner, "true")
	if limit != 0 {
		q.Set(wire.ParamLimit, strconv.Itoa(limit))
	}
	return readMatching(ctx, c, coll, "count", f, q, opts, &wire.CountResult{Exact: true})
}

// CountMostFrequent is like CountDocuments, but works for a field with any number of distinct values. It returns only
// the most frequent values. limit says how many, and is at most 1,000.
func (c *Client) CountMostFrequent(
	ctx context.Context, coll string, f Filter, groupBy string, limit int, opts ...ReadOption,
) (*wire.CountResult, Meta, error) {
	q := f.values()
	q.Set(wire.ParamGroupBy, groupBy)
	q.Set(wire.ParamLimit, strconv.Itoa(limit))
	return readMatching(ctx, c, coll, "count", f, q, opts, &wire.CountResult{Exact: true})
}
