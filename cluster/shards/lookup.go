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

// authoritative reports whether what isn't in the slot is nowhere. left is the number of the move with which the slot leaves
// another shard, where it isn't either; 0: no other one was asked.
func (s Slot) authoritative(leftIn uint64) bool {
	return s.Here && s.Leaving == 0 || s.Arriving != 0 && s.Arriving == leftIn
}

// lookupResult is what a shard has of a document.
type lookupResult struct {
	Document *snippet.Document `json:"document,omitempty"`
	IDEntry  snippet.Owner     `json:"signpost,omitzero"` // the owner at whose home it may be
	Slot     Slot              `json:"slot,omitzero"`     // if there is neither
}

// empty reports whether there is neither the document nor a signpost.
func (f *lookupResult) empty() bool { return f.Document == nil && f.IDEntry.IsZero() }

// lookup looks for a document that has its place, or a signpost, in a slot.
func lookup(v View, collection string, slot byte, id string) (*lookupResult, error) {
	f := &lookupResult{}
	coll, err := v.Collection(collection)
	if coll != nil && err == nil {
		f.Document, err = v.Document(coll.ID, id)
		if f.Document == nil && err == nil && slot == command.Slot(collection, id) { // not at the owner's home
			f.IDEntry, err = v.IDEntry(coll.ID, id)
		}
	}
	if f.empty() {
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
	state := findShard(s.catalog(), s.o.Name).GetState()
	switch {
	case s.o.Name == Default || state == command.ShardState_DRAINING:
		return nil
	case state == command.ShardState_DRAINED:
		return fmt.Errorf("%w: its shard %s was drained, so the node can be stopped", contract.ErrNotReady, s.o.Name)
	case s.initialized.Load(), state == command.ShardState_ACTIVE && s.o.State.Closed(): // reads wait until it is open
		return nil
	}
	has := 0
	for slot := range slotCount {
		if in := own.Slot(byte(slot)); in.Here || in.Arriving != 0 {
			has++
		}
	}
	if 0 < has && has < slotCount { // it has all as long as it doesn't know of the others
		s.initialized.Store(true)
		return nil
	}
	return fmt.Errorf("%w: its shard %s is joining the cluster", contract.ErrNotReady, s.o.Name)
}

// shardReader is the state of one shard.
type shardReader interface {
	lookup(ctx context.Context, collection string, slot byte, id string) (*lookupResult, error)
	snippets(ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool) (
		[]snippet.Snippet, error)
	close()
}

// localReader is the state of this node's shard.
type localReader struct {
	v    *View // replaced by a newer one if it has to wait
	s    *Shards
	want contract.Consistency
}

func (o localReader) lookup(ctx context.Context, collection string, slot byte, id string) (f *lookupResult, err error) {
	if *o.v, err = o.s.awaitUnlocked(ctx, *o.v, o.want, collection, id); err != nil {
		return nil, err
	}
	return lookup(*o.v, collection, slot, id)
}

func (o localReader) snippets(
	ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	coll, err := (*o.v).Collection(collection)
	if err != nil || coll == nil {
		return nil, err
	}
	return (*o.v).Snippets(ctx, coll.ID, d, from, limit, withVectors)
}

func (o localReader) close() { (*o.v).Close() }

// openReader returns a new state of a shard.
func (s *Shards) openReader(ctx context.Context, shard string, c contract.Consistency) (shardReader, error) {
	if shard != s.o.Name {
		return &remoteView{shard: s.remote(shard), want: c}, nil
	}
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	v, err := g.ReadView(ctx, c)
	if err != nil {
		return nil, err
	}
	return localReader{&v, s, c}, nil
}

// lookup looks for a document in the shard that has a slot and, while the slot moves, in the one that gets it. A document
// never moves back, so it isn't missed.
func (v *view) lookup(ctx context.Context, slot byte, id string) (*lookupResult, error) {
	for {
		c := v.s.catalog()
		name, target := shardOf(c, slot), targetOf(c, slot)
		reader := v.reader(name)
		f, err := reader.lookup(ctx, v.collection, slot, id)
		if err != nil {
			return nil, err
		}
		if !f.empty() || f.Slot.authoritative(0) {
			v.setLocation(id, name, reader)
			return f, nil
		}
		want := contract.Consistency{Level: contract.Linearizable}
		if v.want.Level == contract.Local {
			want = v.want
		}
		if reader, err = v.s.openReader(ctx, target, want); err != nil {
			return nil, err
		}
		v.extra = append(v.extra, reader)
		leftIn := f.Slot.Leaving
		if f, err = reader.lookup(ctx, v.collection, slot, id); err != nil {
			return nil, err
		}
		if !f.empty() || f.Slot.authoritative(leftIn) || v.want.Level == contract.Local {
			v.setLocation(id, target, reader)
			return f, nil
		}
		if err := v.s.refreshAfterPause(ctx); err != nil {
			return nil, fmt.Errorf("%w: %v", contract.ErrBehind, err)
		}
	}
}

// location is where a view has found a document.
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
