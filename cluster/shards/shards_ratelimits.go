package shards

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// usageInterval is how often a leader reports rate limit usage to the other shards. For this long a client can
	// write at its full rate in every shard; its later writes are delayed to make up for the excess.
	usageInterval = 100 * time.Millisecond
	// usagePerRequest bounds the number of collections and tokens in one usageRequest.
	usagePerRequest = 10_000
)

type usageRequest struct {
	Used []contract.Use `json:"used"`
}

// shareUsageLoop makes the rate limits apply to the cluster as a whole. Each shard's leader enforces the full limit and
// broadcasts what it has admitted, and the other shards subtract that from their own token buckets.
func (s *Shards) shareUsageLoop(ctx context.Context) {
	for contract.Pause(ctx, usageInterval) {
		g, err := s.startedGroup()
		if err != nil {
			return
		}
		applied, _ := s.o.State.Applied()
		all := g.TakeUse()
		for used := range slices.Chunk(all, usagePerRequest) {
			s.broadcastUsage(ctx, &usageRequest{used})
		}
		if len(all) == 0 {
			_ = s.o.State.WaitApplied(ctx, applied+1) // a write that is charged becomes an entry
		}
	}
}

// broadcastUsage sends usage to every node of the other shards, because any of them may become leader. Delivery is best
// effort: a node that can't be reached never learns of this usage.
// It waits for at most pollInterval, so that a far or frozen node doesn't delay the next broadcast to the others.
func (s *Shards) broadcastUsage(ctx context.Context, in *usageRequest) {
	waiting, stopWaiting := context.WithTimeout(ctx, pollInterval)
	defer stopWaiting()
	s.run(func(ctx context.Context) {
		defer stopWaiting()
		s.sendUsage(ctx, in)
	})
	<-waiting.Done()
}

// sendUsage makes the RPCs of one broadcast.
func (s *Shards) sendUsage(ctx context.Context, in *usageRequest) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for _, shard := range s.catalog.current().GetShards() {
		if shard.GetName() == s.o.Name {
			continue
		}
		for _, n := range shard.GetNodes() {
			wait.Go(func() {
				_ = s.o.Endpoint.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), routeUsage, in, &empty{})
			})
		}
	}
	wait.Wait()
}

func (s *Shards) onUsage(_ context.Context, in *usageRequest) (*empty, error) {
	g, err := s.client.servingGroup()
	if err == nil {
		g.AddUse(in.Used)
	}
	return &empty{}, err
}
