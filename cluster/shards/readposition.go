package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ReadPosition is what tells a reader of several shards whether their states fit together: each joint write is in all of them
// or in none, and each document in one.
type ReadPosition struct {
	Index uint64            `json:"index"`
	Txns  *command.TxnState `json:"joints,omitempty"`
	// Slots are the sets of slots that the shard has for itself, that leave it, and that arrive.
	Slots    slotSet `json:"slots,omitempty"`
	Leaving  slotSet `json:"leaving,omitempty"`
	Arriving slotSet `json:"arriving,omitempty"`
}

// slotSet has a bit for each slot. An empty one has none.
type slotSet []byte

func (s *slotSet) add(slot byte) {
	if *s == nil {
		*s = make([]byte, slotCount/8)
	}
	(*s)[slot/8] |= 1 << (slot % 8)
}

// at returns the bits of eight slots.
func (s slotSet) at(i int) byte {
	if i >= len(s) {
		return 0
	}
	return s[i]
}

// ReadPositionOf returns the moment of a state, for a collection.
func ReadPositionOf(v View, collection string) ReadPosition {
	m := ReadPosition{Txns: v.TxnState(collection)}
	m.Index, _ = v.AppliedPosition()
	for i := range slotCount {
		slot := byte(i)
		switch in := v.Slot(slot); {
		case in.Leaving != 0:
			m.Leaving.add(slot)
		case in.Here:
			m.Slots.add(slot)
		case in.Arriving != 0:
			m.Arriving.add(slot)
		}
	}
	return m
}

// coversSlots reports whether states have all documents of some owners or, if there are none, of a collection. Otherwise
// some are in a shard that wasn't read, because the node doesn't know yet that they have moved.
func coversSlots(positions map[string]ReadPosition, collection string, owners []snippet.Owner) bool {
	all := bytes.Repeat([]byte{0xFF}, slotCount/8)
	var here, leaving, arriving [slotCount / 8]byte
	for name, s := range positions {
		if name != Default && bytes.Equal(s.Slots, all) {
			continue // it is new, and doesn't know of the others yet
		}
		for i := range here {
			here[i] |= s.Slots.at(i)
			leaving[i] |= s.Leaving.at(i)
			arriving[i] |= s.Arriving.at(i)
		}
	}
	for i := range here {
		here[i] |= leaving[i] & arriving[i] // both shards were read
	}
	if len(owners) == 0 {
		return bytes.Equal(here[:], all)
	}
	return !slices.ContainsFunc(owners, func(o snippet.Owner) bool {
		ownerSlot := command.Slot(collection, command.OwnerKey(o))
		return here[ownerSlot/8]>>(ownerSlot%8)&1 == 0
	})
}

// laggingShards returns the shards whose states lack a joint write that another one has, with an index that newer ones need
// at least.
func laggingShards(positions map[string]ReadPosition) map[string]uint64 {
	behind, committed := map[string]uint64{}, map[string]bool{}
	for _, s := range positions {
		for _, e := range s.Txns.GetAfter() {
			if of, read := positions[e.GetShard()]; read && of.Index < e.GetIndex() {
				behind[e.GetShard()] = max(behind[e.GetShard()], e.GetIndex())
			}
		}
		for _, id := range s.Txns.GetDecided() {
			committed[id] = true
		}
	}
	for name, s := range positions {
		for _, id := range s.Txns.GetWaiting() {
			if committed[id] {
				behind[name] = max(behind[name], s.Index)
			}
		}
	}
	return behind
}

// CatchUp compares the states in which some shards were read together, for some owners or a whole collection. It
// returns those that must be taken anew, with an index that newer ones need at least, and waits a moment then. The
// error is ErrMoved if another shard must be read, too.
func (s *Shards) CatchUp(
	ctx context.Context, level contract.Level, collection string, owners []snippet.Owner, positions map[string]ReadPosition,
) (behind map[string]uint64, err error) {
	if !coversSlots(positions, collection, owners) {
		return nil, ErrMoved
	}
	return s.catchUp(ctx, level, collection, positions)
}

