package shards

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// repairMode says what is done about a document to which the id index doesn't lead.
type repairMode int

const (
	// reportOnly changes nothing.
	reportOnly repairMode = iota
	// repairEntries writes the entry, unless another document has the id.
	repairEntries
	// repairResurrected also deletes a document of this node's shard if a newer document has its id. It is for a shard
	// that has served nothing since its recovery. The id was free for the newer document, so the recovery must have
	// lost the deletion of the older one.
	repairResurrected
	// repairAll deletes the older of any two documents with the same id. Both may hold acknowledged writes, so only an
	// operator can request that.
	repairAll
)

// finding is a violation of the id index's invariants. The zero value means that there is none.
type finding struct {
	problem             string
	duplicate, repaired bool
}

// errIDChanged means that a client has written the id during a repair, which must then start again.
var errIDChanged = errors.New("the document has changed during the repair")

// examine finds out whether a suspect is really unreachable by its id, and repairs that as far as mode allows. Clients
// may write the id meanwhile.
func (ix *idIndex) examine(ctx context.Context, in *suspect, mode repairMode) (finding, error) {
	d := &in.doc
	found := finding{problem: fmt.Sprintf("document %q %s in collection %q is not found by its id",
		d.ID, describeOwner(d.Owner), in.collection)}
	if in.noEntry && mode != reportOnly {
		// The usual case needs no further reads, because an entry for a document that is gone does no harm.
		if err := ix.pointIDEntry(ctx, in, snippet.Owner{}); !errors.Is(err, errIDChanged) {
			found.repaired = true
			return found, err
		}
	}
	entry, other, err := ix.followID(ctx, in.collection, d.ID)
	if err != nil {
		return finding{}, err
	}
	entryNamesOwner := !entry.IsZero() && entry == d.Owner
	foundWithoutEntry := entry.IsZero() && other != nil && other.Owner == d.Owner
	if entryNamesOwner || foundWithoutEntry {
		return finding{}, nil // the scan has raced with a write or a migration
	}
	// If the document has existed from before the lookup until after it, the lookup had to lead to it.
	d, err = ix.reread(ctx, in)
	if err != nil || d == nil {
		return finding{}, err
	}
	var sameShard snippet.Owner
	switch {
	case other == nil: // the entry is missing or leads to nothing
	case other.Owner == d.Owner: // the entry is wrong, but leads to the right shard until slots move
		sameShard = entry
	default:
		older, newer := other, d
		if d.UpdatedMs < other.UpdatedMs {
			older, newer = d, other
		}
		found.duplicate = true
		found.problem = fmt.Sprintf("two documents in collection %q have the id %q: one %s, and a newer one %s",
			in.collection, d.ID, describeOwner(older.Owner), describeOwner(newer.Owner))
		home := shardOf(ix.catalog.current(), command.DocumentSlot(in.collection, d.ID, older.Owner))
		resurrected := mode == repairResurrected && home == ix.o.Name
		if mode != repairAll && !resurrected {
			return found, nil
		}
		// If the suspect is the older one, the index already leads to the document that stays.
		if err := ix.deleteDuplicate(ctx, home, in.collection, older); err != nil || older == d {
			found.repaired = true
			return found, err
		}
	}
	if mode == reportOnly {
		return found, nil
	}
	found.repaired = true
	return found, ix.pointIDEntry(ctx, in, sameShard)
}

func describeOwner(o snippet.Owner) string {
	if o.IsZero() {
		return "without an owner"
	}
	return fmt.Sprintf("of owner %q", o.Type+":"+o.ID)
}

