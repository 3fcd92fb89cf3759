package facts

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// When a client retries a request that was already applied, the retry sees the request's own effects: the id is taken,
// or the fact is gone. The correct response is the result stored under the idempotency key, and only a write can fetch
// that result. Each shard stores its own keys, and a write goes to the shard of its first operation. So the writes of
// all attempts must begin with the same document.

// noRevision is a revision that no document has.
const noRevision = math.MaxInt64

// replayOr returns the result of an earlier request with the same idempotency key. If there was no such request, it
// returns refusal. To fetch the result without changing anything, it sends a put whose condition always fails.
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
	put := failing(wire.Operation{Op: wire.OpPutDoc, ID: v.id, Doc: &wire.DocumentInput{Owner: v.owner}})
	written, err := r.m.store.Write(ctx, Batch{Operations: []wire.Operation{put}, Role: Probe, Charge: 1})
	switch {
	case err == nil:
		r.commit = written
		return r.replayed(written), nil
	case errors.Is(err, ErrConflict) && !written.Replayed:
		return nil, refusal
	}
	return nil, err // after a replayed conflict, the call starts over and asks for the next attempt's result
}

// replayed returns the result of a call that an earlier request has committed.
func (r *rememberCall) replayed(written Written) *wire.RememberResult {
	fact := written.Stored[0]
	out := &wire.RememberResult{
		ID: fact.ID, Owner: fact.Owner, Status: statusKnown, ExpiresAt: fact.ExpiresAt,
		Replaced: slices.DeleteFunc(slices.Clone(r.in.Replaces), func(id string) bool { return id == fact.ID }),
	}
	for _, doc := range written.Stored[1:] {
		isListed := slices.Contains(out.Returning, doc.ID) // the copy of an overwritten fact has two operations
		if !isListed && doc.ID != "" && suspendedBy(decodeFields(doc.Metadata)) == fact.ID {
			out.Returning = append(out.Returning, doc.ID)
		}
	}
	return out
}

// withWaiting adds to a replayed result the suspended facts that already wait for its fact. A stored result lacks them
// if the call has only extended that fact. The retry has found them, and its plan has no operations for them.
func withWaiting(replayed, retry *wire.RememberResult, p plan) *wire.RememberResult {
	for _, id := range retry.Returning {
		isPlanned := slices.ContainsFunc(p.main, func(op wire.Operation) bool { return op.ID == id })
		if retry.ID == replayed.ID && !isPlanned && !slices.Contains(replayed.Returning, id) {
			replayed.Returning = append(replayed.Returning, id)
		}
	}
	return replayed
}

// replayedDeletion returns the deletion that an earlier request has committed, without its early batches.
func (m *memory) replayedDeletion(ctx context.Context, written Written) (d deletion, _ error) {
	for _, doc := range written.Deleted {
		d.deleted = append(d.deleted, document{Document: doc})
	}
	// A patched document was unlinked, or only relinked by bypass. Its metadata tells which, but a stored result loses
	// that if it is large, and in a purge. The document itself then tells, unless it has changed since.
	lacksMetadata := func(doc wire.Document) bool { return len(rawFields(doc.Metadata)) == 0 }
	var unclear []snippet.Key
	for _, doc := range written.Stored {
		if lacksMetadata(doc) && doc.ID != "" { // a purge also removes the ids of deleted documents
			unclear = append(unclear, keyOf(doc.ID, doc.Owner))
		}
	}
	if err := m.load(ctx, unclear...); err != nil {
		return d, err
	}
	for _, doc := range slices.Backward(written.Stored) { // the first response has the newest versions first
		if lacksMetadata(doc) {
			stored := m.loaded[keyOf(doc.ID, doc.Owner)]
			if stored == nil || stored.Revision != doc.Revision {
				continue
			}
			doc = stored.Document
		}
		if linkIn(doc.Metadata) == "" {
			d.kept = append(d.kept, document{Document: doc})
		}
	}
	return d, nil
}