// catchUp is CatchUp for states that have all documents which were looked for. It also asks the shards that decide
// about joint writes which wait in those: they may be done, and the client may know it.
func (s *Shards) catchUp(
	ctx context.Context, level contract.Level, collection string, positions map[string]ReadPosition,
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
			m, err := s.fetchPosition(ctx, commitShard, collection, level)
			if err != nil && level == contract.Linearizable {
				return nil, err
			}
			if err == nil {
				all[commitShard] = m
			}
		}
	}
	behind = laggingShards(all)
	maps.DeleteFunc(behind, func(name string, _ uint64) bool { _, read := positions[name]; return !read })
	if len(behind) > 0 && !contract.Pause(ctx, lockPollInterval) {
		return nil, fmt.Errorf("%w: joint writes change the collection", contract.ErrBehind)
	}
	return behind, nil
}

// fetchPosition returns what a shard knows now of the joint writes that change a collection.
func (s *Shards) fetchPosition(ctx context.Context, shard, collection string, level contract.Level) (ReadPosition, error) {
	if level != contract.Linearizable {
		level = contract.Session
	}
	want := s.ConsistencyIn(shard, contract.Consistency{Level: level})
	if shard != s.o.Name {
		f := &remoteView{shard: s.remote(shard), want: want}
		defer f.close()
		_, err := f.collection(ctx, collection)
		return f.position, err
	}
	g, err := s.servingGroup()
	if err != nil {
		return ReadPosition{}, err
	}
	v, err := g.ReadView(ctx, want)
	if err != nil {
		return ReadPosition{}, err
	}
	defer v.Close()
	return ReadPositionOf(v, collection), nil
}

// ErrMoved means that some documents are in another shard than this node knows. Begin again after Newer.
var ErrMoved = errors.New("documents have moved to another shard")

// Newer waits a moment, and asks for a newer catalog, after ErrMoved.
func (s *Shards) Newer(ctx context.Context) error {
	if s.refreshAfterPause(ctx) != nil {
		return fmt.Errorf("%w: documents have moved to another shard, and no node of shard %s has told this one where",
			contract.ErrBehind, Default)
	}
	return nil
}

// ensureConsistent reports whether the states of some shards fit together, as far as the view's collection goes, and have all
// documents of some owners or, if there are none, of the collection. If not, the shards must be read again, and perhaps
// others.
func (v *view) ensureConsistent(ctx context.Context, names []string, owners []snippet.Owner) (bool, error) {
	positions := v.positions(names)
	behind, err := v.s.CatchUp(ctx, v.want.Level, v.collection, owners, positions)
	if errors.Is(err, ErrMoved) {
		behind, err = v.refreshAfterMove(ctx, positions)
	}
	return v.reopenLagging(ctx, behind, err)
}

// refreshAfterMove is Newer for a view. All its states must be taken anew then: they may be from before the move.
func (v *view) refreshAfterMove(ctx context.Context, positions map[string]ReadPosition) (behind map[string]uint64, err error) {
	behind = map[string]uint64{}
	for name, s := range positions {
		behind[name] = s.Index
	}
	return behind, v.s.Newer(ctx)
}

// positions returns those of the view's states of some shards.
func (v *view) positions(names []string) map[string]ReadPosition {
	positions := map[string]ReadPosition{}
	for _, name := range names {
		if f := v.remote(name); f != nil {
			positions[name] = f.position
		} else {
			positions[name] = ReadPositionOf(v.View, v.collection)
		}
	}
	return positions
}

// reopenLagging takes the states anew that are behind others, and returns whether there are none.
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

// reopen takes another state of a shard, which has at least an index.
func (v *view) reopen(ctx context.Context, name string, index uint64) error {
	want := contract.Consistency{Level: contract.Session, MinIndex: index}
	if v.want.Level == contract.Local {
		want = v.want
	}
	if f := v.remote(name); f != nil {
		f.close()
		f.id, f.node, f.want = 0, nil, want
		return nil
	}
	g, err := v.s.servingGroup()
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
