package shards

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Slot is what the state of a shard says about a slot.
type Slot struct {
	// Here is true if the shard has the slot, which may be leaving.
	Here bool `json:"here,omitempty"`
	// Leaving and Arriving are the number of the move; 0: the slot doesn't.
	Leaving  uint64 `json:"leaving,omitempty"`
	Arriving uint64 `json:"arriving,omitempty"`
}

// final reports whether what isn't in the slot is nowhere. left is the number of the move with which the slot leaves
// another shard, where it isn't either; 0: no other one was asked.
func (s Slot) final(left uint64) bool {
	return s.Here && s.Leaving == 0 || s.Arriving != 0 && s.Arriving == left
}

// found is what a shard has of a document.
type found struct {
	Document *snippet.Document `json:"document,omitempty"`
	IDEntry  snippet.Owner     `json:"signpost,omitzero"` // the owner at whose home it may be
	Slot     Slot              `json:"slot,omitzero"`     // if there is neither
}

// nothing reports whether there is neither the document nor a signpost.
func (f *found) nothing() bool { return f.Document == nil && f.IDEntry.IsZero() }

// look looks for a document that has its place, or a signpost, in a slot.
func look(v View, collection string, slot byte, id string) (*found, error) {
	f := &found{}
	coll, err := v.Collection(collection)
	if coll != nil && err == nil {
		f.Document, err = v.Document(coll.ID, id)
		if f.Document == nil && err == nil && slot == command.Slot(collection, id) { // not at the owner's home
			f.IDEntry, err = v.IDEntry(coll.ID, id)
		}
	}
	if f.nothing() {
		f.Slot = v.Slot(slot)
	}
	return f, err
}

// Serves returns an error if this node can't serve clients, because its shard hasn't got the collections, given a state
// of that: the shard is new, or was drained. It gets them before its first slot.
func (s *Shards) Serves(own View) error {
	if err := s.Excluded(); err != nil {
		return err
	}
	state := find(s.catalog(), s.o.Name).GetState()
	switch {
	case s.o.Name == Default || state == command.ShardState_DRAINING:
		return nil
	case state == command.ShardState_DRAINED:
		return fmt.Errorf("%w: its shard %s was drained, so the node can be stopped", contract.ErrNotReady, s.o.Name)
	case s.serves.Load(), state == command.ShardState_ACTIVE && s.o.State.Closed(): // reads wait until it is open
		return nil
	}
	has := 0
	for slot := range slots {
		if in := own.Slot(byte(slot)); in.Here || in.Arriving != 0 {
			has++
		}
	}
	if 0 < has && has < slots { // it has all as long as it doesn't know of the others
		s.serves.Store(true)
		return nil
	}
	return fmt.Errorf("%w: its shard %s is joining the cluster", contract.ErrNotReady, s.o.Name)
}

// source is the state of one shard.
type source interface {
	look(ctx context.Context, collection string, slot byte, id string) (*found, error)
	snippets(ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool) (
		[]snippet.Snippet, error)
	close()
}

// ownView is the state of this node's shard.
type ownView struct {
	v    *View // replaced by a newer one if it has to wait
	s    *Shards
	want contract.Consistency
}

func (o ownView) look(ctx context.Context, collection string, slot byte, id string) (f *found, err error) {
	if *o.v, err = o.s.unlocked(ctx, *o.v, o.want, collection, id); err != nil {
		return nil, err
	}
	return look(*o.v, collection, slot, id)
}

func (o ownView) snippets(
	ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	coll, err := (*o.v).Collection(collection)
	if err != nil || coll == nil {
		return nil, err
	}
	return (*o.v).Snippets(ctx, coll.ID, d, from, limit, withVectors)
}

func (o ownView) close() { (*o.v).Close() }

// open returns a new state of a shard.
func (s *Shards) open(ctx context.Context, shard string, c contract.Consistency) (source, error) {
	if shard != s.o.Name {
		return &farView{shard: s.shard(shard), want: c}, nil
	}
	g, err := s.own()
	if err != nil {
		return nil, err
	}
	v, err := g.ReadView(ctx, c)
	if err != nil {
		return nil, err
	}
	return ownView{&v, s, c}, nil
}

// look looks for a document in the shard that has a slot and, while the slot moves, in the one that gets it. A document
// never moves back, so it isn't missed.
func (v *view) look(ctx context.Context, slot byte, id string) (*found, error) {
	for {
		c := v.s.catalog()
		name, next := shardOf(c, slot), nextOf(c, slot)
		in := v.source(name)
		f, err := in.look(ctx, v.collection, slot, id)
		if err != nil {
			return nil, err
		}
		if !f.nothing() || f.Slot.final(0) {
			v.foundIn(id, name, in)
			return f, nil
		}
		want := contract.Consistency{Level: contract.Linearizable}
		if v.want.Level == contract.Local {
			want = v.want
		}
		if in, err = v.s.open(ctx, next, want); err != nil {
			return nil, err
		}
		v.opened = append(v.opened, in)
		left := f.Slot.Leaving
		if f, err = in.look(ctx, v.collection, slot, id); err != nil {
			return nil, err
		}
		if !f.nothing() || f.Slot.final(left) || v.want.Level == contract.Local {
			v.foundIn(id, next, in)
			return f, nil
		}
		if err := v.s.newer(ctx); err != nil {
			return nil, fmt.Errorf("%w: %v", contract.ErrBehind, err)
		}
	}
}

// whereabouts is where a view has found a document.
type whereabouts struct {
	shard string
	source
}

func (v *view) foundIn(id, shard string, in source) {
	if v.where == nil {
		v.where = map[string]whereabouts{}
	}
	v.where[id] = whereabouts{shard, in}
}
