package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/fsm/command"
)

// This file restores all shards of a cluster to one moment. The default one comes first: it finds a moment that all
// reach, and then waits for the others to be restored to the same (shards.Renew).

// farApart is how much later a shard's backups may end than those of another one without the operator being asked.
const farApart = 10 * time.Minute

// together finds the backup for the moment to which all shards are restored. Without several shards, it is the one
// found.
func (f *restoreFlags) together(
	ctx context.Context, store *backup.Store, found *backup.Backup,
) (*backup.Backup, error) {
	if found.Shard == "" || f.alone ||
		f.target.Time.IsZero() && (found.Shard != shards.Default || len(found.Shards) < 2) {
		return found, nil
	}
	if f.target.ID != "" || f.target.Index != 0 {
		return nil, errors.New("all shards are restored to one moment: name it with --to-time, " +
			"without --backup and --to-index; " +
			"or restore only this shard with --alone")
	}
	if f.target.Time.IsZero() {
		at, err := store.Together(ctx, found.Shards)
		if err != nil {
			return nil, fmt.Errorf("%w\nTo restore only this shard, use --alone", err)
		}
		if until, _ := found.Until(); until.Sub(at) > farApart {
			return nil, fmt.Errorf("the newest moment that all shards reach is %s, and this shard reaches %s. To restore all "+
				"to that moment, use --to-time %[1]s", at.UTC().Format(time.RFC3339Nano), until.UTC().Format(time.RFC3339Nano))
		}
		f.target.Time = at
	}
	f.target.Time = f.target.Time.Truncate(time.Millisecond)
	return store.Find(ctx, f.target)
}

// renew has the restored state say what it is now. It returns the other shards that must be restored too: their ids by
// name.
func (f *restoreFlags) renew(
	ctx context.Context, store *backup.Store, state *fsm.FSM, o *cluster.RecoverOptions,
) (others map[string]string, err error) {
	name, _ := state.Shard()
	switch {
	case name == "" && f.alone:
		return nil, errors.New("--alone is for a cluster of several shards, and this state is of one without: " +
			"leave it out, and restore into an empty directory")
	case name == "":
		return nil, nil
	}
	restored := max(1, f.target.Time.UnixMilli()) // without a time, it is no moment that others could have
	awaited := restored
	if f.alone {
		awaited = 0
	}
	o.Shard = recoveredShard(state, restored, awaited)
	others = shards.Awaited(o.Shard.More(""))
	var all []backup.Shard
	for name, id := range others {
		all = append(all, backup.Shard{Name: name, Cluster: id})
	}
	if len(all) > 0 && f.target.Time.IsZero() {
		at, err := store.Together(ctx, all)
		return nil, errors.Join(fmt.Errorf("other shards have joined after this backup. "+
			"The newest moment that they reach is %s: restore all to it, or to an earlier one, with --to-time, "+
			"into an empty directory", at.UTC().Format(time.RFC3339Nano)), err)
	}
	return others, store.Reaches(ctx, all, f.target.Time)
}

// recoveredShard returns what changes if a shard is made anew: see shards.Renew. It is nil in a cluster without shards.
func recoveredShard(state *fsm.FSM, restoredMs, awaitedMs int64) *cluster.RecoveredShard {
	if name, _ := state.Shard(); name == "" {
		return nil
	}
	return &cluster.RecoveredShard{
		RestoredMs: restoredMs,
		More:       func(id string) []*command.Command { return shards.RecoveryCommands(state.Catalog(), id, awaitedMs) },
	}
}

// sayShards says how to go on if there are several shards. They may have joined in the log after the backup.
func (f *restoreFlags) sayShards(output io.Writer, state *fsm.FSM, others map[string]string) {
	shard, _ := state.Shard()
	if shard == "" {
		return
	}
	fmt.Fprintf(output, "It is shard %s: start its nodes with --shard %[1]s\n", shard)
	for name, id := range others {
		fmt.Fprintf(output, "Then restore shard %s to the same moment, "+
			"into an empty directory of its own, and start it with "+
			"--shard %[1]s and this node in --join:\n  snipdb restore --from '%s' --cluster %s --to-time %s --data-dir DIR "+
			"--node-id ID\n", name, f.from, id, f.target.Time.UTC().Format(time.RFC3339Nano))
	}
}
