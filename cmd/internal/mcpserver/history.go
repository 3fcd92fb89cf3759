package mcpserver

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A memory that another one has replaced stays as a former version: its metadata has the id of its successor. The
// versions of a memory form a tree, whose root is the current one. The tools keep two invariants:
//
//   - All versions have the same owner.
//   - No version outlives its successor. So history expires with its memory, and an expiry never cuts the tree in two.
//
// Other programs can write and delete the same documents, so a link may lead nowhere, or form a cycle.

// onlyCurrent is the filter that leaves out former versions.
const onlyCurrent = `{"` + replacedByField + `":{"$exists":false}}`

// successorID returns the id of the memory that has replaced this one, or "" if this one is current.
func successorID(doc *wire.Document) string {
	value := metadataOf(doc)[replacedByField]
	if isAbsent(value) {
		return ""
	}
	return string(unquoted(value))
}

// isCurrent reports whether nothing has replaced a memory.
func isCurrent(doc *wire.Document) bool { return successorID(doc) == "" }

// currentID follows the links from a memory, and returns the id of its current version, or "" if there is none.
func (m *memories) currentID(ctx context.Context, cl *client.Client, doc *wire.Document) (string, error) {
	visited := map[string]bool{}
	for doc != nil && !visited[doc.ID] {
		if isCurrent(doc) {
			return doc.ID, nil
		}
		visited[doc.ID] = true
		next := successorID(doc)
		if snippet.ValidateID("id", next) != nil { // the node would refuse to look it up
			break
		}
		docs, err := m.documents(ctx, cl, doc.Owner, []string{next})
		if err != nil {
			return "", err
		}
		doc = findDocument(docs, next, doc.Owner)
	}
	return "", nil
}

// predecessors returns the memories that these have replaced directly.
func (m *memories) predecessors(
	ctx context.Context, cl *client.Client, docs []wire.Document,
) ([]wire.Document, error) {
	var found []wire.Document
	for chunk := range slices.Chunk(docs, snippet.MaxPage) {
		var keys []string
		for _, doc := range chunk {
			keys = append(keys, remote.DocumentKey(doc.ID, doc.Owner))
		}
		for _, group := range remote.FiltersOf(keys) {
			match, err := json.Marshal(fields{replacedByField: fields{"$in": group.IDs}})
			if err != nil {
				return nil, err
			}
			q := client.ListQuery{Filter: client.Filter{Owner: group.Owner, Match: string(match)}}
			listed, err := m.list(ctx, cl, q)
			if err != nil {
				return nil, err
			}
			found = append(found, ownedBy(group.Owner, listed)...)
		}
	}
	return found, nil
}

// formerVersions returns the whole history of some memories, without themselves. The search is breadth-first, so each
// version comes after its successor.
func (m *memories) formerVersions(
	ctx context.Context, cl *client.Client, docs []wire.Document,
) ([]wire.Document, error) {
	visited := map[string]bool{}
	for _, doc := range docs {
		visited[remote.DocumentKey(doc.ID, doc.Owner)] = true
	}
	var history []wire.Document
	for len(docs) > 0 {
		older, err := m.predecessors(ctx, cl, docs)
		if err != nil {
			return nil, err
		}
		docs = nil
		for _, doc := range older {
			if key := remote.DocumentKey(doc.ID, doc.Owner); !visited[key] {
				visited[key] = true
				docs = append(docs, doc)
			}
		}
		history = append(history, docs...)
	}
	return history, nil
}

// linkTo returns the operation that makes a memory a former version of the one with this id.
func linkTo(successor string, doc *wire.Document) wire.Operation {
	op := conditional(wire.OpPatchDoc, doc)
	op.Patch = &wire.DocumentPatch{}
	op.Patch.Metadata, _ = json.Marshal(fields{replacedByField: successor}) // a string can always be encoded
	return op
}

