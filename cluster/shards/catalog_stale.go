package shards

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
)

// A node that can't reach the default shard keeps serving with its copy of the catalog, because an outage of that shard
// must not stop the others. But the copy may hold revoked tokens, and may name a shard that has been replaced. So the
// node reports that its copy is stale, and gossips with the other nodes to find the default shard again.

const (
	// staleAfter is how long the default shard must have failed to confirm a copy of the catalog before the copy is
	// reported as stale. It is longer than an election.
	staleAfter = 10 * time.Second
	// gossipEvery is how often a node gossips, as a multiple of pollInterval.
	gossipEvery = 4
)

// gossip is the request and the response of routeGossip. A node whose own catalog is stale leaves it empty.
type gossip struct {
	// Catalog is the sender's encoded command.Catalog, without the tokens and the rate limits.
	Catalog []byte `json:"catalog,omitempty"`
}

// gossipLoop spreads the addresses of the default shard, for nodes that can't poll it because all its nodes have moved.
// The leader of the default shard pushes its catalog to all other shards' nodes, and a node whose polls fail pulls the
// catalogs of the nodes that it knows.
func (cs *catalogSyncer) gossipLoop(ctx context.Context) {
	for awaitTick(ctx, gossipEvery*cs.o.pollInterval) {
		g, err := cs.client.servingGroup()
		if err != nil {
			continue
		}
		pulls := cs.catalog.pollsFail()
		pushes := cs.o.Name == Default && g.Leader().Self
		if pulls || pushes {
			cs.gossipWithAll(ctx)
		}
	}
}

// gossipWithAll exchanges catalogs with all nodes outside the default shard, in parallel. The nodes of that shard have
// nothing to learn, and the polls try them anyway.
func (cs *catalogSyncer) gossipWithAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	own, err := cs.ownGossip()
	if err != nil {
		return
	}
	var wait sync.WaitGroup
	for _, shard := range cs.catalog.current().GetShards() {
		if shard.GetName() == Default || shard.GetState() == command.ShardState_DRAINED {
			continue
		}
		for _, n := range shard.GetNodes() {
			if n.GetNodeId() == cs.o.NodeID {
				continue
			}
			wait.Go(func() {
				var other gossip
				if cs.conns.CallJSON(ctx, n.GetRaftAddr(), n.GetNodeId(), routeGossip, own, &other) == nil {
					cs.catalog.learn(&other)
				}
			})
		}
	}
	wait.Wait()
}

// ownGossip returns what this node tells others. If its polls fail, that is nothing, so that stale addresses don't
// spread.
func (cs *catalogSyncer) ownGossip() (*gossip, error) {
	if cs.catalog.pollsFail() {
		return &gossip{}, nil
	}
	c := cs.catalog.current()
	raw, err := encode(&command.Catalog{Version: c.GetVersion(), Shards: c.GetShards()})
	return &gossip{Catalog: raw}, err
}

// onGossip serves routeGossip. Only a pull gets this node's catalog in return.
func (cs *catalogSyncer) onGossip(_ context.Context, in *gossip) (*gossip, error) {
	if len(in.Catalog) == 0 {
		return cs.ownGossip()
	}
	cs.catalog.learn(in)
	return &gossip{}, nil
}

// defaultNodes returns the nodes at which to poll the default shard: first those at the addresses from gossip, then
// those in the catalog.
func (cs *catalogSyncer) defaultNodes() []*command.Member {
	known := cs.client.remote(Default).candidates(routeCatalog)
	moved := slices.DeleteFunc(cs.catalog.hintedNodes(), func(hint *command.Member) bool {
		return slices.ContainsFunc(known, func(n *command.Member) bool {
			return n.GetNodeId() == hint.GetNodeId() && n.GetRaftAddr() == hint.GetRaftAddr()
		})
	})
	return append(moved, known...)
}
