package facts

import (
	"context"
	"fmt"
	"slices"
	"uuid"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// inheritedFields returns the metadata that a memory takes over from those that it replaces: the fields that the call
// doesn't give. If the replaced memories conflict on a field, it is left out and named in disputed.
func inheritedFields(replaced []document, given fields) (inherited fields, disputed []string) {
	for i := range replaced {
		own := userFields(&replaced[i]).without(originFields...)
		hasFormat := own["format"] != nil || own[snippet.FileFormatField] != nil
		isFile := !replaced[i].remembered && own["path"] != nil && hasFormat
		if isFile {
			own = own.without(fileFields...)
		}
		var conflicts []string
		inherited, conflicts = inherited.merge(own.without(given.names()...))
		disputed = append(disputed, conflicts...)
	}
	slices.Sort(disputed)
	return inherited.without(disputed...), slices.Compact(disputed)
}

// link makes the replaced memories former versions of v in g, and adds their ids to out.
func (r *rememberCall) link(
	ctx context.Context, g *graph, v *version, replaced []document, out *wire.RememberResult,
) error {
	for _, old := range replaced {
		if old.ID == v.id {
			if r.keepsText(v) && !old.former { // a former version may name itself in replaces, to become current again
				r.notes.add("a memory can't replace itself, so it stays current")
			}
			continue
		}
		r.m.gaveUp = false
		current, err := r.m.currentID(ctx, &old)
		if err != nil {
			return err
		}
		if r.m.gaveUp { // there may be a current version, and replacing old again would make a second one
			current = old.link.To
		}
		switch {
		case current == old.ID, current == "":
			if err := checkReplaceable(&old, &r.notes); err != nil {
				return err
			}
			g.planLink(&old, v.id)
		case current == v.id, slices.Contains(r.in.Replaces, current):
			// v has already replaced old, or the call also replaces old's current version. So old needs no new link.
		case old.waits(): // replacing its successor instead would end a trip that may still be true
			return refuse(wire.CodeRevisionMismatch, "replaces",
				"nothing was stored, because %q has already been replaced by %q, and returns when that expires. "+
					"If it will never be true again, forget its id. Then call again without it in replaces",
				old.ID, current)
		default:
			return refuse(wire.CodeRevisionMismatch, "replaces",
				"nothing was stored, because %q has already been replaced by %q. "+
					"Read that memory; if it is outdated too, pass its id in replaces", old.ID, current)
		}
		out.Replaced = append(out.Replaced, old.ID)
	}
	switch old := v.stored; {
	case old == nil:
		return nil
	case r.keepsText(v):
		return r.endTrip(ctx, g, v)
	case slices.Contains(r.in.Replaces, v.id), outlives(old.ExpiresAt, v.expires) && (!old.former || old.waits()):
		return r.copyToHistory(ctx, g, v)
	}
	return nil
}

// endTrip handles a waiting fact that replaces its successor. Other facts that wait for the same successor become
// current too.
func (r *rememberCall) endTrip(ctx context.Context, g *graph, v *version) error {
	if !v.stored.waits() || !slices.Contains(r.in.Replaces, v.stored.link.To) {
		return nil
	}
	waiting, err := r.m.waitingFor(ctx, v.owner, v.stored.link.To)
	var released []string
	for _, doc := range waiting {
		if doc.ID != v.id && !slices.Contains(r.in.Replaces, doc.ID) {
			g.planLink(&doc, "")
			released = append(released, doc.ID)
		}
	}
	if len(released) > 0 {
		r.notes.add("the memories %q were to return at the same time, so they are current again too", released)
	}
	return err
}

// copyToHistory keeps the text that v overwrites as a former version, under a new id. The predecessors of that text are
// relinked to the copy, so that the earlier texts of an id form a chain, of which only the last can return.
func (r *rememberCall) copyToHistory(ctx context.Context, g *graph, v *version) error {
	old := v.stored
	texts, err := r.m.texts(ctx, old, old.SnippetCount)
	if err != nil {
		return err
	}
	id := uuid.New().String()
	metadata := userFields(old).without(originFields...)
	if old.remembered { // the copy of a note stays a note
		metadata[hashField] = old.hash
	}
	r.notes.add("its previous text is kept as the former version %q", id)
	copied := g.planPut(wire.Operation{Op: wire.OpPutDoc, ID: id, Doc: &wire.DocumentInput{
		Owner: old.Owner, Title: old.Title, Content: texts, Metadata: encode(metadata),
		CreatedAt: &old.CreatedAt, ExpiresAt: old.ExpiresAt,
	}}, nil, old.hash)
	// A put with created_at looks like an import, so the copy would get an old saved_at. The patch that links it sets
	// saved_at to the time of the replacement, as for any other former version.
	if old.waits() && slices.Contains(r.in.Replaces, old.link.To) { // it must not return together with that successor
		g.planLink(copied, old.link.To)
	} else {
		g.planLink(copied, v.id)
	}
	moved, err := r.m.predecessors(ctx, old.Owner, []string{old.ID}, nil)
	for _, doc := range moved {
		if doc.former {
			g.planLink(&doc, id)
		}
	}
	// All predecessors must be relinked in one batch. If the call ended between two batches, the remaining ones would
	// look like former versions of the new text.
	if len(g.planned)+len(g.changed) > snippet.MaxBatch {
		return refuse(wire.CodeInvalidField, "id",
			"nothing was stored, because the %d former versions of %q are too many to move to another id; "+
				"call again without id, and with that id in replaces", len(moved), old.ID)
	}
	return err
}

// checkReplaceable returns an error if old is a chat or a file (see isRecord). A long remembered text is about one
// topic, so it can be replaced. But the agent may have seen only one of its passages, so a remark says how many
// passages the replacement hides.
func checkReplaceable(old *document, remarks *notes) error {
	if isRecord(old) {
		kind := fmt.Sprintf("is a chat or another document of %d passages that remember didn't write", old.SnippetCount)
		if isImported(old) {
			kind = "was imported from a file, and should be corrected there"
		}
		return refuse(wire.CodeInvalidField, "replaces", "nothing was stored, because %q %s. "+
			"Replacing it would hide all of its text. Call again without this id in replaces", old.ID, kind)
	}
	if hasPassages(old) {
		remarks.add("all %d passages of %q are history now; if you haven't seen them all, read that "+
			"memory, and remember what is still true", old.SnippetCount, old.ID)
	}
	return nil
}

// describeReturns adds to out what will return after v, and what no longer will. g has been settled.
func (r *rememberCall) describeReturns(g *graph, v *version, out *wire.RememberResult) {
	var cancelled []string
	for _, n := range g.linkedTo(v.id) {
		if n.link.ReturnsMs != 0 {
			out.Returning = append(out.Returning, n.doc.ID)
		}
	}
	for _, n := range g.changed {
		if n.doc.waits() && n.link.ForGood() {
			cancelled = append(cancelled, n.doc.ID)
		}
	}
	if len(out.Returning) > 0 {
		r.notes.add("the memories in returning last longer, so they are current again when this one expires; " +
			"if one of them will never be true again, forget its id")
	}
	if len(cancelled) > 0 {
		r.notes.add("this memory lasts at least as long as the memories %q, so they will no longer return; "+
			"if one is still true, read it, and remember its text again", cancelled)
	}
}
