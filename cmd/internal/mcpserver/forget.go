package mcpserver

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

type forgetInput struct {
	IDs   []string `json:"ids" jsonschema:"the ids of search results"`
	Owner string   `json:"owner,omitempty" jsonschema:"the owner of these search results, if they have one"`
}

type forgetOutput struct {
	Forgotten []string `json:"forgotten"`
	// FormerVersions is how many further memories were deleted, as the history of the forgotten ones.
	FormerVersions int      `json:"former_versions,omitempty"`
	NotFound       []string `json:"not_found,omitempty"`
	notes
}

func (m *memories) forget(ctx context.Context, c caller, in forgetInput) (*forgetOutput, error) {
	owner, err := m.ownerOr(in.Owner)
	if err != nil {
		return nil, err
	}
	ids := idList(in.IDs)
	return retryConflicts(ctx, func() (*forgetOutput, error) { return m.tryForget(ctx, c.client, owner, ids) })
}

// tryForget is one attempt of forget. It returns errConflict if a memory changes meanwhile.
func (m *memories) tryForget(
	ctx context.Context, cl *client.Client, owner *wire.Owner, ids []string,
) (*forgetOutput, error) {
	named, skipped, err := m.changeable(ctx, cl, owner, ids)
	if err != nil {
		return nil, err
	}
	var current, former []wire.Document
	for _, doc := range named {
		if isCurrent(&doc) {
			current = append(current, doc)
		} else {
			former = append(former, doc)
		}
	}
	history, err := m.formerVersions(ctx, cl, current)
	if err != nil {
		return nil, err
	}
	inHistory := func(d wire.Document) bool { return findDocument(history, d.ID, d.Owner) != nil }
	former = slices.DeleteFunc(former, inHistory)
	ops, err := m.bypass(ctx, cl, former)
	if err != nil {
		return nil, err
	}
	// A chat that was replaced while it had one turn may have grown since. Only a call that names it deletes it.
	stays := func(d wire.Document) bool { return isRecord(&d) && findDocument(named, d.ID, d.Owner) == nil }
	var kept []string
	for _, doc := range history {
		if stays(doc) {
			kept = append(kept, doc.ID)
			ops = append(ops, unlink(&doc))
		}
	}
	history = slices.DeleteFunc(history, stays)
	// The oldest versions go first. If the write takes several batches and one fails, the rest can still be found.
	doomed := slices.Concat(former, current, history)
	for _, doc := range slices.Backward(doomed) {
		ops = append(ops, conditional(wire.OpDeleteDoc, &doc))
	}
	if _, err := m.write(ctx, cl, ops); err != nil {
		return nil, err
	}

	out := &forgetOutput{Forgotten: []string{}, FormerVersions: len(doomed) - len(named)}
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
			out.note(fmt.Sprintf("all %d passages of %q were deleted", doc.SnippetCount, doc.ID))
		}
	}
	if len(kept) > 0 {
		out.note(fmt.Sprintf("the former versions %q are chats or other documents of several passages that remember "+
			"didn't write, so they were kept, and are current again; to delete one, pass its id", kept))
	}
	if len(out.NotFound) > 0 {
		out.note("no memory has the ids in not_found; search for the right ones")
	}
	if len(skipped) > 0 {
		out.note(fmt.Sprintf("memories that have an owner were kept, such as %q; "+
			"to forget one, pass the owner of its search result", skipped[0].ID))
	}
	return out, nil
}

// bypass returns the operations that link the predecessors of some former versions to the next version that stays.
// Without them, forgetting the current version later would miss the history behind the gap.
func (m *memories) bypass(ctx context.Context, cl *client.Client, doomed []wire.Document) ([]wire.Operation, error) {
	older, err := m.predecessors(ctx, cl, doomed)
	if err != nil {
		return nil, err
	}
	var ops []wire.Operation
	for _, doc := range older {
		if findDocument(doomed, doc.ID, doc.Owner) != nil {
			continue
		}
		successor := successorID(&doc)
		for range doomed { // the bound ends a cycle
			next := findDocument(doomed, successor, doc.Owner)
			if next == nil {
				break
			}
			successor = successorID(next)
		}
		ops = append(ops, linkTo(successor, &doc))
	}
	return ops, nil
}

// idList returns a model's ids without repetitions. It accepts "a, b" for two ids, if they are of the kind that
// remember returns. Other ids may have commas.
func idList(given []string) (ids []string) {
	parts := splitCommas(given)
	if len(parts) > 0 && !slices.ContainsFunc(parts, func(id string) bool { return uuid.Validate(id) != nil }) {
		given = parts
	}
	seen := map[string]bool{}
	for _, id := range given {
		if !seen[id] {
			seen[id] = true
			ids = append(ids, id)
		}
	}
	return ids
}
