package write

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// checkEarly checks the condition of a write against the current state. The
// state may have changed by the time the write is applied.
func (w *Writer) checkEarly(ctx context.Context, p *Proposal) (*command.Result, error) {
	m := p.command.GetMutation()
	id := documentOf(m)
	if m.GetCondition() == nil || id == "" {
		return nil, nil
	}
	view, err := w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	revision := uint64(0)
	coll, err := view.Collection(p.collection)
	if err != nil {
		return nil, err
	}
	if coll != nil {
		d, err := view.Document(coll.ID, id)
		if err != nil {
			return nil, err
		}
		if d != nil {
			revision = d.Revision
		}
	}
	index, term := view.AppliedPosition()
	refused := &command.Result{Index: index, Term: term, CurrentRevision: revision}
	switch want := m.GetCondition(); {
	case want.GetIfAbsent() && revision != 0:
		refused.Outcome = command.Outcome_ALREADY_EXISTS
	case want.GetIfRevision() != 0 && want.GetIfRevision() != revision:
		refused.Outcome = command.Outcome_REVISION_MISMATCH
	default:
		return nil, nil
	}
	return refused, nil
}

// documentOf returns the id of the document that a mutation's condition is about.
func documentOf(m *command.Mutation) string {
	switch op := m.GetOp().(type) {
	case *command.Mutation_PutDocument:
		return op.PutDocument.GetId()
	case *command.Mutation_PatchDocument:
		return op.PatchDocument.GetId()
	case *command.Mutation_DeleteDocument:
		return op.DeleteDocument.GetId()
	case *command.Mutation_PutSnippet:
		return op.PutSnippet.GetId()
	case *command.Mutation_PatchSnippet:
		return op.PatchSnippet.GetId()
	case *command.Mutation_DeleteSnippet:
		return op.DeleteSnippet.GetId()
	case *command.Mutation_PutEmbeddings:
		return op.PutEmbeddings.GetId()
	}
	return ""
}
