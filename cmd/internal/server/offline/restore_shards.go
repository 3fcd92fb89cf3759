package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/fsm/command"
)

// This file has the point-in-time restore of a cluster of several shards. The operator restores the default shard
// first, which picks a point in time that the backups of all shards cover. Its catalog then admits each other shard
// only if that shard was restored to the same point in time (shards.RecoveryCommands).

// maxImplicitLoss bounds how much of this shard's log a restore discards on its own because another shard's backups end
// earlier. To discard more, the operator must name the time.
const maxImplicitLoss = 10 * time.Minute

// checkShard returns an error if the backup is of another shard than the node whose settings were given. Without
// --cluster, a store yields the backup of the default shard.
func (f *restoreFlags) checkShard(found *backup.Backup) error {
	shard := cmp.Or(found.Shard, shards.Default) // a cluster of one shard doesn't name it
	if f.shard == "" || f.shard == shard {
		return nil
	}
	mismatch := fmt.Sprintf("backup %s is of shard %s, and %s is for shard %s", found.ID, shard, f.config, f.shard)
	if shard != shards.Default {
		return fmt.Errorf("%s: correct --cluster or --backup", mismatch)
	}
	return fmt.Errorf("%s. Restore a node of shard default first, and add here the --cluster and --to-time that it "+
		"prints. If the other shards still run, add --alone, and --cluster with the id in `snipctl backup list`",
		mismatch)
}

// alignWithShards sets the point in time to which all shards are restored, and returns this shard's backup for it. It
// returns found unchanged if no other shard is to be restored.
func (f *restoreFlags) alignWithShards(
	ctx context.Context, store *backup.Store, found *backup.Backup,
) (*backup.Backup, error) {
	if found.Shard == "" || f.alone {
		return found, nil
	}
	isDefault := found.Shard == shards.Default
	hasOthers := len(found.Shards) > 1
	namesOnlyBackup := f.target.ID != "" && f.target.Time.IsZero() && f.target.Index == 0
	if namesOnlyBackup && hasOthers {
		// The shards' backups were taken at different times, so a backup stands for its restore point. If it has none,
		// at is zero, and a shard other than the default one is restored by itself.
		at, err := store.RestorePoint(ctx, &found.Manifest)
		if err != nil && isDefault {
			return nil, fmt.Errorf("%w\nTo restore only this shard, use --alone", err)
		}
		f.target.Cluster = found.ClusterID
		f.target.Time = at
	}
	// Only the default shard picks a point in time. The others get it from the operator.
	picksTime := isDefault && hasOthers
	if f.target.Time.IsZero() && !picksTime {
		return found, nil
	}
	if f.target.Index != 0 {
		return nil, errors.New("all shards are restored to the same point in time: name it with --backup or " +
			"--to-time, not with --to-index; or restore only this shard with --alone")
	}
	if f.target.Time.IsZero() {
		at, err := store.Together(ctx, found.Shards)
		if err != nil {
			return nil, fmt.Errorf("%w\nTo restore only this shard, use --alone", err)
		}
		if until, _ := found.Until(); until.Sub(at) > maxImplicitLoss {
			return nil, fmt.Errorf("the newest moment that all shards reach is %s, and this shard reaches %s. "+
				"To restore all shards to the earlier time, use --to-time %[1]s",
				at.UTC().Format(time.RFC3339Nano), until.UTC().Format(time.RFC3339Nano))
		}
		f.target.Time = at
	}
	// The catalog compares the shards' points in time in whole milliseconds.
	f.target.Time = f.target.Time.Truncate(time.Millisecond)
	return store.Find(ctx, f.target)
}

// prepareShard adds to o the commands that mark the state as that of a restored shard. It returns the cluster ids, by
// name, of the other shards that must be restored too, and checks that their backups cover the point in time.
func (f *restoreFlags) prepareShard(
	ctx context.Context, store *backup.Store, found *backup.Backup, state *fsm.FSM, o *cluster.RecoverOptions,
) (others map[string]string, err error) {
	name, _ := state.Shard()
	switch {
	case name == "" && f.alone:
		return nil, errors.New("--alone is for a cluster of several shards, " +
			"and this backup is of a cluster of one shard: leave it out")
	case name == "":
		return nil, nil
	}
	restored := max(1, f.target.Time.UnixMilli()) // without a time, 1 stands for one that matches no other shard's
	awaited := restored
	if f.alone { // the other shards keep running as they are, so the catalog must not wait for them
		awaited = 0
	}
	o.Shard = recoveredShard(state, restored, awaited)
	// The commands are built here only to see which shards they await, so the shard's new id isn't needed yet.
	others = shards.Awaited(o.Shard.More(""))
	var all []backup.Shard
	for name, id := range others {
		all = append(all, backup.Shard{Name: name, Cluster: id})
	}
	err = f.checkReached(ctx, store, all)
	hasJoined := func(shard backup.Shard) bool { return !slices.Contains(found.Shards, shard) }
	if err != nil && slices.ContainsFunc(all, hasJoined) {
		return nil, &joinedShardsError{error: err, others: all}
	}
	return others, err
}

// joinedShardsError is an error of checkReached where the backup's manifest lacks some of the other shards.
type joinedShardsError struct {
	error
	others []backup.Shard
}

// checkReached returns an error unless the other shards can be restored to the target's point in time.
func (f *restoreFlags) checkReached(ctx context.Context, store *backup.Store, others []backup.Shard) error {
	if len(others) > 0 && f.target.Time.IsZero() {
		at, err := store.Together(ctx, others)
		return errors.Join(fmt.Errorf("other shards have joined after this backup. "+
			"The latest point in time that their backups cover is %s: restore all shards to it, "+
			"or to an earlier time, with --to-time", at.UTC().Format(time.RFC3339Nano)), err)
	}
	return store.Reaches(ctx, others, f.target.Time)
}

// recoveredShard returns what a recovery or restore changes in the state of a shard: see shards.RecoveryCommands. It
// returns nil in a cluster of one shard.
func recoveredShard(state *fsm.FSM, restoredMs, awaitedMs int64) *cluster.RecoveredShard {
	if name, _ := state.Shard(); name == "" {
		return nil
	}
	return &cluster.RecoveredShard{
		RestoredMs: restoredMs,
		More: func(id string) []*command.Command {
			return shards.RecoveryCommands(state.Catalog(), id, awaitedMs)
		},
	}
}

// printShardSteps prints the operator's next steps in a cluster of several shards.
func (f *restoreFlags) printShardSteps(output io.Writer, shard string, others map[string]string) {
	if shard == "" {
		return
	}
	fmt.Fprintf(output, "It is shard %s: start its nodes with --shard %[1]s\n", shard)
	for name, id := range others {
		fmt.Fprintf(output, "Then restore shard %s to the same point in time, "+
			"into an empty directory of its own, and start it with "+
			"--shard %[1]s and this node in --join:\n"+
			"  snipdb restore --from '%s' --cluster %s --to-time %s --data-dir DIR --node-id ID\n",
			name, backups.Redact(f.from), id, f.target.Time.UTC().Format(time.RFC3339Nano))
	}
}
