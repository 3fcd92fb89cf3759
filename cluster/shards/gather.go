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

// sought is where a document is looked for next.
type sought struct {
	shard string
	slot  byte
	left  uint64 // see Slot.final
}

// Gather reads documents by their ids. Document then returns them as they were together: each joint write is in all of
// them or in none.
func (v *view) Gather(ctx context.Context, ids []string) error {
	for {
		names, err := v.gather(ctx, ids)
		var behind map[string]uint64
		switch {
		case errors.Is(err, ErrMoved):
			behind, err = v.moved(ctx, v.moments(names))
		case err == nil:
			behind, err = v.s.catchUp(ctx, v.want.Level, v.collection, v.moments(names))
		}
		if fit, err := v.renew(ctx, behind, err); fit || err != nil {
			return err
		}
	}
}

// lookAgain reads a document that wasn't where its signpost has led. A batch may have given its id to another owner
// just then, so the states of the shards must fit together.
func (v *view) lookAgain(ctx context.Context, id string) (*snippet.Document, error) {
	err := v.Gather(ctx, []string{id})
	return v.gathered[id], err
}

// gather asks each shard once about all documents that may be there, and returns the shards, also with ErrMoved.
func (v *view) gather(ctx context.Context, ids []string) (names []string, err error) {
	c := v.s.catalog()
	v.where, v.gathered = nil, map[string]*snippet.Document{}
	seek := map[string]sought{}
	for _, id := range ids {
		v.gathered[id] = nil
		slot := command.Slot(v.collection, id)
		seek[id] = sought{shard: shardOf(c, slot), slot: slot}
	}
	for len(seek) > 0 {
		asked := map[string][]string{}
		for id, at := range seek {
			asked[at.shard] = append(asked[at.shard], id)
		}
		next := map[string]sought{}
		for _, shard := range slices.Sorted(maps.Keys(asked)) {
			if !slices.Contains(names, shard) {
				names = append(names, shard)
			}
			found, err := v.locate(ctx, shard, asked[shard], seek)
			if err != nil {
				return nil, err
			}
			for i, id := range asked[shard] {
				f, at := found[i], seek[id]
				switch to := nextOf(c, at.slot); {
				case f.Document != nil:
					v.gathered[id] = f.Document
					v.foundIn(id, shard, v.source(shard))
				case !f.IDEntry.IsZero():
					home := command.Slot(v.collection, command.OwnerKey(f.IDEntry))
					next[id] = sought{shard: shardOf(c, home), slot: home}
				case f.Slot.final(at.left):
				case to != shard:
					next[id] = sought{shard: to, slot: at.slot, left: f.Slot.Leaving}
				case v.want.Level != contract.Local:
					return names, ErrMoved
				}
			}
		}
		seek = next
	}
	return names, nil
}

// locate looks for documents in the view's state of one shard.
func (v *view) locate(ctx context.Context, shard string, ids []string, seek map[string]sought) ([]*found, error) {
	slots := make([]byte, len(ids))
	for i, id := range ids {
		slots[i] = seek[id].slot
	}
	f := v.in(shard)
	if f == nil {
		return locate(v.View, v.collection, ids, slots)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	out, err := f.ask(ctx, &readRequest{Collection: v.collection, Locate: ids, Slots: slots})
	if err == nil && len(out.Located) != len(ids) {
		err = fmt.Errorf("shards: %d answers about %d documents", len(out.Located), len(ids))
	}
	if err != nil {
		return nil, err
	}
	return out.Located, nil
}

// locate looks for documents in a state, each in a slot.
func locate(v View, collection string, ids []string, slots []byte) ([]*found, error) {
	if len(slots) != len(ids) {
		return nil, fmt.Errorf("shards: %d slots for %d documents", len(slots), len(ids))
	}
	out := make([]*found, len(ids))
	for i, id := range ids {
		var err error
		if out[i], err = look(v, collection, slots[i], id); err != nil {
			return nil, err
		}
	}
	return out, nil
}
