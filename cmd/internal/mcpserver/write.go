package mcpserver

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Models call tools in parallel, and several processes may serve one memory. So remember and forget use optimistic
// concurrency control: they read, write on the condition that nothing has changed, and otherwise start over.

const (
	// conflictTimeout is how long a call starts over while others keep changing its memories.
	conflictTimeout = 10 * time.Second
	// maxConflictPause bounds the exponential backoff between two attempts.
	maxConflictPause = 100 * time.Millisecond
)

var (
	// errConflict means that a write was refused because one of its documents has changed since it was read.
	errConflict = errors.New("others keep changing these memories; call the tool again")
	// errIDTaken is the conflict of a write that was to create a document.
	errIDTaken = fmt.Errorf("the id is taken: %w", errConflict)
)

// retryConflicts repeats an attempt as long as it returns errConflict.
func retryConflicts[Out any](ctx context.Context, attempt func() (Out, error)) (Out, error) {
	deadline := time.Now().Add(conflictTimeout)
	for pause := time.Millisecond; ; pause = min(2*pause, maxConflictPause) {
		out, err := attempt()
		if !errors.Is(err, errConflict) || time.Now().After(deadline) {
			return out, err
		}
		select {
		case <-time.After(rand.N(pause)): // the jitter keeps competing calls from colliding again
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
}

// conditional returns an operation on a document that fails if the document has changed.
func conditional(kind string, doc *wire.Document) wire.Operation {
	return wire.Operation{Op: kind, ID: doc.ID, Owner: doc.Owner, IfRevision: doc.Revision}
}

// written is what a write reports.
type written struct {
	// owner is that of the document, if the write was a single put. A token may have implied it.
	owner   *wire.Owner
	warning string
}

// write applies operations, and waits for the vectors of their texts, so that the next search finds them. It is atomic
// up to snippet.MaxBatch operations. Only a very long history needs more, which are applied in order.
func (m *memories) write(ctx context.Context, cl *client.Client, ops []wire.Operation) (written, error) {
	var result written
	for batch := range slices.Chunk(ops, snippet.MaxBatch) {
		var err error
		result, err = m.send(ctx, cl, batch)
		if remote.IsOlderNode(err) {
			result, err = m.send(ctx, cl, forOlderNode(batch))
		}
		if err != nil {
			return result, explainWriteError(err)
		}
	}
	return result, nil
}

// send makes one request. A single put has its own route, which takes larger documents than a batch.
func (m *memories) send(ctx context.Context, cl *client.Client, ops []wire.Operation) (written, error) {
	first := ops[0]
	if len(ops) > 1 || first.Op != wire.OpPutDoc {
		_, meta, err := cl.Batch(ctx, m.collection, ops, client.WaitEmbedded())
		return written{warning: meta.Warning}, err
	}
	condition := client.IfMatch(first.IfRevision)
	if first.IfAbsent {
		condition = client.IfAbsent()
	}
	doc, meta, err := cl.PutDocument(ctx, m.collection, first.ID, *first.Doc, condition, client.WaitEmbedded())
	if err != nil {
		return written{}, err
	}
	return written{owner: doc.Owner, warning: meta.Warning}, nil
}

// forOlderNode returns the operations without the fields that an earlier release doesn't know.
func forOlderNode(ops []wire.Operation) []wire.Operation {
	ops = slices.Clone(ops)
	for i := range ops {
		ops[i].Owner = nil // its ids are global, and the revision shows that the document is the one that was read
		if ops[i].Doc == nil {
			continue
		}
		doc := *ops[i].Doc
		if doc.Split {
			doc.Content = importer.CutText(doc.Content[0], importer.SplitOptions{})
		}
		doc.Split = false
		doc.Verbatim = false
		doc.RenewedAt = nil
		ops[i].Doc = &doc
	}
	return ops
}

// explainWriteError returns errConflict if a condition has failed. To other errors, it adds what a model can do.
func explainWriteError(err error) error {
	if client.OutcomeUnknown(err) {
		return fmt.Errorf("%w; it is safe to repeat this call", err)
	}
	switch client.CodeOf(err) {
	case wire.CodeRevisionMismatch, wire.CodeNotFound:
		return errConflict
	case wire.CodeAlreadyExists, wire.CodeOwnerConflict:
		return errIDTaken
	case wire.CodeDocumentTooLarge, wire.CodeBodyTooLarge: // the node's advice names routes that a model can't use
		return errors.New("this is too much for one write; send a shorter text or fewer ids at a time")
	case wire.CodeQuotaExceeded:
		return fmt.Errorf("%w; former versions count too: search with history to find some to forget", err)
	}
	return err
}
