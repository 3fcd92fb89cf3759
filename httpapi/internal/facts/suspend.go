package facts

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A permanent fact that a temporary one replaces is "suspended". It is a former version, but it and its own history
// keep their lifetimes. Like a note (see former.go), it is current again when its successor is gone.
//
// A suspended fact links directly to the current version. Every call that replaces that version, or changes its
// lifetime, therefore finds the fact with one query, and decides its fate.

// maxIndirectNotes is how many of an owner's replaced notes addReturning checks for an indirect link to a fact.
const maxIndirectNotes = 100

// onlySuspended is the filter for the documents that may be suspended facts.
var onlySuspended = encode(fields{replacedTextField + "." + suspendedByField: fields{"$exists": true}})

// waitsForSuccessor is the filter for the documents that may be suspended facts or replaced notes.
var waitsForSuccessor = encode(fields{"$or": []json.RawMessage{onlySuspended, replacedNotes}})

// isSuspended reports whether an inspected document is a suspended fact.
func (d *document) isSuspended() bool { return d.isOwnVersion() && d.needsSuccessor }

// suspend returns the operation that makes an inspected fact a former version until this successor is gone.
func suspend(successor string, doc *document) wire.Operation {
	return patch(doc, fields{replacedByField: successor, replacedTextField: suspendedText(successor, doc)})
}

// suspendedText returns the replacedTextField of a suspended fact.
func suspendedText(successor string, doc *document) fields {
	return fields{"sha256": doc.hash, "by": successor, suspendedByField: successor}
}

// suspends reports whether v suspends old if it replaces it.
func (v *version) suspends(old *document) bool {
	return v.expires != nil && old.remembered && old.ExpiresAt == nil
}

// suspendsStored reports whether v, if it overwrites another text, suspends a copy of that text. It does if
// that text is permanent, and is current or would have returned.
func (r *rememberCall) suspendsStored(v *version) bool {
	old := v.stored
	if v.expires == nil || old == nil || old.ExpiresAt != nil {
		return false
	}
	successor := r.m.loaded[keyOf(old.link, old.Owner)] // describe has followed the link
	waitsForExpiry := old.needsSuccessor && successor != nil && successor.ExpiresAt != nil
	return !old.former || old.isSuspended() || waitsForExpiry
}

// replacedForGood returns the permanent facts that v, or a memory whose history v takes over, has replaced before it
// became temporary, by this call or by a patch. They must be suspended now, as if it had been temporary from the start.
func (r *rememberCall) replacedForGood(ctx context.Context, v *version, linked []document) (facts []document, _ error) {
	for _, root := range v.roots(linked) {
		isTemporary := root.ExpiresAt != nil || root.ID == v.id && r.keepsText(v)
		if v.expires == nil || root.former || !isTemporary {
			continue
		}
		older, err := r.m.predecessors(ctx, []document{root}, nil)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(older, func(a, b document) int { return b.UpdatedAt.Compare(a.UpdatedAt.Time) })
		hasCopy := false
		for _, doc := range older {
			// All earlier texts of an id link to that id (see copyToHistory), but only the last of them is to return.
			isCopy := doc.CreatedAt.Equal(root.CreatedAt.Time)
			if doc.former && !doc.isSuspended() && doc.ID != v.id && v.suspends(&doc) && (!isCopy || !hasCopy) {
				facts = append(facts, doc)
			}
			hasCopy = hasCopy || isCopy
		}
	}
	return facts, nil
}

// waitingFor returns the suspended facts that wait for a memory whose history v takes over, except v itself.
func (r *rememberCall) waitingFor(ctx context.Context, v *version, linked []document) ([]document, error) {
	isPermanent := func(d document) bool { return d.ExpiresAt == nil }
	temporary := slices.DeleteFunc(slices.Clone(v.roots(linked)), isPermanent)
	found, err := r.m.predecessors(ctx, temporary, onlySuspended)
	return slices.DeleteFunc(found, func(d document) bool { return !d.isSuspended() || d.ID == v.id }), err
}

