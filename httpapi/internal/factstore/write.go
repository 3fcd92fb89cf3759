package factstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func (s *Store) Write(ctx context.Context, b facts.Batch) (facts.Written, error) {
	s.closeView()
	if s.request.Rows != nil {
		s.request.Rows.Release() // the holder of a lock that this write needs may be waiting for this memory
	}
	if b.Role == facts.Commit {
		defer s.Close() // the attempt is over
	}
	o := s.request.Write
	o.Idempotency = nil
	o.Links = command.Links_PLANNED
	if b.Role == facts.Settlement {
		o.Links = command.Links_SETTLE
	} else if first := s.idempotency; first != nil {
		// A refusal is stored under its idempotency key too, so each probe and commit needs its own key. A retry of the
		// request goes through the same keys. It gets the stored refusals and then the result of the applied commit,
		// whatever operations it sends.
		o.Idempotency = &command.Idempotency{Key: first.Key, RequestHash: first.RequestHash, RequestId: first.RequestId}
		if s.keys > 0 {
			o.Idempotency.Key += fmt.Sprint(" ", s.keys)
		}
		s.keys++
	}
	if s.prepaid {
		b.Charge = 0
	}
	o.PlansAnew = true
	o.Charge = &b.Charge
	wasReplayed := o.Replayed
	o.Replayed = false
	result, err := s.propose(ctx, b.Operations)
	if b.Role == facts.Settlement { // the response is that of the commit
		defer func() { o.Replayed = wasReplayed }()
	}
	s.prepaid = o.Replayed
	if err != nil {
		if contract.Outcome(err) == contract.OutcomeNotApplied {
			// This command changed nothing. If no earlier command did, a failed read in the next attempt is still
			// reported as not_applied.
			o.Begun = s.applied
		}
		return facts.Written{Replayed: o.Replayed}, facts.WriteError(apierr.Translate(err).Code, err)
	}
	s.applied = true
	written := facts.Written{Replayed: result.GetReplayed()}
	for _, item := range append(slices.Clip(result.GetItems()), result) { // a batch or a single put
		switch doc := item.GetDocument(); {
		case doc == nil:
		case item.GetOutcome() == command.Outcome_DELETED:
			written.Deleted = append(written.Deleted, resultDocument(doc))
		default:
			written.Stored = append(written.Stored, resultDocument(doc))
		}
	}
	return written, nil
}

// propose sends the operations as one command. A single put isn't wrapped in a batch, because a put may be larger than
// a batch.
func (s *Store) propose(ctx context.Context, ops []wire.Operation) (*command.Result, error) {
	o := s.request.Write
	o.Build = o.NewBuilder(ctx)
	if put := ops[0]; len(ops) == 1 && put.Op == wire.OpPutDoc {
		m, err := o.Build.PutDocument(put.ID, put.Doc)
		if err != nil {
			return nil, err
		}
		o.Condition = &command.Condition{IfAbsent: put.IfAbsent, IfRevision: put.IfRevision}
		return o.Propose(ctx, m, snippet.Owner{})
	}
	bodies := make([]write.OperationBody, len(ops))
	for i, op := range ops {
		bodies[i].Operation = op
	}
	return o.Batch(ctx, bodies)
}

// resultDocument converts the document of a write's result, as far as package facts reads it.
func resultDocument(d *command.ResultDocument) wire.Document {
	return wire.Document{
		ID:           d.Key().ID(),
		Owner:        jsonbody.Owner(write.OwnerOf(d.GetOwner())),
		Metadata:     jsonbody.Metadata(d.GetMetadata()),
		Revision:     d.GetRevision(),
		SnippetCount: int(d.GetSnippetCount()),
		ExpiresAt:    jsonbody.OptionalTime(d.GetExpiresMs()),
	}
}

// Failure converts an error of package facts to an API error.
func (s *Store) Failure(err error) error {
	if refused, ok := errors.AsType[*facts.Error](err); ok {
		err = &apierr.Error{Code: refused.Code, Field: refused.Field, Detail: refused.Detail}
	}
	if s.applied { // a very long history takes several commands, and some have been applied (H1)
		return &contract.OutcomeUnknownError{Cause: err}
	}
	return err
}
