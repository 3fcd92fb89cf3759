package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// Disaster recovery and point-in-time restore. Both give a shard's Raft group a new id, and record the old ids as the
// group's lineage. This file decides whether such a group may take the place of the old one in the catalog, and lets
// the other shards find a default shard that has a new id.

// ClockSkew is the largest difference between the leaders' clocks for which timestamps follow causality across shards
// (R4). A leader ignores a lower bound that is further ahead of its own clock.
const ClockSkew = 10 * time.Second

// RecoveryCommands returns the commands that record the new id of a recovered or restored default shard in its catalog.
// It returns nil if there is no catalog. If restoredMs is not 0, the whole cluster is being restored to that point in
// time: each other shard with slots is marked as awaited, and is admitted only once it has been restored to the same
// time.
func RecoveryCommands(now *command.Catalog, cluster string, restoredMs int64) []*command.Command {
	if now == nil {
		return nil
	}
	next := proto.CloneOf(now)
	next.Version++
	for i, shard := range next.GetShards() {
		switch {
		case shard.GetName() == Default:
			shard.ClusterId = cluster
			if restoredMs != 0 { // the old nodes may still run, and the restored shards must not call them
				shard.Nodes = nil
			}
		case restoredMs == 0: // only the default shard is recovered, and the others stay as they are
		case hasSlots(next, i):
			shard.Nodes = nil
			shard.AwaitedMs = restoredMs
		default:
			// A shard without slots has nothing to restore.
			shard.Nodes = nil
			shard.State = command.ShardState_DRAINED
		}
	}
	return []*command.Command{{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}}}}
}

// Awaited returns the shards that the result of RecoveryCommands marks as awaited. It maps each name to the id of the
// Raft group whose backup must be restored.
func Awaited(commands []*command.Command) map[string]string {
	all := map[string]string{}
	for _, c := range commands {
		for _, shard := range c.GetSetCatalog().GetCatalog().GetShards() {
			if shard.GetAwaitedMs() != 0 {
				all[shard.GetName()] = shard.GetClusterId()
			}
		}
	}
	return all
}

// shardIdentity is what a node reports about its shard's state, so that the default shard can admit or reject the
// shard.
type shardIdentity struct {
	Name       string   `json:"name"`
	Cluster    string   `json:"cluster"`               // the id of the Raft group
	Replaces   []string `json:"replaces,omitempty"`    // its lineage, newest first
	RestoredMs int64    `json:"restored_ms,omitempty"` // the point in time of a restore, else 0
	Slots      []byte   `json:"slots,omitempty"`       // the bit set of the slots in its state
}

// asRejection returns the *contract.MembershipError in the error of a catalog RPC, or nil if the RPC did not fail with
// one.
func asRejection(err error) error {
	if why, ok := errors.AsType[*contract.MembershipError](peers.DecodeError(err)); ok {
		return why
	}
	return nil
}

// descendsFrom reports whether the Raft group with the id cluster and the lineage replaces is the group in a catalog
// entry, or was recovered from that group.
func descendsFrom(known *command.Shard, cluster string, replaces []string) bool {
	return known.GetClusterId() == cluster || slices.Contains(replaces, known.GetClusterId())
}

// shardExistsError rejects a Raft group whose shard name belongs to another group.
func shardExistsError(name string) error {
	return &contract.MembershipError{Detail: "there is another shard " + name + " already, or this one was replaced: " +
		"to join it, start this node with an empty data directory; for a new shard, choose another --shard"}
}

// admitRecovered runs on a node of the default shard for each catalog poll. It returns a *contract.MembershipError if
// the caller's shard is not admissible. If the shard was recovered or restored and the caller leads it, admitRecovered
// records the shard's new id in the catalog.
func (cs *catalogSyncer) admitRecovered(ctx context.Context, in *shardIdentity, leads bool) error {
	current := cs.o.State.Catalog()
	if in == nil {
		return nil // the caller has no state to check yet
	}
	listed := findShard(current, in.Name)
	if listed == nil || listed.GetState() == command.ShardState_DRAINED {
		return nil // registerShard deals with new shards, and with the name of a drained one
	}
	if err := checkAdmissible(current, in); err != nil {
		return err
	}
	if !leads || listed.GetClusterId() == in.Cluster {
		return nil
	}
	next := proto.CloneOf(current)
	next.Version++
	known := findShard(next, in.Name)
	known.ClusterId = in.Cluster
	known.AwaitedMs = 0
	// If another change of the catalog comes first, this one is refused, and the caller's next poll repeats it.
	_, err := cs.client.proposeTo(ctx, Default, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}}})
	if err != nil {
		return fmt.Errorf("change the catalog: %w", err)
	}
	cs.log.Warn("a shard was recovered or restored, and takes part again", "shard", in.Name, "cluster", in.Cluster)
	return nil
}

