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

// keyRetention repeats fsm.IdempotencyRetentionMs.
const keyRetention = 24 * time.Hour

// recordLevel runs on the leader of the default shard, and raises the catalog's level once all shards have its own.
func (cs *catalogSyncer) recordLevel(ctx context.Context) error {
	current := cs.catalog.current() // read first: if a shard joins during the check, updateCatalog changes nothing
	level, _ := cs.o.State.Level()
	if level < command.CatalogLevel || level <= current.GetLevel() {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	if upgraded := cs.client.requireLevel(asking, level) == nil; !upgraded {
		return nil // the status shows which shard is old or down
	}
	next := proto.CloneOf(current)
	next.Version++
	next.Level = level
	if current.GetLevel() == 0 {
		next.OldKeysExpireMs = time.Now().Add(keyRetention).UnixMilli()
	}
	_, err := cs.updateCatalog(ctx, next)
	return err
}

// initialLevel returns the level of the first catalog, given that of the second shard.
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
