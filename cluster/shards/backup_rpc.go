package shards

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// The shards are backed up together, by a package above this one. This file only carries its RPCs between nodes.

// BackupHandler serves an RPC about backups. Request and response are JSON.
type BackupHandler func(ctx context.Context, request json.RawMessage) (response any, err error)

// ServeBackups sets the handler that CallBackups reaches on this node.
func (s *Shards) ServeBackups(h BackupHandler) { s.backupHandler.Store(&h) }

// onBackup serves routeBackup.
func (s *Shards) onBackup(ctx context.Context, in *json.RawMessage) (*any, error) {
	h := s.backupHandler.Load()
	if h == nil {
		return nil, contract.ErrNotReady
	}
	if err := s.Excluded(); err != nil {
		return nil, err
	}
	out, err := (*h)(ctx, *in)
	return &out, err
}

// CallBackups sends a request to the BackupHandler of a node of any shard, which may be this node. If node is "", the
// request must change nothing, and goes to any node of the shard.
func (s *Shards) CallBackups(ctx context.Context, shard, node string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	nodes := findShard(s.catalog(), shard).GetNodes()
	at := slices.IndexFunc(nodes, func(n *command.Member) bool { return n.GetNodeId() == node })
	switch {
	case shard == s.o.Name && (node == "" || node == s.o.NodeID):
		body, err = s.muxHandlers()[routeBackup](ctx, body)
	case node == "":
		body, _, err = s.remote(shard).call(ctx, routeBackup, body, true)
	case at < 0:
		err = fmt.Errorf("the catalog doesn't have node %s of shard %s yet", node, shard)
	default:
		body, err = s.remote(shard).callNode(ctx, nodes[at], routeBackup, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}
