package fsm

import (
	"context"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// View is a view of a committed state. Readers share it until the next commit, because making one costs as much
// as reading a document.
type View struct {
	*storage.View
	// users counts the readers, and the FSM as long as it gives this view to new ones.
	users atomic.Int64
	// collection is the last one that was read. Most readers begin with the same one.
	collection atomic.Pointer[snippet.Collection]
	shard      *shard // nil in a cluster without shards
	notifier   *feed.Notifier
}

// Loading returns how many collections are still waiting for their vectors to be loaded into memory after the start.
func (f *FSM) Loading() int { return f.store.Loading() }

// share adds a user. It returns false if the last one has left.
func (v *View) share() bool {
	for n := v.users.Load(); n > 0; n = v.users.Load() {
		if v.users.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// Close must be called once by each user.
func (v *View) Close() {
	if v != nil && v.users.Add(-1) == 0 {
		v.View.Close()
	}
}

// Collection returns a collection by name, or nil. The caller must not change it.
func (v *View) Collection(name string) (*snippet.Collection, error) {
	if c := v.collection.Load(); c != nil && c.Name == name {
		return c, nil
	}
	c, err := v.View.Collection(name)
	v.collection.Store(c)
	return c, err
}

// Part is this shard's part in a search of several.
type Part struct {
	*storage.Part
	// State is what the search sees. It is closed with the part.
	State *View
}

// Part begins a search in the newest state, for a search of several shards. The caller closes it. See
// storage.Store.Part.
func (f *FSM) Part(ctx context.Context, collection string, q *snippet.Search) (*Part, error) {
	p, err := f.store.Part(ctx, collection, q)
	if err != nil {
		return nil, err
	}
	state := &View{View: p.View(), notifier: &f.notifier}
	// As in View. Otherwise, the next view could be older than this search.
	err = f.WaitApplied(ctx, state.Position().Index)
	if err == nil && f.now.Load().sys.shard != nil {
		state.shard, err = shardAt(state.View, f.now.Load())
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return &Part{p, state}, nil
}
