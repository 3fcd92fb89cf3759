package shards

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// Each shard raises its format level on its own. The catalog records the level that all have reached, so that a router
// knows it without an RPC, and also while a shard is down.

const (
	// keyRetention is how long idempotency keys are kept. It must match fsm.IdempotencyRetentionMs.
	keyRetention = 24 * time.Hour
	// levelCheckInterval is how often the shards are asked for their levels during an upgrade.
	levelCheckInterval = time.Second
)

// recordLevelLoop calls recordLevel on the leader of the default shard, until ctx ends.
func (cs *catalogSyncer) recordLevelLoop(ctx context.Context) {
	for cs.o.Name == Default && awaitTick(ctx, levelCheckInterval) {
		if g, err := cs.client.servingGroup(); err == nil && g.Leader().Self && cs.catalog.several() {
			_ = cs.recordLevel(ctx) // the status shows which shard is old or down
		}
	}
}

// recordLevel raises the format level in the catalog to the level of this node's shard. It fails unless all shards have
// reached that level.
func (cs *catalogSyncer) recordLevel(ctx context.Context) error {
	current := cs.catalog.current() // read first: if a shard joins during the check, updateCatalog changes nothing
	level, _ := cs.o.State.Level()
	if level < command.CatalogLevel || level <= current.GetLevel() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := cs.client.requireLevel(ctx, level); err != nil {
		return err
	}
	next := proto.CloneOf(current)
	next.Version++
	next.Level = level
	if current.GetLevel() == 0 {
		// Count from the later of this node's clock and the commands' dates, so that a slow clock drops no key early.
		next.OldKeysExpireMs = max(time.Now().UnixMilli(), cs.client.latestMs()) + keyRetention.Milliseconds()
	}
	_, err := cs.updateCatalog(ctx, next)
	return err
}

// initialLevel returns the format level for the first catalog, which is created when a second shard joins. joining is
// that shard's level.
func (cs *catalogSyncer) initialLevel(joining uint32) uint32 {
	own, _ := cs.o.State.Level()
	if level := min(own, joining); level >= command.CatalogLevel {
		return level
	}
	return 0
}

// checkJoiningLevel rejects a new shard below the catalog's level, whose nodes would route writes by older rules.
func checkJoiningLevel(c *command.Catalog, name string, level uint32) error {
	if findShard(c, name) != nil || level >= c.GetLevel() {
		return nil
	}
	return &contract.MembershipError{Detail: fmt.Sprintf(
		"the other shards have format level %d, and shard %s runs an older release: upgrade all its nodes",
		c.GetLevel(), name)}
}
