package storage

import (
	"bytes"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// settledState has what all views between two commits would otherwise read from RocksDB again and again. Each commit
// makes a new one, so nothing in it is ever invalidated.
type settledState struct {
	position Position
	// collection is the last one that the commit has written or a view has read, or nil. It never changes, so readers
	// get copies.
	collection atomic.Pointer[snippet.Collection]
}

// settle returns the state after the batch's commit. The next request usually needs the collection that it has written.
func (b *Batch) settle(at Position) *settledState {
	state := &settledState{position: at}
	// b.collection may be from an earlier batch, or have been rolled back or deleted since.
	r := b.overlays[cfMeta].lookup(appendCollectionKey(b.key(), b.collection.Name))
	if r.state == written && bytes.Equal(b.value(&r), b.collectionRow) {
		state.collection.Store(new(b.collection))
	}
	return state
}

// newSnapshot takes a RocksDB snapshot. state is nil if a commit was being written meanwhile, because the snapshot may
// or may not have that one. This works like a seqlock: DB.settled is nil during the write, and new after it.
func (db *DB) newSnapshot() (snap *rocks.Snapshot, state *settledState) {
	state = db.settled.Load()
	snap = db.rocks.NewSnapshot()
	if db.settled.Load() != state {
		return snap, nil
	}
	return snap, state
}

// collection returns a collection by name, or nil.
func (s session) collection(name string) (*snippet.Collection, error) {
	state := s.v.settled
	if state == nil {
		return readCollection(s, name)
	}
	if c := state.collection.Load(); c != nil && c.Name == name {
		return new(*c), nil
	}
	c, err := readCollection(s, name)
	if c != nil {
		state.collection.Store(new(*c))
	}
	return c, err
}
