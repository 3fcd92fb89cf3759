package shards

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// shareEvery is how often a leader tells the other shards what writes have taken from their rate limits. So long
	// may a client write at its full rate in each shard; later it waits for that.
	shareEvery = 100 * time.Millisecond
	// sharedAtOnce is how many collections and tokens one message has.
	sharedAtOnce = 10_000
)

type useRequest struct {
	Used []contract.Use `json:"used"`
}

// shareUse tells all nodes of other shards what writes have taken from their rate limits in this one. Any of those
// nodes may lead, now or soon. One that can't be reached doesn't learn it.
func (s *Shards) shareUse(ctx context.Context) {
	for contract.Pause(ctx, shareEvery) {
		g, err := s.started()
		if err != nil {
			return
		}
		for used := range slices.Chunk(g.TakeUse(), sharedAtOnce) {
			s.tellUse(ctx, &useRequest{used})
		}
	}
}

func (s *Shards) tellUse(ctx context.Context, in *useRequest) {
	ctx, cancel := context.WithTimeout(ctx, lookEvery)
	defer cancel()
	var wait sync.WaitGroup
	for _, shard := range s.catalog().GetShards() {
		if shard.GetName() == s.o.Name {
			continue
		}
		for _, n := range shard.GetNodes() {
			wait.Go(func() {
				_ = s.o.Endpoint.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), routeUse, in, &empty{})
			})
		}
	}
	wait.Wait()
}

func (s *Shards) onUse(_ context.Context, in *useRequest) (*empty, error) {
	g, err := s.own()
	if err == nil {
		g.AddUse(in.Used)
	}
	return &empty{}, err
}
