package facts

import (
	"context"
	"errors"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A call is usually one batch, its commit. If it changes more documents than a batch holds, it takes three stages:
//
//  1. A probe checks the idempotency key. It comes after the call's reads, so if no attempt has been committed by then,
//     the call has read nothing that was written after a response to the request.
//  2. Early batches change the history, oldest versions first, so that a retry can still reach the rest. They name the
//     revisions that were read. So a late batch changes nothing that has been written since.
//  3. The commit comes last, because its key marks the request as done.
//
// Shorter lifetimes are the exception. If the commit were refused, by a quota for example, former versions would expire
// for a fact that was never stored. So those that don't fit follow the commit, and a replay of the commit finishes
// them.

// batchOperations returns the number of operations beyond which a call is divided.
func batchOperations() int { return int(failpoint.Value(failpoint.FactOperations, snippet.MaxBatch)) }

// plan has the operations of one attempt.
type plan struct {
	// main are the operations on the documents that the call names, and those that must not precede them. They are all
	// in the commit, as far as any batch can hold them. The first one routes the commit (see replay.go).
	main []wire.Operation
	// history are the operations that may go into early batches, in the order in which they may be applied.
	history []wire.Operation
	// shortenings make former versions expire earlier. finishShortening makes up for those that the commit can't hold.
	shortenings []wire.Operation
}

// divide returns the operations of the early batches, and those of the commit.
func (p plan) divide() (early, commit []wire.Operation) {
	inCommit := min(len(p.main), snippet.MaxBatch)
	others := slices.Concat(p.history, p.main[inCommit:])
	room := max(batchOperations()-inCommit, 0)
	cut := max(len(others)-room, 0)
	room -= len(others) - cut
	return others[:cut], slices.Concat(p.main[:inCommit], others[cut:], p.shortenings[:min(room, len(p.shortenings))])
}

// apply writes a plan, and returns the result of its commit, or that of an earlier request with the same key.
func (m *memory) apply(ctx context.Context, p plan) (Written, error) {
	early, commit := p.divide()
	if len(commit) == 0 {
		return Written{}, nil
	}
	// The first command pays for the whole call, so that no rate limit stops it halfway.
	charge := len(p.main) + len(p.history) + len(p.shortenings)
	if len(early) == 0 {
		return m.store.Write(ctx, Batch{Operations: commit, Role: Commit, Charge: charge})
	}
	written, err := m.probe(ctx, commit[0], charge)
	if err != nil || written.Replayed {
		return written, err
	}
	if err := m.writeHistory(ctx, early); err != nil {
		return Written{}, err
	}
	return m.store.Write(ctx, Batch{Operations: commit, Role: Commit})
}

// writeHistory applies operations in as many batches as they need.
func (m *memory) writeHistory(ctx context.Context, ops []wire.Operation) error {
	for batch := range slices.Chunk(ops, batchOperations()) {
		if _, err := m.store.Write(ctx, Batch{Operations: batch, Role: History}); err != nil {
			return err
		}
	}
	return nil
}

// finishShortening gives the expiry of a committed fact to the former versions for which the commit had no room. It
// reads the history anew, because the commit may be an earlier request's. It leaves alone what was written after the
// commit, so a replay or a late attempt undoes nothing.
func finishShortening(ctx context.Context, s Store, commit Written) error {
	if len(commit.Stored) < batchOperations() {
		return nil
	}
	fact := document{Document: commit.Stored[0]}
	if fact.ExpiresAt == nil || fact.ID == "" { // a purge removes the id of a deleted fact
		return nil
	}
	isSpared := func(doc *document) bool {
		writtenSince := doc.UpdatedAt.After(fact.UpdatedAt.Time)
		return doc.isSuspended() || writtenSince && outlives(doc.ExpiresAt, fact.ExpiresAt)
	}
	_, err := retryConflicts(ctx, func() (struct{}, error) {
		m := newMemory(s)
		history, err := m.formerVersions(ctx, []document{fact}, func(doc *document) bool { return !isSpared(doc) })
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, m.writeHistory(ctx, shorten(history, fact.ExpiresAt, isSpared))
	})
	return err
}

// probe returns the result of an earlier request with the same idempotency key, if one was committed. It is also a dry
// run of the commit's first operation, so a fact that is too large or invalid is refused before its history changes.
func (m *memory) probe(ctx context.Context, first wire.Operation, charge int) (Written, error) {
	b := Batch{Operations: []wire.Operation{first, failing(first)}, Role: Probe, Charge: charge}
	for {
		written, err := m.store.Write(ctx, b)
		hasFailedAsMeant := errors.Is(err, ErrConflict) && !errors.Is(err, errIDTaken)
		if !hasFailedAsMeant {
			return written, err
		}
		if !written.Replayed {
			return Written{}, nil
		}
		// The refusal is that of an earlier request, whose next command may have been its commit.
	}
}

// failing returns an operation that goes to the same shard as op, and whose condition always fails.
func failing(op wire.Operation) wire.Operation {
	twin := wire.Operation{Op: wire.OpDeleteDoc, ID: op.ID, Owner: op.Owner, IfRevision: noRevision}
	if op.Op == wire.OpPutDoc {
		twin.Op = wire.OpPutDoc
		twin.Doc = &wire.DocumentInput{Owner: op.Doc.Owner}
	}
	return twin
}
