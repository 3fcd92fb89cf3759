package shards

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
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

// catalogFreshness tracks when the default shard last confirmed this node's copy of the catalog.
type catalogFreshness struct {
	mu        sync.Mutex // guards the fields below
	since     time.Time  // the last confirmation or, before the first, the start of the node
	confirmed bool
	// hints are the default shard's nodes according to the last gossip since the last confirmation.
	hints []*command.Member
}

func (f *catalogFreshness) confirm() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.since, f.confirmed, f.hints = time.Now(), true, nil
}

// catalogAge returns for how long the default shard has not confirmed this node's catalog, and whether that is at least
// limit. A copy from before the node's start is of unknown age, and exceeds any limit.
func (s *Shards) catalogAge(limit time.Duration) (age time.Duration, exceeds bool) {
	if s.o.Name == Default {
		return 0, false
	}
	f := &s.freshness
	f.mu.Lock()
	defer f.mu.Unlock()
	age = time.Since(f.since)
	return age, age >= limit || !f.confirmed
}

// addShardProblems adds to this node's status what its Raft group doesn't know: that its shard is excluded, that its
// copy of the catalog is stale, or that its migration waits for a format level.
func (s *Shards) addShardProblems(n *wire.NodeStatus) {
	if err := s.Excluded(); err != nil {
		n.Errors = append(n.Errors, err.Error())
	} else if age, stale := s.catalogAge(s.o.staleAfter); stale {
		n.StaleCatalog = true
		n.Errors = append(n.Errors, fmt.Sprintf("it has not reached shard %s for %v, so its copy of the catalog and "+
			"the tokens is stale", Default, age.Round(time.Second)))
	}
	if err := s.migration.waitsFor.Load(); err != nil {
		n.Errors = append(n.Errors, err.Error())
	}
}

// gossip is the request and the response of routeGossip. A node whose own catalog is stale leaves it empty.
type gossip struct {
	// Catalog is the sender's encoded command.Catalog, without the tokens and the rate limits.
	Catalog []byte `json:"catalog,omitempty"`
}

// gossipLoop spreads the addresses of the default shard, for nodes that can't poll it because all its nodes have moved.
// The leader of the default shard pushes its catalog to all other shards' nodes, and a node whose polls fail pulls the
// catalogs of the nodes that it knows.
func (s *Shards) gossipLoop(ctx context.Context) {
	for contract.Pause(ctx, gossipEvery*s.o.pollInterval) {
		g, err := s.servingGroup()
		if err == nil && (s.pollsFail() || s.o.Name == Default && g.Leader().Self) {
			s.gossipWithAll(ctx)
		}
	}
}

// pollsFail reports whether this node's last few polls for the catalog have failed.
func (s *Shards) pollsFail() bool {
	_, failing := s.catalogAge(gossipEvery * s.o.pollInterval)
	return failing
}

func (s *Shards) gossipWithAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	own, err := s.ownGossip()
	if err != nil {
		return
	}
	var wait sync.WaitGroup
	for _, shard := range s.catalog().GetShards() {
		if shard.GetName() == Default || shard.GetState() == command.ShardState_DRAINED {
			continue
		}
		for _, n := range shard.GetNodes() {
			if n.GetNodeId() == s.o.NodeID {
				continue
			}
			wait.Go(func() {
				var other gossip
				if s.conns.CallJSON(ctx, n.GetRaftAddr(), n.GetNodeId(), routeGossip, own, &other) == nil {
					s.learn(&other)
				}
			})
		}
	}
	wait.Wait()
}

func (s *Shards) ownGossip() (*gossip, error) {
	if s.pollsFail() {
		return &gossip{}, nil
	}
	c := s.catalog()
	raw, err := encode(&command.Catalog{Version: c.GetVersion(), Shards: c.GetShards()})
	return &gossip{Catalog: raw}, err
}

// onGossip serves routeGossip. Only a pull gets this node's catalog in return.
func (s *Shards) onGossip(_ context.Context, in *gossip) (*gossip, error) {
	if len(in.Catalog) == 0 {
		return s.ownGossip()
	}
	s.learn(in)
	return &gossip{}, nil
}

// learn takes the default shard's addresses from another node's catalog, if this node's own polls fail. They are only
// hints for the next poll, whose handshake checks who is there (R3). learn also notes if the other catalog has replaced
// or removed this node's shard, because the node may be unable to reach the default shard at any address.
func (s *Shards) learn(in *gossip) {
	other := new(command.Catalog)
	if !s.pollsFail() || proto.Unmarshal(in.Catalog, other) != nil || findShard(other, Default) == nil {
		return
	}
	s.freshness.mu.Lock()
	s.freshness.hints = findShard(other, Default).GetNodes()
	s.freshness.mu.Unlock()
	if other.GetVersion() > s.catalog().GetVersion() {
		if why := s.checkOwnEntry(other); why != nil {
			s.reject(why)
		}
	}
}

// defaultNodes returns the nodes at which to poll the default shard: first those at the addresses from gossip, then
// those in the catalog.
func (s *Shards) defaultNodes() []*command.Member {
	known := s.remote(Default).candidates(routeCatalog)
	s.freshness.mu.Lock()
	defer s.freshness.mu.Unlock()
	moved := slices.DeleteFunc(slices.Clone(s.freshness.hints), func(hint *command.Member) bool {
		return slices.ContainsFunc(known, func(n *command.Member) bool {
			return n.GetNodeId() == hint.GetNodeId() && n.GetRaftAddr() == hint.GetRaftAddr()
		})
	})
	return append(moved, known...)
}

// reject excludes this node's shard until the default shard admits it again. It also clears the shard's Raft group in
// the copy of the catalog, so that the node is still excluded after a restart at which it can't reach the default shard.
func (s *Shards) reject(why error) {
	s.rejection.Store(&why)
	current := s.catalogCopy.Load()
	if findShard(current, s.o.Name).GetClusterId() == "" {
		return
	}
	next := proto.CloneOf(current)
	findShard(next, s.o.Name).ClusterId = ""
	raw, err := encode(next)
	if err == nil {
		err = s.storeCopy(raw)
	}
	if err != nil {
		s.log.Warn("can't record that this node's shard is excluded", "error", err)
	}
}