// resettle returns the operations that pass the waiting facts on to v, and adds to out those that will return after v.
func (r *rememberCall) resettle(v *version, waiting []document, out *wire.RememberResult) (ops []wire.Operation) {
	var released, cancelled []string
	for _, doc := range waiting {
		switch {
		case v.returnsEarly && doc.link == v.stored.link: // what they both have waited for is over
			ops = append(ops, unlink(&doc, nil))
			released = append(released, doc.ID)
		case v.expires == nil:
			ops = append(ops, linkTo(v.id, &doc))
			cancelled = append(cancelled, doc.ID)
		default:
			if doc.link != v.id {
				ops = append(ops, suspend(v.id, &doc))
			}
			out.Returning = append(out.Returning, doc.ID)
		}
	}
	if len(released) > 0 {
		r.notes.add("the memories %q were to return at the same time, so they are current again too", released)
	}
	if len(cancelled) > 0 {
		r.notes.add("this memory is permanent, so the memories %q will no longer return; "+
			"if one is still true, read it, and remember its text again", cancelled)
	}
	return ops
}

// historyToMove returns the former versions that link to old, whose text is about to be suspended under another id.
// They must link to that copy, or they would expire with the temporary text.
func (r *rememberCall) historyToMove(ctx context.Context, old *document) ([]document, error) {
	moved, err := r.m.predecessors(ctx, []document{*old}, nil)
	moved = slices.DeleteFunc(moved, func(d document) bool { return !d.former })
	// A version that an early batch has moved would lose its successor if the commit were refused.
	const ownOperations = 3 // the put of the new text, and the put and the patch of the copy
	if ownOperations+len(r.in.Replaces)+len(moved) > snippet.MaxBatch {
		return nil, refuse(wire.CodeInvalidField, "id",
			"nothing was stored, because the %d former versions of %q are too many to move to another id; "+
				"call again without id, and with that id in replaces", len(moved), old.ID)
	}
	return moved, err
}

// addReturning sets WillReturn in the temporary facts. shorten is applied to each text. It is a call's last step,
// and may follow links even if the earlier steps have used theirs up.
func (m *memory) addReturning(ctx context.Context, facts []wire.Fact, shorten func(string) string) error {
	m.reach = searchReach
	m.followed = 0
	m.wasted = 0
	temporary := map[snippet.Key]*wire.Fact{}
	var keys []snippet.Key
	for i, f := range facts {
		key := keyOf(f.ID, f.Owner)
		if f.ExpiresAt != nil && f.ReplacedBy == "" && f.Verbatim && temporary[key] == nil {
			temporary[key] = &facts[i]
			keys = append(keys, key)
		}
	}
	for _, group := range byOwner(keys) {
		waiting, err := m.mayWaitFor(ctx, group)
		if err != nil {
			return err
		}
		for _, doc := range waiting {
			current, err := m.current(ctx, &doc)
			if err != nil {
				return err
			}
			if current == nil || !doc.former || !doc.needsSuccessor {
				continue
			}
			fact := temporary[current.key()]
			successor := m.loaded[keyOf(doc.link, doc.Owner)]
			if fact == nil || !outlives(doc.ExpiresAt, successor.ExpiresAt) {
				continue
			}
			texts, err := m.texts(ctx, &doc, 1)
			if err != nil {
				return err
			}
			fact.WillReturn = append(fact.WillReturn, wire.Returning{ID: doc.ID, Text: shorten(strings.Join(texts, ""))})
		}
	}
	return nil
}

// mayWaitFor returns the documents that may be current again when one of an owner's facts expires. These are the
// suspended facts and the notes that link to such a fact, and the first of the owner's other replaced notes, because a
// note stays linked to an earlier version that expires at the same time.
func (m *memory) mayWaitFor(ctx context.Context, facts Query) ([]document, error) {
	direct, err := m.list(ctx, Query{Owner: facts.Owner, Filter: allOf(linksTo(facts.IDs), waitsForSuccessor)})
	if err != nil {
		return nil, err
	}
	otherNotes := allOf(replacedNotes, encode(fields{"$not": json.RawMessage(linksTo(facts.IDs))}))
	notes, _, err := m.page(ctx, Query{Owner: facts.Owner, Filter: otherNotes, Newest: true, Limit: maxIndirectNotes})
	return ownedBy(facts.Owner, append(direct, notes...)), err
}

// suspendedBy returns the id in a document's suspendedByField, or "".
func suspendedBy(metadata fields) string {
	replaced, _ := metadata[replacedTextField].(map[string]any)
	id, _ := replaced[suspendedByField].(string)
	return id
}
