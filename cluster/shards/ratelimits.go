package shards

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// usageInterval is how often a leader tells the other shards what writes have taken from their rate limits. So long
	// may a client write at its full rate in each shard; later it waits for that.
	usageInterval = 100 * time.Millisecond
	// usagePerRequest is how many collections and tokens one message has.
	usagePerRequest = 10_000
)

type usageRequest struct {
	Used []contract.Use `json:"used"`
}

// shareUsageLoop tells all nodes of other shards what writes have taken from their rate limits in this one. Any of those
// nodes may lead, now or soon. One that can't be reached doesn't learn it.
func (s *Shards) shareUsageLoop(ctx context.Context) {
	for contract.Pause(ctx, usageInterval) {
		g, err := s.startedGroup()
		if err != nil {
			return
		}
		for used := range slices.Chunk(g.TakeUse(), usagePerRequest) {
			s.broadcastUsage(ctx, &usageRequest{used})
		}
	}
}

func (s *Shards) broadcastUsage(ctx context.Context, in *usageRequest) {
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	var wait sync.WaitGroup
	for _, shard := range s.catalog().GetShards() {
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
	g, err := s.servingGroup()
	if err == nil {
		g.AddUse(in.Used)
	}
	return &empty{}, err
}
