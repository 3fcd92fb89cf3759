package facts

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// A retried request reads what its first attempt has written: the id is taken, or the fact is gone. Its true result is
// the one that is stored under its idempotency key, which only a write returns. Keys are stored per shard, and a write
// goes to the shard of its first operation, so all attempts begin with the same document.

// noRevision is a revision that no document has.
const noRevision = math.MaxInt64

// replayOr returns the result of an earlier request with the same idempotency key, or else the refusal. It asks
// with a put whose condition can't hold.
func (r *rememberCall) replayOr(ctx context.Context, v *version, refusal error) (*wire.RememberResult, error) {
	access, err := r.m.store.Access(ctx)
	if err != nil {
		return nil, err
	}
	if !access.MayBeRetry {
		return nil, refusal
	}
	if v.id == "" {
		v.id = r.newID(nil, access)
	}
	put := wire.Operation{Op: wire.OpPutDoc, ID: v.id, Doc: &wire.DocumentInput{Owner: v.owner}, IfRevision: noRevision}
	written, err := r.m.store.Write(ctx, []wire.Operation{put}, true)
	switch {
	case err == nil:
		return r.replayed(written), nil
	case errors.Is(err, ErrConflict) && !written.Replayed:
		return nil, refusal
	}
	return nil, err // after a replayed conflict, the call starts over and asks for the next attempt's result
}

// replayed returns the result of a call that an earlier request has committed.
func (r *rememberCall) replayed(written Written) *wire.RememberResult {
	fact := written.Stored[0]
	return &wire.RememberResult{
		ID: fact.ID, Owner: fact.Owner, Status: statusKnown, ExpiresAt: fact.ExpiresAt,
		Replaced: slices.DeleteFunc(slices.Clone(r.in.Replaces), func(id string) bool { return id == fact.ID }),
	}
}

// replayedDeletion returns the deletion that an earlier request has committed.
func replayedDeletion(written Written) (d deletion) {
	for _, doc := range written.Deleted {
		d.deleted = append(d.deleted, document{Document: doc})
	}
	for _, doc := range written.Stored {
		if linkIn(doc.Metadata) == "" { // the others were linked to another successor
			d.kept = append(d.kept, document{Document: doc})
		}
	}
	return d
}
