package shards

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// localNode is what all parts of Shards share: this node's options, its connections to other nodes, its Raft group,
// and the lifetime of its goroutines. Each part embeds it. The fields above group are set by Open and never change.
type localNode struct {
	o     Options
	log   *slog.Logger
	conns *peers.Multiplexer
	// ctx is cancelled by Shards.Close.
	ctx    context.Context
	cancel context.CancelFunc

	group atomic.Pointer[Group] // nil until Shards.Start

	runMu   sync.Mutex // guards closed, so that no goroutine is added to running once awaitGoroutines waits for it
	closed  bool
	running sync.WaitGroup
}

func newLocalNode(o Options) *localNode {
	ln := &localNode{o: o, log: o.Logger.With("component", "shards")}
	ln.ctx, ln.cancel = context.WithCancel(context.Background())
	return ln
}

// run starts f in a goroutine that Close cancels and waits for. After Close, f is not called.
func (ln *localNode) run(f func(context.Context)) {
	ln.runMu.Lock()
	defer ln.runMu.Unlock()
	if !ln.closed {
		ln.running.Go(func() { f(ln.ctx) })
	}
}

// awaitGoroutines waits for the goroutines that run has started, and lets it start no more.
func (ln *localNode) awaitGoroutines() {
	ln.runMu.Lock()
	ln.closed = true
	ln.runMu.Unlock()
	ln.running.Wait()
}

// startedGroup returns this node's Raft group, even if its shard is excluded. It fails with contract.ErrNotReady before
// Start. Whatever serves clients uses shardClient.servingGroup instead.
func (ln *localNode) startedGroup() (Group, error) {
	if g := ln.group.Load(); g != nil {
		return *g, nil
	}
	return nil, contract.ErrNotReady
}

// describeShard returns the catalog entry for this node's shard, with its current members.
func (ln *localNode) describeShard(g Group) *command.Shard {
	out := &command.Shard{
		Name: ln.o.Name, ClusterId: ln.o.State.ClusterID(), EndIndex: ln.o.State.LastRecovery().GetEndIndex(),
	}
	for _, m := range g.Members() {
		out.Nodes = append(out.Nodes, &command.Member{
			NodeId: m.ID, RaftAddr: m.RaftAddr, HttpAddr: m.HTTPAddr, Learner: m.Learner,
		})
	}
	return out
}

// ownIdentity returns the identity of this node's shard, or nil if its state has no id or no slot assignment yet.
func (ln *localNode) ownIdentity() *shardIdentity {
	state := ln.o.State
	name, has := state.Shard()
	if name == "" || state.ClusterID() == "" {
		return nil
	}
	return &shardIdentity{name, state.ClusterID(), state.Replaces(), state.LastRecovery().GetRestoredMs(), has}
}

func (ln *localNode) onName(context.Context, *empty) (*nameResponse, error) {
	level, _ := ln.o.State.Level()
	return &nameResponse{Shard: ln.o.Name, Level: level}, nil
}

// now returns the time against which this node checks expiry.
func (ln *localNode) now() time.Time {
	if ln.o.Now == nil {
		return time.Now()
	}
	return ln.o.Now()
}
