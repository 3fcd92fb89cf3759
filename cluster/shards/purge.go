package shards

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A package above this one purges deleted data from all nodes. This file carries its RPCs, and has what it needs of the
// catalog and of other shards' documents.

// PurgeHandler serves an RPC of a purge. Request and response are JSON.
type PurgeHandler func(ctx context.Context, request json.RawMessage) (response any, err error)

// ServePurge sets the handler that CallPurge reaches on this node.
func (s *Shards) ServePurge(h PurgeHandler) { s.purgeHandler.Store(&h) }

// onPurge serves routePurge.
func (s *Shards) onPurge(ctx context.Context, in *json.RawMessage) (*any, error) {
	h := s.purgeHandler.Load()
	if h == nil {
		return nil, contract.ErrNotReady
	}
	if _, err := s.servingGroup(); err != nil {
		return nil, err
	}
	out, err := (*h)(ctx, *in)
	return &out, err
}

// Node is a member of a shard.
type Node struct {
	Shard    string `json:"shard"`
	ID       string `json:"id"`
	RaftAddr string `json:"raft"`
}

// CallPurge sends a request to the PurgeHandler of a node of any shard, which may be this node. contract.ErrOldRelease
// means that the node has no such handler.
func (s *Shards) CallPurge(ctx context.Context, n Node, in, out any) error {
	if n.ID != s.o.NodeID {
		return s.o.Endpoint.Call(ctx, n.RaftAddr, n.ID, routePurge, in, out)
	}
	body, err := json.Marshal(in)
	if err == nil {
		body, err = peers.JSON(routePurge, s.onPurge)(ctx, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// Layout is what a purge must know of the catalog.
type Layout struct {
	// Nodes are the members of all shards, as far as this node knows them.
	Nodes []Node
	// Former are the names of the shards that were drained or removed.
	Former []string
	// Move is the number of the latest migration, and Migrating is true until that has ended.
	Move      uint64
	Migrating bool
}

// Layout returns the layout of the cluster, by the newest catalog.
func (s *Shards) Layout(ctx context.Context) (Layout, error) {
	g, err := s.servingGroup()
	if err == nil && s.Several() {
		err = s.Refresh(ctx)
	}
	if err != nil {
		return Layout{}, err
	}
	c := s.catalogOrInitial(g)
	out := Layout{Move: c.GetMove(), Migrating: migrating(c)}
	for _, shard := range c.GetShards() {
		if shard.GetState() == command.ShardState_DRAINED {
			out.Former = append(out.Former, shard.GetName())
			continue
		}
		if shard.GetName() == s.o.Name { // the catalog may lag
			shard = s.describeShard(g)
		}
		for _, n := range shard.GetNodes() {
			out.Nodes = append(out.Nodes, Node{shard.GetName(), n.GetNodeId(), n.GetRaftAddr()})
		}
	}
	return out, nil
}

// ErrMigrating means that documents are moving between shards.
var ErrMigrating = errors.New("documents are moving between shards: try again when `snipctl status` shows no move")

// FenceIDIndex raises the move number without moving a slot, and returns it. Each shard that applies the number refuses
// to create a document with an id index entry from before, so entries without a document can then be deleted. It
// returns 0 if the cluster has no id index.
func (s *Shards) FenceIDIndex(ctx context.Context) (move uint64, err error) {
	if !s.Several() {
		return 0, nil
	}
	err = s.changeCatalog(ctx, func(_ context.Context, c *command.Catalog) (*command.Catalog, error) {
		if migrating(c) {
			return nil, ErrMigrating
		}
		next := proto.CloneOf(c)
		next.Version++
		move, next.Move = next.GetVersion(), next.GetVersion()
		return next, nil
	})
	return move, err
}

// FindDocuments reads documents, of which wanted has the id and the owner, from the shards that store these owners'
// documents. The result has nil where the shard has no document with the id. It fails while slots migrate.
func (s *Shards) FindDocuments(
	ctx context.Context, collection string, wanted []snippet.Document,
) ([]*snippet.Document, error) {
	c := s.catalog()
	byShard := map[string][]int{} // indexes of wanted
	for i, d := range wanted {
		shard := shardOf(c, command.DocumentSlot(collection, d.ID, d.Owner))
		byShard[shard] = append(byShard[shard], i)
	}
	found := make([]*snippet.Document, len(wanted))
	for shard, indexes := range byShard {
		for some := range slices.Chunk(indexes, snippet.MaxPage) {
			ids, probes := make([]string, len(some)), map[string]probe{}
			for j, i := range some {
				ids[j] = wanted[i].ID
				probes[ids[j]] = probe{slot: command.DocumentSlot(collection, ids[j], wanted[i].Owner)}
			}
			err := s.withView(ctx, collection, func(v *view) error {
				located, err := v.locate(ctx, shard, ids, probes)
				for j, f := range located {
					// The shard's own state decides, because this node's catalog may be stale.
					if f.empty() && (!f.Slot.Here || f.Slot.Leaving != 0) {
						return ErrMigrating
					}
					found[some[j]] = f.Document
				}
				return err
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}
