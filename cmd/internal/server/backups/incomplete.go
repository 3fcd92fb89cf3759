package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
)

// A backup is incomplete if the other shards can't be restored to any point in time that it covers. This file reports
// such backups, to `snipctl backup verify` and in a metric.

// archiveRounds is how many rounds of the schedule it may take until all shards have archived their logs up to a time.
const archiveRounds = 3

// incomplete returns the incomplete backups in a list, except those that may still become complete.
func (b *Runner) incomplete(all []backup.Backup) []backup.Backup {
	b.mu.Lock()
	running := b.clusterJob
	b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(all), func(one backup.Backup) bool {
		// The running backup of all shards hasn't archived the logs yet. Its parts are dated by other shards' clocks.
		inProgress := running != nil && one.Taken.After(running.started.Add(-shards.ClockSkew))
		// A shard's schedule makes a backup by itself if it has none. The others' next rounds complete that backup.
		young := b.schedule != nil && one.Shard != shards.Default &&
			b.now().Sub(one.Taken) < archiveRounds*b.schedule.LogEvery
		return one.Incomplete == nil || inProgress || young
	})
}

// ofThisCluster returns the backups of this cluster's shards.
func (b *Runner) ofThisCluster(all []backup.Backup) []backup.Backup {
	own := b.shards.ClusterID()
	return slices.DeleteFunc(slices.Clone(all), func(one backup.Backup) bool { return !one.BelongsTo(own) })
}

// reportIncomplete sets the metrics from all backups of a store.
func (b *Runner) reportIncomplete(all []backup.Backup) {
	if own := b.ofThisCluster(all); len(own) > 0 {
		b.incompleteBackups.Set(float64(len(b.incomplete(own))))
		b.checked.Set(float64(b.now().UnixMilli()) / 1000)
	}
}

// checkRestorePoints reads a store and sets the metrics. Other operations report a store that can't be read.
func (b *Runner) checkRestorePoints(ctx context.Context, store *backup.Store) {
	if all, err := store.List(ctx); err == nil || errors.Is(err, backup.ErrDamaged) {
		b.reportIncomplete(all)
	}
}

// verifyRestorePoints returns an error if backups of this cluster are incomplete. If there are none of this cluster, it
// checks those of the others.
func (b *Runner) verifyRestorePoints(all []backup.Backup) error {
	if own := b.ofThisCluster(all); len(own) > 0 {
		all = own
	}
	incomplete := b.incomplete(all)
	if len(incomplete) == 0 {
		return nil
	}
	return fmt.Errorf("%w. `snipctl backup list` shows all %d such backups. Make a new backup; pruning then removes "+
		"them in time", incomplete[0].IncompleteError(), len(incomplete))
}