// adoptCatalog repairs the catalog of a recovered default shard from another node's copy, if the recovery has lost the
// start of a migration. Otherwise nobody would look for the migrated documents in their new shards. A restored default
// shard keeps its shards and slots, because the other shards must be restored to match them.
func (cs *catalogSyncer) adoptCatalog(ctx context.Context, raw []byte) error {
	g, err := cs.client.servingGroup()
	if err != nil {
		return err
	}
	offered := new(command.Catalog)
	current := cs.o.State.Catalog()
	if err := proto.Unmarshal(raw, offered); err != nil {
		return fmt.Errorf("decode a copy of the catalog: %w", err)
	}
	// A default shard that has lost even its first token must not open the cluster.
	if len(offered.GetTokens()) > 0 && len(cs.catalog.tokens()) == 0 {
		_, err := cs.client.proposeTo(ctx, Default, contract.Write{Authenticated: true}, command.CreateSentinelToken())
		if err != nil {
			return err
		}
	}
	lostMigration := offered.GetMove() > current.GetMove()
	restored := cs.o.State.LastRecovery().GetRestoredMs() != 0
	if !lostMigration || !validCatalog(offered) {
		return nil
	}
	version := 1 + max(offered.GetVersion(), current.GetVersion())
	if restored {
		if !samePlacement(current, offered) {
			return nil
		}
		// The offered catalog has a higher migration number but the same placement of slots, so the restore has only
		// lost a FenceIDIndex. The other shards refuse a catalog with a lower number, so raise the number again.
		next := proto.CloneOf(current)
		next.Version = version
		next.Move = version
		_, err = cs.updateCatalog(ctx, next)
		return err
	}
	next := &command.Catalog{
		Version: version, Shards: offered.GetShards(),
		Slots: offered.GetSlots(), Next: offered.GetNext(), Move: offered.GetMove(),
		Level:           max(offered.GetLevel(), current.GetLevel()),
		OldKeysExpireMs: max(offered.GetOldKeysExpireMs(), current.GetOldKeysExpireMs()),
	}
	// For ids and members, this shard's own entries take precedence over the copy. A removal stays.
	for _, shard := range slices.Concat(current.GetShards(), []*command.Shard{cs.describeShard(g)}) {
		if in := findShard(next, shard.GetName()); in == nil {
			next.Shards = append(next.Shards, proto.CloneOf(shard))
		} else if !isRemoved(in) {
			in.ClusterId = shard.GetClusterId()
			in.Nodes = shard.GetNodes()
			in.EndIndex = shard.GetEndIndex()
		}
	}
	cs.log.Warn("this shard's recovery has lost changes of the catalog; adopting the copy of another shard's node",
		"version", offered.GetVersion())
	_, err = cs.updateCatalog(ctx, next)
	return err
}

// samePlacement reports whether two catalogs have the same shards with the same slots, and no migration.
func samePlacement(a, b *command.Catalog) bool {
	if migrating(a) || migrating(b) {
		return false
	}
	return len(a.GetShards()) == len(b.GetShards()) && bytes.Equal(a.GetSlots(), b.GetSlots())
}

// checkAdmissible returns a *contract.MembershipError if a shard that is in the catalog can't take part with the state
// that it reports. An awaited shard must have been restored to the awaited time. A group with a new id must descend
// from the group in the catalog. A shard that was restored alone must have the slots that the catalog gives it.
func checkAdmissible(c *command.Catalog, in *shardIdentity) error {
	known := findShard(c, in.Name)
	awaited := known.GetAwaitedMs()
	newID := known.GetClusterId() != in.Cluster
	replaces := newID && descendsFrom(known, in.Cluster, in.Replaces)
	refuse := func(format string, a ...any) error {
		return &contract.MembershipError{Detail: fmt.Sprintf(format, a...)}
	}
	restoredAsAwaited := replaces && in.RestoredMs == awaited
	switch {
	case awaited != 0 && !restoredAsAwaited:
		return refuse("the cluster was restored to %s, and this node's data isn't: stop the nodes of shard %s, and "+
			"restore it into an empty directory with: snipdb restore --cluster %s --to-time %[1]s",
			formatTime(awaited), in.Name, known.GetClusterId())
	case awaited != 0 || !newID || known.GetState() == command.ShardState_DRAINED:
		return nil
	case !replaces:
		return shardExistsError(in.Name)
	}
	// A recovered shard is admitted even with other slots: it has lost little, there may be no backup, and migrate
	// removes its duplicates.
	if in.RestoredMs != 0 && !bytes.Equal(in.Slots, slotAssignment(c, in.Name).GetSlots()) {
		return refuse("documents have moved between shard %s and others since the time to which it was restored: "+
			"restore all shards to one point in time, beginning with the default one", in.Name)
	}
	return nil
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }

// followRecoveredDefault is the last resort of refresh, after no node has responded under the default shard's known id.
// It looks at the join addresses and the default shard's old addresses for a group that descends from that shard and
// has had a leader. If there is one, and no node of the old group is left, this node switches to the new id. Otherwise
// it returns cause, the error of the earlier attempts.
func (cs *catalogSyncer) followRecoveredDefault(ctx context.Context, cause error) error {
	current := cs.catalog.storedCopy()
	if current == nil {
		return cause
	}
	urls := slices.Clone(cs.o.Join)
	for _, n := range findShard(current, Default).GetNodes() {
		urls = append(urls, n.GetHttpAddr())
	}
	var successor *command.Member
	var cluster string
	for _, url := range urls {
		id, err := cs.o.Identify(ctx, url)
		switch {
		case err != nil: // nobody is at this address
		case id.ClusterID == current.GetClusterId():
			return cause // the old group is still alive
		case contract.Lineage(id.Lineage).Replaces(current.GetClusterId()) && id.LedMs >= 0:
			successor = &command.Member{NodeId: id.NodeID, RaftAddr: id.RaftAddr}
			cluster = id.ClusterID
		}
	}
	if successor == nil {
		return cause
	}
	next := proto.CloneOf(current)
	next.ClusterId = cluster // the handshake with the successor needs the new id (R3)
	if !cs.catalog.swapCopy(current, next) {
		return nil // a concurrent call has changed the copy
	}
	if err := cs.fetchCatalog(ctx, successor, pollOptions{sendCopy: true}); err != nil {
		cs.catalog.swapCopy(next, current)
		return fmt.Errorf("the default shard was recovered or restored as cluster %s: %w", cluster, err)
	}
	cs.log.Warn("the default shard was recovered or restored, and this node follows it", "cluster", cluster)
	return nil
}
