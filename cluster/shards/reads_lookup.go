package shards

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Slot is what a shard's own state says about a slot. Unlike the catalog, it is never stale relative to the documents
// in the same view (R2).
//
// It has the fields of fsm.SlotState, and is a struct of its own because it is sent between nodes under these JSON
// names.
type Slot struct {
	// Here is true if the shard owns the slot, even if the slot is leaving.
	Here bool `json:"here,omitempty"`
	// Leaving and Arriving are the number of the migration in which the slot leaves or arrives, or 0.
	Leaving  uint64 `json:"leaving,omitempty"`
	Arriving uint64 `json:"arriving,omitempty"`
}

// authoritative reports whether a miss in this shard proves that the slot has no such document in any shard. That is so
// if the shard owns the slot and the slot is not leaving, or if the slot is arriving and its source shard has missed
// during the same migration. leftIn is Slot.Leaving from that earlier miss, or 0 if no other shard was read.
func (s Slot) authoritative(leftIn uint64) bool {
	settled := s.Here && s.Leaving == 0
	sourceMissed := s.Arriving != 0 && s.Arriving == leftIn
	return settled || sourceMissed
}

// lookupResult is what one shard has for a document id: the document, an id index entry, or neither.
// The JSON name "signpost" is the released name of an id index entry.
type lookupResult struct {
	Document *snippet.Document `json:"document,omitempty"`
	// Omitted says that Document lacks its metadata, which is large: see locate.
	Omitted bool `json:"omitted,omitempty"`
	// IDEntry is the owner that the id index entry names. The document is in that owner's slot, unless the entry is
	// stale.
	IDEntry snippet.Owner `json:"signpost,omitzero"`
	Slot    Slot          `json:"slot,omitzero"` // set only if the result is empty
}

// empty reports whether the shard has neither the document nor an id index entry.
func (r *lookupResult) empty() bool { return r.Document == nil && r.IDEntry.IsZero() }

// lookup looks for a document in a view of one shard. slot is the slot that the reader expects the shard to own: that
// of the id, or that of the document's owner. The id index is consulted only for the slot of the id.
func lookup(v View, collection string, slot byte, id string) (*lookupResult, error) {
	found := &lookupResult{}
	coll, err := v.Collection(collection)
	if coll != nil && err == nil {
		found.Document, err = v.Document(coll.ID, id)
		missing := err == nil && found.Document == nil
		if missing && slot == command.Slot(collection, id) && !snippet.KeyHasOwner(id) {
			found.IDEntry, err = v.IDEntry(coll.ID, id)
		}
	}
	if found.empty() {
		found.Slot = v.Slot(slot)
	}
	return found, err
}

// shardReader reads documents from a view of one shard, local or remote.
type shardReader interface {
	lookup(ctx context.Context, collection string, slot byte, id string) (*lookupResult, error)
	snippets(ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool) (
		[]snippet.Snippet, error)
	close()
}

// localReader is the shardReader for this node's shard.
type localReader struct {
	v     *View // lookup replaces the view with a newer one if it has to wait for a lock
	reads *clusterReader
	want  contract.Consistency
}

func (lr localReader) lookup(ctx context.Context, collection string, slot byte, id string) (*lookupResult, error) {
	unlocked, err := lr.reads.awaitUnlocked(ctx, *lr.v, lr.want, collection, id)
	*lr.v = unlocked // also after an error, because the former view may be closed
	if err != nil {
		return nil, err
	}
	return lookup(*lr.v, collection, slot, id)
}

func (lr localReader) snippets(
	ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	coll, err := (*lr.v).Collection(collection)
	if err != nil || coll == nil {
		return nil, err
	}
	return (*lr.v).Snippets(ctx, coll.ID, d, from, limit, withVectors)
}

func (lr localReader) close() { (*lr.v).Close() }

// lookup looks for a document in a slot. It reads the shard that owns the slot and, if the slot is migrating, then a
// fresh view of the target shard. Documents only go from source to target, so in this order a migrating document can't
// be missed. If neither miss is authoritative, the catalog is stale: lookup refreshes it and starts again.
func (v *view) lookup(ctx context.Context, slot byte, id string) (*lookupResult, error) {
	for {
		c := v.reads.catalog.current()
		name := shardOf(c, slot)
		target := targetOf(c, slot)
		reader := v.reader(name)
		found, err := reader.lookup(ctx, v.collection, slot, id)
		if err != nil {
			return nil, err
		}
		if !found.empty() || found.Slot.authoritative(0) {
			v.setLocation(id, name, reader)
			return found, nil
		}
		// The target's view must be newer than the miss in the source, or the document could have moved between the
		// two. A local read accepts that risk, because it must not wait for a leader.
		want := contract.Consistency{Level: contract.Linearizable}
		if v.want.Level == contract.Local {
			want = v.want
		}
		reader, err = v.reads.openReader(ctx, target, want)
		if err != nil {
			return nil, err
		}
		v.extra = append(v.extra, reader)
		leftIn := found.Slot.Leaving
		found, err = reader.lookup(ctx, v.collection, slot, id)
		if err != nil {
			return nil, err
		}
		if !found.empty() || found.Slot.authoritative(leftIn) || v.want.Level == contract.Local {
			v.setLocation(id, target, reader)
			return found, nil
		}
		if err := v.reads.syncer.refreshAfterPause(ctx); err != nil {
			return nil, fmt.Errorf("%w: %v", contract.ErrBehind, err)
		}
	}
}

// location is the shard in which a document was found, and the view from which its snippets must be read.
type location struct {
	shard string
	shardReader
}

func (v *view) setLocation(id, shard string, reader shardReader) {
	if v.locations == nil {
		v.locations = map[string]location{}
	}
	v.locations[id] = location{shard, reader}
}