// followID reads an id as a client's request does. It returns the owner that the id index entry names, if one was
// followed, and the document that it has found, if any.
func (ix *idIndex) followID(
	ctx context.Context, collection, id string,
) (entry snippet.Owner, d *snippet.Document, err error) {
	err = ix.reads.withView(ctx, collection, func(v *view) error {
		found, err := v.lookup(ctx, command.Slot(collection, id), id)
		if err == nil && !found.IDEntry.IsZero() {
			entry = found.IDEntry
			found, err = v.lookup(ctx, command.DocumentSlot(collection, id, entry), id)
		}
		if err == nil && found.Document != nil && !found.Document.ExpiredAt(ix.now().UnixMilli()) {
			d = found.Document
		}
		return err
	})
	return entry, d, err
}

// reread returns the current version of a suspect, or nil if the document was deleted or moved since the scan read it.
func (ix *idIndex) reread(ctx context.Context, in *suspect) (d *snippet.Document, err error) {
	err = ix.reads.withView(ctx, in.collection, func(v *view) error {
		slot := command.DocumentSlot(in.collection, in.doc.ID, in.doc.Owner)
		found, err := v.reader(in.shard).lookup(ctx, in.collection, slot, in.doc.ID)
		if err != nil || found.Document == nil {
			return err
		}
		// A document that was deleted and created again has a new ordinal.
		if found.Document.Ordinal == in.doc.Ordinal && found.Document.Owner == in.doc.Owner {
			d = found.Document
		}
		return nil
	})
	return d, err
}

// pointIDEntry makes the id index entry name the owner of a suspect. Like a creation, it fences an entry for another
// owner before it replaces that entry. The exception is an entry for sameShard, an owner in the suspect's own shard:
// the suspect itself prevents the fence there, and also any creation.
func (ix *idIndex) pointIDEntry(ctx context.Context, in *suspect, sameShard snippet.Owner) error {
	w := contract.Write{Authenticated: true}
	id := in.doc.ID
	want := &command.IDEntry{Id: id, Owner: &command.Owner{Type: in.doc.Owner.Type, Id: in.doc.Owner.ID}}
	for {
		r, err := ix.writeIDEntry(ctx, w, in.collection, command.Slot(in.collection, id), false, want)
		if err != nil || r.GetOutcome() == command.Outcome_DONE {
			return err
		}
		// The only refusal to expect is the one for a stale entry, and only before that entry has been fenced. If the
		// scan saw no entry, a client has written it since.
		foundStaleEntry := r.GetOutcome() == command.Outcome_REDIRECTED && want.GetVersion() == 0 && !in.noEntry
		if !foundStaleEntry {
			in.noEntry = false // so that examine looks at what is there
			return errIDChanged
		}
		stale := r.GetIdEntries()[0]
		if owner := ownerOf(stale.GetOwner()); owner != sameShard {
			ownerSlot := command.DocumentSlot(in.collection, id, owner)
			r, err := ix.writeIDEntry(ctx, w, in.collection, ownerSlot, true, stale)
			if err != nil {
				return err
			}
			if r.GetOutcome() != command.Outcome_DONE {
				return errIDChanged // the other owner has a document with the id by now
			}
		}
		want = &command.IDEntry{Id: id, Owner: want.GetOwner(), Version: stale.GetVersion()}
	}
}

// deleteDuplicate deletes a document in its shard, without consulting the id index, unless the document has changed.
func (ix *idIndex) deleteDuplicate(ctx context.Context, shard, collection string, d *snippet.Document) error {
	deletion := &command.Mutation{
		Collection: collection,
		Condition:  &command.Condition{IfRevision: d.Revision},
		Place:      &command.Place{Slot: uint32(command.DocumentSlot(collection, d.ID, d.Owner))},
		Op:         &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: d.ID}},
	}
	_, err := ix.client.proposeApplied(ctx, shard, &command.Command{Op: &command.Command_Mutation{Mutation: deletion}})
	if err != nil {
		return fmt.Errorf("delete the older of two documents with the id %q: %w", d.ID, err)
	}
	ix.log.Warn("deleted the older of two documents with the same id",
		"collection", collection, "id", d.ID, "owner_type", d.Owner.Type, "owner_id", d.Owner.ID)
	return nil
}
