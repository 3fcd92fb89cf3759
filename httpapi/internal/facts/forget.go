package facts

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Forget deletes current facts with their former versions, and former versions alone.
func Forget(ctx context.Context, s Store, in wire.ForgetInput) (*wire.ForgetResult, error) {
	ids, err := distinctIDs("ids", in.IDs, snippet.MaxPage)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, refuse(wire.CodeInvalidField, "ids", "an id is missing")
	}
	return retryConflicts(ctx, func() (*wire.ForgetResult, error) { return newMemory(s).forget(ctx, in.Owner, ids) })
}

// forget is one attempt of Forget. It returns errConflict if a memory changes meanwhile.
func (m *memory) forget(ctx context.Context, owner *wire.Owner, ids []string) (*wire.ForgetResult, error) {
	named, skipped, err := m.changeable(ctx, owner, ids)
	if err != nil {
		return nil, err
	}
	out := &wire.ForgetResult{Forgotten: []string{}}
	if len(named) > 0 {
		if err := m.delete(ctx, named, out); err != nil {
			return nil, err
		}
	}
	var remarks notes
	for _, id := range ids {
		switch {
		case withID(named, id) != nil:
			out.Forgotten = append(out.Forgotten, id)
		case withID(skipped, id) == nil:
			out.NotFound = append(out.NotFound, id)
		}
	}
	for _, doc := range named {
		if hasPassages(&doc) {
			remarks.add("all %d passages of %q were deleted", doc.SnippetCount, doc.ID)
		}
	}
	if len(out.Kept) > 0 {
		remarks.add("the replaced documents %q have a text that remember didn't write, so they were kept, "+
			"and are current again; to delete one, pass its id", out.Kept)
	}
	if len(out.NotFound) > 0 {
		remarks.add("no memory has the ids in not_found; search for the right ones")
	}
	if len(skipped) > 0 {
		remarks.add("memories that have an owner were kept, such as %q; "+
			"to forget one, pass the owner of its search result", skipped[0].ID)
	}
	out.Notes = remarks
	return out, nil
}

// delete deletes the named documents, and the history of those that are current. It reports on that history in out.
func (m *memory) delete(ctx context.Context, named []document, out *wire.ForgetResult) error {
	current := slices.DeleteFunc(slices.Clone(named), func(d document) bool { return d.former })
	history, foreign, err := m.formerVersions(ctx, current)
	if err != nil {
		return err
	}
	var ops []wire.Operation
	for _, doc := range foreign {
		if findDocument(named, doc.ID, doc.Owner) != nil {
			history = append(history, doc)
			continue
		}
		out.Kept = append(out.Kept, doc.ID)
		ops = append(ops, unlink(&doc, nil))
	}
	alone := slices.DeleteFunc(slices.Clone(named), func(d document) bool {
		return !d.former || findDocument(history, d.ID, d.Owner) != nil
	})
	bypasses, err := m.bypass(ctx, alone)
	if err != nil {
		return err
	}
	ops = append(ops, bypasses...)
	// The oldest versions go first. If the write takes several batches and one fails, the rest can still be found.
	doomed := slices.Concat(alone, current, history)
	for _, doc := range slices.Backward(doomed) {
		ops = append(ops, conditional(wire.OpDeleteDoc, &doc))
	}
	out.FormerVersions = len(doomed) - len(named)
	overflow := max(len(ops)-snippet.MaxBatch, 0)
	if err := m.writeOverflow(ctx, ops[:overflow]); err != nil {
		return err
	}
	_, err = m.store.Write(ctx, ops[overflow:], true)
	return err
}

// bypass returns the operations that link the predecessors of some former versions to the next version that stays.
// Without them, forgetting the current version later would miss the history behind the gap.
func (m *memory) bypass(ctx context.Context, doomed []document) ([]wire.Operation, error) {
	older, err := m.predecessors(ctx, doomed)
	if err != nil {
		return nil, err
	}
	var ops []wire.Operation
	for _, doc := range older {
		if !doc.former || findDocument(doomed, doc.ID, doc.Owner) != nil {
			continue
		}
		successor := doc.link
		for range doomed { // the bound ends a cycle
			next := findDocument(doomed, successor, doc.Owner)
			if next == nil {
				break
			}
			successor = next.link
		}
		ops = append(ops, linkTo(successor, &doc))
	}
	return ops, nil
}
