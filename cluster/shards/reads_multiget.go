package shards

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// probe says where a multi-get looks for a document next.
type probe struct {
	shard  string
	slot   byte
	leftIn uint64 // the argument for Slot.authoritative
}

// gatheredDocument is a document that a multi-get has found, with its shard.
type gatheredDocument struct {
	*lookupResult
	shard string
}

// whole returns a gathered document with its metadata. It reads large metadata now, from the shard's pinned view, and
// doesn't keep it. So a multi-get holds only one such document at a time.
func (v *view) whole(ctx context.Context, g *gatheredDocument) (_ *snippet.Document, err error) {
	if !g.Omitted {
		return g.Document, nil
	}
	id := g.Document.ID
	slot := command.DocumentSlot(v.collection, id, g.Document.Owner)
	var found *lookupResult
	if remote := v.remote(g.shard); remote != nil {
		found, err = remote.lookup(ctx, v.collection, slot, id)
	} else {
		found, err = lookup(v.View, v.collection, slot, id) // a localReader would replace the view at a lock
	}
	if err != nil {
		return nil, err
	}
	return found.Document, nil
}

// Gather implements View with a multi-get. It reads the documents again until the shards' views are consistent, so that
// each cross-shard transaction is visible in all of the documents or in none.
func (v *view) Gather(ctx context.Context, ids []string) error {
	for {
		names, err := v.gather(ctx, ids)
		var behind map[string]uint64
		switch {
		case errors.Is(err, errMoved):
			behind, err = v.refreshAfterMove(ctx, v.positions(names))
		case err == nil:
			// gather has checked the slot of each document, so only the transactions are left to validate.
			behind, err = v.reads.catchUp(ctx, v.want.Level, v.collection, v.positions(names), nil)
		}
		if consistent, err := v.reopenLagging(ctx, behind, err); consistent || err != nil {
			return err
		}
	}
}

// rereadConsistently reads a document again after its id index entry has led to nothing. Usually the entry is stale.
// But a transaction may have reassigned the id between the two reads, and only consistent views can tell.
func (v *view) rereadConsistently(ctx context.Context, id string) (*snippet.Document, error) {
	err := v.Gather(ctx, []string{id})
	if err != nil || v.gathered[id] == nil {
		return nil, err
	}
	return v.whole(ctx, v.gathered[id])
}

// gather is one attempt of Gather. It works in rounds, with one request per shard and round. Documents that an id index
// entry or a migrating slot redirects are looked for in the next round. gather returns the shards that it has read,
// even with errMoved.
func (v *view) gather(ctx context.Context, ids []string) (names []string, err error) {
	c := v.reads.catalog.current()
	v.locations = nil
	v.gathered = map[string]*gatheredDocument{}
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
				v.gathered = nil // free the results so far, because the request may now have to wait for memory
				return nil, err
			}
			for i, id := range byShard[shard] {
				result := found[i]
				at := probes[id]
				target := targetOf(c, at.slot)
				switch {
				case result.Document != nil:
					v.gathered[id] = &gatheredDocument{result, shard}
					v.setLocation(id, shard, v.reader(shard))
				case !result.IDEntry.IsZero():
					ownerSlot := command.Slot(v.collection, command.OwnerKey(result.IDEntry))
					next[id] = probe{shard: shardOf(c, ownerSlot), slot: ownerSlot}
				case result.Slot.authoritative(at.leftIn):
					// The document doesn't exist.
				case target != shard:
					// The slot is migrating, and the document may be in the target.
					next[id] = probe{shard: target, slot: at.slot, leftIn: result.Slot.Leaving}
				case v.want.Level != contract.Local:
					// The shard doesn't have the slot, and the catalog knows no other. A local read takes that as a
					// miss.
					return names, errMoved
				}
			}
		}
		probes = next
	}
	v.expect(ids)
	return names, nil
}

// locate looks up documents in the view of one shard, each in the slot of its probe. It omits large metadata.
func (v *view) locate(
	ctx context.Context, shard string, ids []string, probes map[string]probe,
) ([]*lookupResult, error) {
	slots := make([]byte, len(ids))
	for i, id := range ids {
		slots[i] = probes[id].slot
	}
	remote := v.remote(shard)
	if remote == nil {
		return locate(ctx, v.View, v.collection, ids, slots, math.MaxInt, true)
	}
	remote.mu.Lock()
	defer remote.mu.Unlock()
	var located []*lookupResult
	for len(located) < len(ids) { // a response has only as many documents as fit into an RPC
		done := len(located)
		out, err := remote.call(ctx, &readRequest{
			Collection: v.collection, Locate: ids[done:], Slots: slots[done:], OmitLarge: true,
		})
		if err != nil {
			return nil, err
		}
		if len(out.Located) == 0 || len(out.Located) > len(ids)-done {
			return nil, fmt.Errorf("shards: %d results for %d documents", len(out.Located), len(ids)-done)
		}
		located = append(located, out.Located...)
	}
	return located, nil
}

func (r *lookupResult) metadataBytes() int {
	if r.Document == nil {
		return 0
	}
	return len(r.Document.Metadata)
}

// locate calls lookup for each ids[i] in slots[i]. It returns fewer results if their metadata would exceed maxBytes.
// With omitLarge, the results lack large metadata.
func locate(
	ctx context.Context, v View, collection string, ids []string, slots []byte, maxBytes int, omitLarge bool,
) ([]*lookupResult, error) {
	if len(slots) != len(ids) {
		return nil, fmt.Errorf("shards: %d slots for %d documents", len(slots), len(ids))
	}
	out := make([]*lookupResult, len(ids))
	for i, id := range ids {
		var err error
		if out[i], err = lookup(v, collection, slots[i], id); err != nil {
			return nil, err
		}
		if omitLarge && out[i].Document.LargeBytes() > 0 {
			out[i].Document.Metadata = nil
			out[i].Omitted = true
		}
		maxBytes -= out[i].metadataBytes()
		if maxBytes < 0 {
			return out[:i], nil
		}
		if err := snippet.MeterOf(ctx).Charge(ctx, out[i].Document.MemoryBytes()); err != nil {
			return nil, err
		}
	}
	return out, nil
}
