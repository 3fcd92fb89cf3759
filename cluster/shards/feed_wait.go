package shards

import (
	"context"
	"encoding/json"
	"math"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/feed"
)

// Consumers wait on one feed.Notifier for each shard of their cursor. For its own shard, a node has the state
// machine's. For another shard it keeps a copy, which a single long poll updates while any consumer waits.

const (
	// watchTimeout is how long a node holds a long poll. Each new poll checks that the node still follows its leader.
	watchTimeout = 2 * time.Second
	// watchPause is the pause between two polls, which bounds their rate while the shard is busy.
	watchPause = 5 * time.Millisecond
)

// awaitChange implements Shards.AwaitChange.
func (cr *clusterReader) awaitChange(ctx context.Context, in *feed.Request) {
	wake := make(chan struct{}, 1)
	topics := in.Topics()
	for _, p := range in.Cursor.Positions {
		if p.Shard == cr.o.Name || p.Shard == "" {
			defer cr.o.State.Notifier().Subscribe(p.Complete(), wake, topics...)()
		} else {
			defer cr.client.remote(p.Shard).subscribe(p.Complete(), wake, topics)()
		}
	}
	select {
	case <-wake:
	case <-ctx.Done():
	}
}

// OtherShardsRead returns the positions at which the view has read other shards, for a wait for what follows them.
func (v *view) OtherShardsRead() (positions []feed.Position) {
	for name, remote := range v.remotes {
		if remote.position.Index > 0 {
			positions = append(positions, feed.Position{Shard: name, Start: remote.position.Index})
		}
	}
	return positions
}

// watch is this node's copy of another shard's notifier.
type watch struct {
	mu       sync.Mutex     // guards notifier
	notifier *feed.Notifier // nil unless pollEvents runs
}

// subscribe is feed.Notifier.Subscribe for the shard.
func (r *remoteShard) subscribe(after uint64, wake chan<- struct{}, topics []feed.Topic) (cancel func()) {
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	if r.watch.notifier == nil {
		n := new(feed.Notifier)
		n.Skip(after) // the first poll asks for the events after this index
		r.watch.notifier = n
		r.client.run(func(ctx context.Context) { r.pollEvents(ctx, n) })
	}
	return r.watch.notifier.Subscribe(after, wake, topics...)
}

// pollEvents keeps n up to date until it has no subscribers. If no node of the shard responds, it wakes them all, and
// their next read reports the failure.
func (r *remoteShard) pollEvents(ctx context.Context, n *feed.Notifier) {
	for {
		err := r.pollOnce(ctx, n)
		if err == nil {
			contract.Pause(ctx, watchPause)
		} else {
			contract.Pause(ctx, resendPause)
		}
		r.watch.mu.Lock()
		ends := err != nil || !n.Watched()
		if ends {
			r.watch.notifier = nil
		}
		r.watch.mu.Unlock()
		if ends {
			n.Skip(math.MaxUint64) // wakes all subscribers that are left
			return
		}
	}
}

func (r *remoteShard) pollOnce(ctx context.Context, n *feed.Notifier) error {
	body, err := json.Marshal(watchRequest{After: n.Last(feed.Anything)})
	if err != nil {
		return err
	}
	response, _, err := r.call(ctx, routeWatch, body, true)
	if err != nil {
		return err
	}
	var events feed.Events
	if err := json.Unmarshal(response, &events); err != nil {
		return err
	}
	n.Merge(events)
	return nil
}

// watchRequest is a long poll for the events after a log index.
type watchRequest struct {
	After uint64 `json:"after"`
}

// onWatch serves routeWatch. A node that is cut off from its leader refuses, so that the caller polls another one.
func (cr *clusterReader) onWatch(ctx context.Context, in *watchRequest) (*feed.Events, error) {
	g, err := cr.client.servingGroup()
	if err != nil {
		return nil, err
	}
	if !isCurrent(g.Ready()) {
		return nil, contract.ErrNotReady
	}
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	n := cr.o.State.Notifier()
	wake := make(chan struct{}, 1)
	defer n.Subscribe(in.After, wake, feed.Anything)()
	select {
	case <-wake:
	case <-ctx.Done():
	case <-cr.ctx.Done():
		return nil, contract.ErrNotReady
	}
	return new(n.Since(in.After)), nil
}
