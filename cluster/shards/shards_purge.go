package shards

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A package above this one purges deleted data from all nodes. This file has what it needs of the catalog and of other
// shards' documents. Its RPCs are in shards_jobs.go.

// Node is a member of a shard.
type Node struct {
	Shard    string `json:"shard"`
	ID       string `json:"id"`
	RaftAddr string `json:"raft"`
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
	g, err := s.client.servingGroup()
	if err == nil && s.catalog.several() {
		err = s.syncer.refresh(ctx)
	}
	if err != nil {
		return Layout{}, err
	}
	c := s.catalog.orInitial(g)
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

// FenceIDIndex raises the migration number without moving a slot, and returns the new number. A shard that has applied
// the number refuses to create a document whose id index entry predates it. So older entries that have no document can
// then be deleted safely. FenceIDIndex returns 0 if the cluster has no id index.
func (s *Shards) FenceIDIndex(ctx context.Context) (move uint64, err error) {
	if !s.catalog.several() {
		return 0, nil
	}
	err = s.syncer.changeCatalog(ctx, func(_ context.Context, c *command.Catalog) (*command.Catalog, error) {
		if migrating(c) {
			return nil, ErrMigrating
		}
		next := proto.CloneOf(c)
		next.Version++
		next.Move = next.GetVersion()
		move = next.GetMove()
		return next, nil
	})
	return move, err
}

// FindDocuments reads documents, of which wanted has the id and the owner, from the shards that store these owners'
// documents. The result has nil where the shard has no document with the id. It fails while slots migrate.
func (s *Shards) FindDocuments(
	ctx context.Context, collection string, wanted []snippet.Document,
) ([]*snippet.Document, error) {
	return s.reads.findDocuments(ctx, collection, wanted)
}
