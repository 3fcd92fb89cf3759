package facts

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// With KeepPermanent, a permanent fact that a temporary one replaces is "suspended". It is a former version, but it and
// its own history keep their lifetimes. Like a note (see mark.go), it is current again when its successor is gone.
// Unlike a note, it is forgotten with its successor, because "forget where I am" must not reveal where I was.
//
// A suspended fact links directly to the current version. Every call that replaces that version, or changes its
// lifetime, therefore finds the fact with one query, and decides its fate, whether the call has KeepPermanent or not.

// onlySuspended is the filter for the documents that may be suspended facts.
var onlySuspended = encode(fields{replacedTextField + "." + suspendedByField: fields{"$exists": true}})

// isSuspended reports whether an inspected document is a suspended fact.
func (d *document) isSuspended() bool { return d.isOwnVersion() && d.needsSuccessor }

// suspend returns the operation that makes an inspected fact a former version until this successor is gone.
func suspend(successor string, doc *document) wire.Operation {
	return patch(doc, fields{replacedByField: successor, replacedTextField: markSuspended(successor, doc)})
}

// markSuspended returns the replacedTextField of a suspended fact.
func markSuspended(successor string, doc *document) fields {
	return fields{"sha256": doc.hash, "by": successor, suspendedByField: successor}
}

// protects reports whether the call keeps old from expiring with v.
func (r *rememberCall) protects(v *version, old *document) bool {
	return r.in.KeepPermanent && v.expires != nil && old.remembered && old.ExpiresAt == nil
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

// moveNotes returns the operations that link the notes in old's history to the suspended copy of old. Otherwise they
// would be current again, beside that copy, when old's id and its other former versions expire.
func (r *rememberCall) moveNotes(ctx context.Context, old *document, copyID string) ([]wire.Operation, error) {
	history, err := r.m.formerVersions(ctx, []document{*old}, func(*document) bool { return true })
	var ops []wire.Operation
	for _, doc := range history {
		if doc.former && !doc.remembered {
			ops = append(ops, linkTo(copyID, &doc))
		}
	}
	return ops, err
}

// suspendedBy returns the id in a document's suspendedByField, or "".
func suspendedBy(metadata fields) string {
	mark, _ := metadata[replacedTextField].(map[string]any)
	id, _ := mark[suspendedByField].(string)
	return id
}
