package shards

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// A token is revoked in the default shard, and works in each other shard until that has a new copy of the catalog. This
// file finds out which shards have one.

type revocationRequest struct {
	Token string `json:"token"` // the id
}

type revocationResponse struct {
	// Accepted is true if the node still has the token, because it can't catch up with the default shard.
	Accepted bool `json:"accepted,omitempty"`
}

// ConfirmRevocation makes all shards learn that the default shard has revoked a token, and returns the names of those
// that don't confirm it within a few seconds. A shard confirms if its leader, which checks every write, refuses the
// token, and so do all its nodes that respond. A follower that is down therefore doesn't stand in the way.
func (s *Shards) ConfirmRevocation(ctx context.Context, token string) (unconfirmed []string) {
	if !s.catalog.several() {
		return nil
	}
	c := s.catalog.current()
	names := liveShards(c)
	confirmed := make([]bool, len(names))
	var wait sync.WaitGroup
	for i, name := range names {
		wait.Go(func() {
			confirmed[i] = s.nodesRefuse(ctx, findShard(c, name), token) && s.leaderRefuses(ctx, name, token)
		})
	}
	wait.Wait()
	for i, name := range names {
		if !confirmed[i] {
			unconfirmed = append(unconfirmed, name)
		}
	}
	return unconfirmed
}

// nodesRefuse tells a shard's nodes of a revocation, and returns false if one of them responds that it still accepts
// the token.
func (s *Shards) nodesRefuse(ctx context.Context, shard *command.Shard, token string) bool {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	in := &revocationRequest{Token: token}
	var accepted atomic.Bool
	var wait sync.WaitGroup
	for _, n := range shard.GetNodes() {
		wait.Go(func() {
			out := new(revocationResponse)
			var err error
			if n.GetNodeId() == s.o.NodeID {
				out, err = s.onRevocation(ctx, in)
			} else {
				err = s.conns.CallJSON(ctx, n.GetRaftAddr(), n.GetNodeId(), routeRevocation, in, out)
			}
			if err == nil && out.Accepted {
				accepted.Store(true)
			}
		})
	}
	wait.Wait()
	return !accepted.Load()
}

// onRevocation serves routeRevocation. It responds before the caller gives up, who would take this node to be down.
func (s *Shards) onRevocation(ctx context.Context, in *revocationRequest) (*revocationResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout/2)
	defer cancel()
	isRevoked := func(t *command.Token) bool { return t.GetId() == in.Token }
	for slices.ContainsFunc(s.catalog.tokens(), isRevoked) {
		if ctx.Err() != nil {
			return &revocationResponse{Accepted: true}, nil
		}
		if s.syncer.refreshLinearizable(ctx) != nil || slices.ContainsFunc(s.catalog.tokens(), isRevoked) {
			contract.Pause(ctx, retryPause)
		}
	}
	return &revocationResponse{}, nil
}

// leaderRefuses proposes a no-op with the token until the shard's leader refuses it. That needs no RPC of its own, so
// it also works if the leader runs a release without routeRevocation.
func (s *Shards) leaderRefuses(ctx context.Context, shard, token string) bool {
	if shard == Default {
		return true // its leader has applied the revocation
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	for {
		noOp := &command.Command{Op: &command.Command_Forget{Forget: &command.Forget{}}}
		_, err := s.client.proposeOnce(ctx, shard, contract.Write{Token: token, Authenticated: true}, noOp)
		if errors.Is(err, contract.ErrToken) {
			return true
		}
		if !contract.Pause(ctx, pollInterval) {
			return false
		}
	}
}