// unlink returns the operation that makes a former version current again.
func unlink(doc *wire.Document) wire.Operation {
	op := conditional(wire.OpPatchDoc, doc)
	op.Patch = &wire.DocumentPatch{Metadata: json.RawMessage(`{"` + replacedByField + `":null}`)}
	return op
}

// outlives reports whether the first expiry is later than the second. nil means never.
func outlives(first, second *wire.Time) bool {
	if second == nil {
		return false
	}
	return first == nil || first.After(second.Time)
}

// later returns the later of two expiries.
func later(first, second *wire.Time) *wire.Time {
	if outlives(second, first) {
		return second
	}
	return first
}

// shownExpiry returns an expiry as results have it; "" for never.
func shownExpiry(expiry *wire.Time) string {
	if expiry == nil {
		return ""
	}
	return expiry.UTC().Format(time.RFC3339)
}

// inheritedFields returns the metadata that a memory takes over from those that it replaces: the fields that the call
// doesn't give. If the replaced memories conflict on a field, it is left out and named in disputed.
func inheritedFields(replaced []wire.Document, given fields) (inherited fields, disputed []string) {
	for i := range replaced {
		own := userFields(&replaced[i]).without(originFields...).without(given.names()...)
		var conflicts []string
		inherited, conflicts = inherited.merge(own)
		disputed = append(disputed, conflicts...)
	}
	slices.Sort(disputed)
	return inherited.without(disputed...), slices.Compact(disputed)
}

// link returns the operations that make the replaced memories former versions of v, and adds their ids to out.
func (r *rememberCall) link(
	ctx context.Context, v *version, replaced []wire.Document, out *rememberOutput,
) ([]wire.Operation, error) {
	var linked []wire.Document
	for _, old := range replaced {
		if old.ID == v.id {
			out.note("a memory can't replace itself, so it stays current")
			continue
		}
		current, err := r.m.currentID(ctx, r.cl, &old)
		if err != nil {
			return nil, err
		}
		switch {
		case current == old.ID, current == "":
			if err := checkReplaceable(&old, &out.notes); err != nil {
				return nil, err
			}
			linked = append(linked, old)
		case current == v.id: // the call is a repetition
		case slices.Contains(r.in.Replaces, current): // it joins the history together with its current version
		default:
			return nil, fmt.Errorf("nothing was stored, because %q has already been replaced by %q. "+
				"Read that memory; if it is outdated too, pass its id in replaces", old.ID, current)
		}
		out.Replaced = append(out.Replaced, old.ID)
	}
	var ops []wire.Operation
	shortened := false
	for i := range linked {
		op := linkTo(v.id, &linked[i])
		if outlives(linked[i].ExpiresAt, v.expires) {
			op.Patch.ExpiresAt = wire.ExpiresAt(v.expires.Time)
			shortened = true
		}
		ops = append(ops, op)
	}
	older, err := r.expireHistory(ctx, v, linked)
	if err != nil {
		return nil, err
	}
	if shortened || len(older) > 0 {
		out.note("its former versions will expire with it")
	}
	return append(ops, older...), nil
}

// expireHistory returns the operations that keep the former versions of v and of the linked memories from outliving v.
func (r *rememberCall) expireHistory(
	ctx context.Context, v *version, linked []wire.Document,
) ([]wire.Operation, error) {
	onlySaidAgain := v.saidAgain && isCurrent(v.stored) && len(r.in.Replaces) == 0 // that shortens no lifetime
	if v.expires == nil || onlySaidAgain {
		return nil, nil
	}
	roots := slices.Clone(linked)
	if v.stored != nil {
		roots = append(roots, *v.stored)
	}
	history, err := r.m.formerVersions(ctx, r.cl, roots)
	if err != nil {
		return nil, err
	}
	var ops []wire.Operation
	for i := range history {
		if outlives(history[i].ExpiresAt, v.expires) {
			op := conditional(wire.OpPatchDoc, &history[i])
			op.Patch = &wire.DocumentPatch{ExpiresAt: wire.ExpiresAt(v.expires.Time)}
			ops = append(ops, op)
		}
	}
	return ops, nil
}
