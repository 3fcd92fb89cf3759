package shards

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// probe is where a document is looked for next.
type probe struct {
	shard  string
	slot   byte
	leftIn uint64 // see Slot.final
}

// Gather reads documents by their ids. Document then returns them as they were together: each joint write is in all of
// them or in none.
func (v *view) Gather(ctx context.Context, ids []string) error {
	for {
		names, err := v.gather(ctx, ids)
		var behind map[string]uint64
		switch {
		case errors.Is(err, ErrMoved):
			behind, err = v.refreshAfterMove(ctx, v.positions(names))
		case err == nil:
			behind, err = v.s.catchUp(ctx, v.want.Level, v.collection, v.positions(names))
		}
		if consistent, err := v.reopenLagging(ctx, behind, err); consistent || err != nil {
			return err
		}
	}
}

// rereadConsistently reads a document that wasn't where its signpost has led. A batch may have given its id to another owner
// just then, so the states of the shards must fit together.
func (v *view) rereadConsistently(ctx context.Context, id string) (*snippet.Document, error) {
	err := v.Gather(ctx, []string{id})
	return v.gathered[id], err
}

// gather asks each shard once about all documents that may be there, and returns the shards, also with ErrMoved.
func (v *view) gather(ctx context.Context, ids []string) (names []string, err error) {
	c := v.s.catalog()
	v.locations, v.gathered = nil, map[string]*snippet.Document{}
	probes := map[string]probe{}
	for _, id := range ids {
		v.gathered[id] = nil
		slot := command.Slot(v.collection, id)
		probes[id] = probe{shard: shardOf(c, slot), slot: slot}
	}
	for len(probes) > 0 {
		byShard := map[string][]string{}
		for id, at := range probes {
			byShard[at.shard] = append(byShard[at.shard], id)
		}
		next := map[string]probe{}
		for _, shard := range slices.Sorted(maps.Keys(byShard)) {
			if !slices.Contains(names, shard) {
				names = append(names, shard)
			}
			found, err := v.locate(ctx, shard, byShard[shard], probes)
			if err != nil {
				return nil, err
			}
			for i, id := range byShard[shard] {
				f, at := found[i], probes[id]
				switch target := targetOf(c, at.slot); {
				case f.Document != nil:
					v.gathered[id] = f.Document
					v.setLocation(id, shard, v.reader(shard))
				case !f.IDEntry.IsZero():
					ownerSlot := command.Slot(v.collection, command.OwnerKey(f.IDEntry))
					next[id] = probe{shard: shardOf(c, ownerSlot), slot: ownerSlot}
				case f.Slot.authoritative(at.leftIn):
				case target != shard:
					next[id] = probe{shard: target, slot: at.slot, leftIn: f.Slot.Leaving}
				case v.want.Level != contract.Local:
					return names, ErrMoved
				}
			}
		}
		probes = next
	}
	return names, nil
}

// locate looks for documents in the view's state of one shard.
func (v *view) locate(ctx context.Context, shard string, ids []string, probes map[string]probe) ([]*lookupResult, error) {
	slots := make([]byte, len(ids))
	for i, id := range ids {
		slots[i] = probes[id].slot
	}
	f := v.remote(shard)
	if f == nil {
		return locate(v.View, v.collection, ids, slots)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	out, err := f.call(ctx, &readRequest{Collection: v.collection, Locate: ids, Slots: slots})
	if err == nil && len(out.Located) != len(ids) {
		err = fmt.Errorf("shards: %d answers about %d documents", len(out.Located), len(ids))
	}
	if err != nil {
		return nil, err
	}
	return out.Located, nil
}

// locate looks for documents in a state, each in a slot.
func locate(v View, collection string, ids []string, slots []byte) ([]*lookupResult, error) {
	if len(slots) != len(ids) {
		return nil, fmt.Errorf("shards: %d slots for %d documents", len(slots), len(ids))
	}
	out := make([]*lookupResult, len(ids))
	for i, id := range ids {
		var err error
		if out[i], err = lookup(v, collection, slots[i], id); err != nil {
			return nil, err
		}
	}
	return out, nil
}
