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

// batchOperations returns the number of operations beyond which a call is divided.
func batchOperations() int { return int(failpoint.Value(failpoint.FactOperations, snippet.MaxBatch)) }

// plan has the operations of one attempt.
type plan struct {
	// main are the operations on the documents that the call names, and those that must not precede them. They are all
	// in the commit, as far as any batch can hold them. The first one routes the commit (see replay.go).
	main []wire.Operation
	// history are the operations that may go into early batches, in the order in which they may be applied.
	history []wire.Operation
}

// divide returns the operations of the early batches, and those of the commit.
func (p plan) divide() (early, commit []wire.Operation) {
	inCommit := min(len(p.main), snippet.MaxBatch)
	others := slices.Concat(p.history, p.main[inCommit:])
	room := max(batchOperations()-inCommit, 0)
	cut := max(len(others)-room, 0)
	return others[:cut], slices.Concat(p.main[:inCommit], others[cut:])
}

// apply writes a plan, and returns the result of its commit, or that of an earlier request with the same key.
func (m *memory) apply(ctx context.Context, p plan) (Written, error) {
	early, commit := p.divide()
	if len(commit) == 0 {
		return Written{}, nil
	}
	if len(early) == 0 {
		return m.store.Write(ctx, Batch{Operations: commit, Role: Commit, Charge: len(commit)})
	}
	// The probe pays for the whole call, so that no rate limit stops it halfway.
	written, err := m.probe(ctx, commit[0], len(early)+len(commit))
	if err != nil || written.Replayed {
		return written, err
	}
	for ops := range slices.Chunk(early, batchOperations()) {
		if _, err := m.store.Write(ctx, Batch{Operations: ops, Role: Early}); err != nil {
			return Written{}, err
		}
	}
	return m.store.Write(ctx, Batch{Operations: commit, Role: Commit})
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
