package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchrpc"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Shards have no common clock or snapshot, so a read of several shards validates its views optimistically. It opens one
// view per shard, compares their read positions, reopens the views that lag, and repeats until the views form a
// consistent cut:
//
//   - No fractured read: each cross-shard transaction is visible in all of its shards or in none (laggingShards).
//   - No missing slot: the views together cover every slot that the read needs (coversSlots).
//
// Local reads check only the second condition.

// readPosition describes a view of one shard well enough to check it against views of other shards.
// The JSON name "joints" is the released name of the transaction state.
type readPosition struct {
	Index uint64            `json:"index"` // the view's applied log index
	Txns  *command.TxnState `json:"joints,omitempty"`
	// Slots are the slots that the shard owns and that are not leaving. Leaving and Arriving are migrating.
	Slots    slotSet `json:"slots,omitempty"`
	Leaving  slotSet `json:"leaving,omitempty"`
	Arriving slotSet `json:"arriving,omitempty"`
}

func (p readPosition) toRPC() *searchrpc.Position {
	return &searchrpc.Position{Index: p.Index, Txns: p.Txns, Slots: p.Slots, Leaving: p.Leaving, Arriving: p.Arriving}
}

func readPositionFromRPC(p *searchrpc.Position) readPosition {
	return readPosition{Index: p.Index, Txns: p.Txns, Slots: p.Slots, Leaving: p.Leaving, Arriving: p.Arriving}
}

// slotSet is a bit set of slots: slot n is bit n%8 of byte n/8. nil is the empty set.
type slotSet []byte

func (s *slotSet) add(slot byte) {
	if *s == nil {
		*s = make([]byte, slotCount/8)
	}
	(*s)[slot/8] |= 1 << (slot % 8)
}

// at returns byte i of the set.
func (s slotSet) at(i int) byte {
	if i >= len(s) {
		return 0
	}
	return s[i]
}

// readPositionOf returns the read position of a view, with the transactions that change a collection.
func readPositionOf(v View, collection string) readPosition {
	position := readPosition{Txns: v.TxnState(collection)}
	position.Index, _ = v.AppliedPosition()
	for i := range slotCount {
		slot := byte(i)
		switch in := v.Slot(slot); {
		case in.Leaving != 0:
			position.Leaving.add(slot)
		case in.Here:
			position.Slots.add(slot)
		case in.Arriving != 0:
			position.Arriving.add(slot)
		}
	}
	return position
}

// coversSlots reports whether the views, given by shard name, cover the slots of the owners, or all slots if there are
// no owners. If they don't, this node's catalog is stale, and documents have migrated to a shard that was not read.
func coversSlots(positions map[string]readPosition, collection string, owners []snippet.Owner) bool {
	all := bytes.Repeat([]byte{0xFF}, slotCount/8)
	var here, leaving, arriving [slotCount / 8]byte
	for name, position := range positions {
		if name != Default && bytes.Equal(position.Slots, all) {
			continue // before its first assignment, a new shard claims all slots
		}
		for i := range here {
			here[i] |= position.Slots.at(i)
			leaving[i] |= position.Leaving.at(i)
			arriving[i] |= position.Arriving.at(i)
		}
	}
	for i := range here {
		here[i] |= leaving[i] & arriving[i] // a migrating slot needs both its source and its target
	}
	if len(owners) == 0 {
		return bytes.Equal(here[:], all)
	}
	return !slices.ContainsFunc(owners, func(o snippet.Owner) bool {
		ownerSlot := command.Slot(collection, command.OwnerKey(o))
		return here[ownerSlot/8]>>(ownerSlot%8)&1 == 0
	})
}

// laggingShards returns the shards whose views lack a transaction that another view shows, each with the minimum log
// index for its next view. A view lags in two cases:
//
//   - Another view depends on a later entry of this shard's log (TxnState.After).
//   - The view has a part still prepared for which another view has the commit record. The index of the Finish is not
//     known yet, so the reader polls from the view's own index.
func laggingShards(positions map[string]readPosition) map[string]uint64 {
	behind := map[string]uint64{}
	committed := map[string]bool{}
	for _, position := range positions {
		for _, e := range position.Txns.GetAfter() {
			if of, read := positions[e.GetShard()]; read && of.Index < e.GetIndex() {
				behind[e.GetShard()] = max(behind[e.GetShard()], e.GetIndex())
			}
		}
		for _, id := range position.Txns.GetDecided() {
			committed[id] = true
		}
	}
	for name, position := range positions {
		for _, id := range position.Txns.GetWaiting() {
			if committed[id] {
				behind[name] = max(behind[name], position.Index)
			}
		}
	}
	return behind
}

// validatePositions validates the views in which shards were read for some owners, or for a whole collection if there
// are no owners. An empty result means that the views are consistent. Otherwise the caller must reopen the view of each
// returned shard, at the given log index or later, and validate again; validatePositions has paused briefly for that.
// errMoved means that the views don't cover all slots, apart from those of the shards that partial has left out.
func (cr *clusterReader) validatePositions(
	ctx context.Context, level contract.Level, collection string, owners []snippet.Owner,
	positions map[string]readPosition, partial *partialRead,
) (behind map[string]uint64, err error) {
	if !coversSlots(partial.withMissingSlots(cr.catalog.current(), positions), collection, owners) {
		return nil, errMoved
	}
	return cr.catchUp(ctx, level, collection, positions, partial)
}

