package shards

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// Backups and purges are jobs that span all shards. Packages above this one run them, and this file only carries their
// RPCs between nodes.

// jobRoute is the route of one kind of job. Requests and responses are JSON that only the job's handler understands.
type jobRoute struct {
	name string
	// admit returns an error while this node must not serve the route.
	admit   func() error
	handler atomic.Pointer[jobHandler] // nil until the job's package has registered
}

type jobHandler = func(ctx context.Context, request json.RawMessage) (response any, err error)

func (j *jobRoute) register(h jobHandler) { j.handler.Store(&h) }

// serve passes a request to the handler.
func (j *jobRoute) serve(ctx context.Context, in *json.RawMessage) (*any, error) {
	h := j.handler.Load()
	if h == nil {
		return nil, contract.ErrNotReady
	}
	if err := j.admit(); err != nil {
		return nil, err
	}
	out, err := (*h)(ctx, *in)
	return &out, err
}

// callHere serves a request of this node. It encodes request and response as an RPC does, so that the caller and the
// handler need no special case.
func (j *jobRoute) callHere(ctx context.Context, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	body, err = peers.JSON(j.name, j.serve)(ctx, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// BackupHandler serves an RPC about backups. Request and response are JSON.
type BackupHandler func(ctx context.Context, request json.RawMessage) (response any, err error)

// ServeBackups sets the handler that CallBackups reaches on this node.
func (s *Shards) ServeBackups(h BackupHandler) { s.backups.register(h) }

// CallBackups sends a request to the BackupHandler of a node of any shard, which may be this node. If node is "", the
// request must change nothing, and goes to any node of the shard.
func (s *Shards) CallBackups(ctx context.Context, shard, node string, in, out any) error {
	thisNodeWillDo := node == "" || node == s.o.NodeID
	if shard == s.o.Name && thisNodeWillDo {
		return s.backups.callHere(ctx, in, out)
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	member := s.findNode(ctx, shard, node)
	switch {
	case node == "":
		body, _, err = s.client.remote(shard).call(ctx, routeBackup, body, true)
	case member == nil:
		err = fmt.Errorf("the catalog doesn't have node %s of shard %s yet", node, shard)
	default:
		body, err = s.client.remote(shard).callNode(ctx, member, routeBackup, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// findNode is awaitMember, but looks in this node's own Raft group first: the catalog of a cluster with one shard lists
// no nodes.
func (s *Shards) findNode(ctx context.Context, shard, node string) *command.Member {
	if group, err := s.client.servingGroup(); err == nil && shard == s.o.Name {
		for _, member := range s.client.describeShard(group).GetNodes() {
			if member.GetNodeId() == node {
				return member
			}
		}
	}
	return s.catalog.awaitMember(ctx, shard, node)
}

// awaitMember returns the named node of a shard from the catalog, or any of the shard's nodes if node is "". It waits
// briefly for the node to appear before it returns nil, because a node that has just joined or was restored may become
// the backup node before its leader has reported it to the catalog.
func (lc *localCatalog) awaitMember(ctx context.Context, shard, node string) *command.Member {
	const reportWait = 2 * time.Second // several polls of the catalog
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	for {
		for _, member := range findShard(lc.current(), shard).GetNodes() {
			if node == "" || member.GetNodeId() == node {
				return member
			}
		}
		if !contract.Pause(ctx, retryPause) {
			return nil
		}
	}
}

// PurgeHandler serves an RPC of a purge. Request and response are JSON.
type PurgeHandler func(ctx context.Context, request json.RawMessage) (response any, err error)

// ServePurge sets the handler that CallPurge reaches on this node.
func (s *Shards) ServePurge(h PurgeHandler) { s.purges.register(h) }

// CallPurge sends a request to the PurgeHandler of a node of any shard, which may be this node.
func (s *Shards) CallPurge(ctx context.Context, n Node, in, out any) error {
	if n.ID == s.o.NodeID {
		return s.purges.callHere(ctx, in, out)
	}
	return s.o.Endpoint.Call(ctx, n.RaftAddr, n.ID, routePurge, in, out)
}
