package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// catalogKey is the row of the catalog: command.Catalog. Only the shard "default" has it, and only in a
// cluster of several shards.
const catalogKey = "catalog"

// Catalog returns the catalog of the shards, or nil. The caller must not change it.
func (f *FSM) Catalog() *command.Catalog { return f.now.Load().sys.catalog }

// setCatalog replaces the catalog, which package cluster/shards builds. The version must rise, so of two concurrent
// changes to the same version the second is refused. After a recovery the version may rise by more than one.
func (x *execution) setCatalog(c *command.Catalog) (*command.Result, error) {
	if now := x.sys.catalog.GetVersion(); c.GetVersion() <= now {
		return nil, refuse(command.Outcome_WRITE_CONFLICT, "the catalog has version %d now: retry", now)
	}
	// A migration has the number of the version that starts it. So with a lower number, a recovered shard learns of a
	// migration whose start it had lost. It may have reopened by now, with documents that it had moved away.
	lostMove := c.GetMove() > x.sys.catalog.GetMove() && c.GetMove() < c.GetVersion()
	recovered := len(x.sys.replaces) > 0
	if lostMove && recovered && x.sys.level >= command.CloseOnAdoptionLevel {
		if err := x.close(c.GetVersion()); err != nil {
			return nil, err
		}
	}
	x.sys.catalog = c
	return done(), x.put(catalogKey, c)
}

// requireAllShards refuses to change a collection unless every shard that isn't drained takes part. That catches a
// coordinator with an outdated catalog. others are the participants besides this shard.
func (x *execution) requireAllShards(m *command.Mutation, others []string) error {
	if !changesCollection(m) {
		return nil
	}
	for i, s := range x.sys.catalog.GetShards() { // only the default shard has a catalog, and it is first
		takesPart := i == 0 || slices.Contains(others, s.GetName())
		if !takesPart && s.GetState() != command.ShardState_DRAINED {
			return refuse(command.Outcome_WRONG_SHARD, "shard %q must have the collection, too", s.GetName())
		}
	}
	return nil
}

func loadCatalog(v *storage.View) (*command.Catalog, error) {
	row, err := v.System(catalogKey)
	if err != nil || row == nil {
		return nil, err
	}
	c := new(command.Catalog)
	if err := proto.Unmarshal(row, c); err != nil {
		return nil, fmt.Errorf("fsm: decode row %q: %w: %v", catalogKey, storage.ErrCorrupt, err)
	}
	return c, nil
}