// catchUp is validatePositions without the check of the slots. If a view has a prepared part whose commit-record shard
// was not read, catchUp fetches that shard's position too, because the transaction may have committed and been
// acknowledged. Only a linearizable read fails if that shard can't be reached, unless it allows partial results.
func (cr *clusterReader) catchUp(
	ctx context.Context, level contract.Level, collection string, positions map[string]readPosition,
	partial *partialRead,
) (behind map[string]uint64, err error) {
	if level == contract.Local {
		return nil, nil
	}
	all := maps.Clone(positions)
	for _, position := range positions {
		for _, commitShard := range position.Txns.GetDeciders() {
			if _, known := all[commitShard]; known {
				continue
			}
			if isRemoved(findShard(cr.catalog.current(), commitShard)) {
				continue // its commit records are lost, so the part will be aborted
			}
			if len(cr.availableShards(ctx, partial, positionConsistency(level), []string{commitShard})) == 0 {
				continue // the response names the shard as missing
			}
			m, err := cr.fetchPosition(ctx, commitShard, collection, level)
			if err != nil && level == contract.Linearizable {
				return nil, err
			}
			if err == nil {
				all[commitShard] = m
			}
		}
	}
	behind = laggingShards(all)
	// The positions that were fetched above belong to no view, so there is nothing to reopen for them.
	maps.DeleteFunc(behind, func(name string, _ uint64) bool {
		_, read := positions[name]
		return !read
	})
	if len(behind) > 0 && !contract.Pause(ctx, lockPollInterval) {
		return nil, fmt.Errorf("%w: cross-shard transactions are changing the collection", contract.ErrBehind)
	}
	return behind, nil
}

// positionConsistency returns how fresh the position of a commit-record shard must be, for a read at a level.
func positionConsistency(level contract.Level) contract.Consistency {
	if level != contract.Linearizable {
		level = contract.Session
	}
	return contract.Consistency{Level: level}
}

// fetchPosition returns the current read position of a shard, for a collection.
func (cr *clusterReader) fetchPosition(
	ctx context.Context, shard, collection string, level contract.Level,
) (readPosition, error) {
	want := cr.client.consistencyIn(shard, positionConsistency(level))
	if shard != cr.o.Name {
		remote := &remoteView{shard: cr.client.remote(shard), want: want}
		defer remote.close()
		_, err := remote.collection(ctx, collection)
		return remote.position, err
	}
	g, err := cr.client.servingGroup()
	if err != nil {
		return readPosition{}, err
	}
	v, err := g.ReadView(ctx, want)
	if err != nil {
		return readPosition{}, err
	}
	defer v.Close()
	return readPositionOf(v, collection), nil
}

// errMoved means that documents have migrated to a shard that was not read, because this node's catalog is stale. Call
// awaitNewerCatalog and start the read again.
var errMoved = errors.New("documents have moved to another shard")

// ensureConsistent validates the views of the named shards, as validatePositions does, and reports whether they are
// consistent. If they are not, it has reopened the views concerned. The caller must then repeat its read and choose the
// shards again, because the catalog may have changed.
func (v *view) ensureConsistent(ctx context.Context, names []string, owners []snippet.Owner) (bool, error) {
	positions := v.positions(names)
	behind, err := v.reads.validatePositions(ctx, v.want.Level, v.collection, owners, positions, v.partial)
	if errors.Is(err, errMoved) {
		behind, err = v.refreshAfterMove(ctx, positions)
	}
	return v.reopenLagging(ctx, behind, err)
}

// refreshAfterMove refreshes the catalog after errMoved. It returns all shards as lagging, because any of the views may
// predate the migration.
func (v *view) refreshAfterMove(
	ctx context.Context, positions map[string]readPosition,
) (behind map[string]uint64, err error) {
	behind = map[string]uint64{}
	for name, position := range positions {
		behind[name] = position.Index
	}
	return behind, v.reads.syncer.awaitNewerCatalog(ctx)
}

// positions returns the read positions of the views of the named shards, which must have been read.
func (v *view) positions(names []string) map[string]readPosition {
	positions := map[string]readPosition{}
	for _, name := range names {
		if remote := v.remote(name); remote != nil {
			positions[name] = remote.position
		} else {
			positions[name] = readPositionOf(v.View, v.collection)
		}
	}
	return positions
}

// reopenLagging reopens the views of the shards in behind, and reports whether there were none. A non-nil err is passed
// through.
func (v *view) reopenLagging(ctx context.Context, behind map[string]uint64, err error) (consistent bool, _ error) {
	if err != nil {
		return false, err
	}
	for name, index := range behind {
		if err := v.reopen(ctx, name, index); err != nil {
			return false, err
		}
	}
	return len(behind) == 0, nil
}

// reopen replaces the view of a shard with one at the given log index or later. A remote view is opened by its next
// RPC.
func (v *view) reopen(ctx context.Context, name string, index uint64) error {
	// The index is no lower than that of the old view, so the new one is as fresh as the client has asked for.
	want := contract.Consistency{Level: contract.Session, MinIndex: index}
	if v.want.Level == contract.Local {
		want = v.want
	}
	if remote := v.remote(name); remote != nil {
		remote.close()
		remote.id = 0
		remote.node = nil
		remote.want = want
		remote.expect(nil) // what was read ahead belongs to the old view
		return nil
	}
	g, err := v.reads.client.servingGroup()
	if err != nil {
		return err
	}
	next, err := g.ReadView(ctx, want)
	if err != nil {
		return err
	}
	v.View.Close()
	v.View = next
	return nil
}
