package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// partsApart is the largest difference in time at which the backups of two shards still count as parts of the same
// backup of the cluster.
const partsApart = time.Minute

// verifyCoverage returns an error if this cluster's archived log has a gap that no backup has repaired, or if a backup
// has lost its restore point. Repaired gaps and failed backups become warnings of the task. If the store has no backups
// of this cluster, it checks those of the others.
func (b *Runner) verifyCoverage(ctx context.Context, store *backup.Store) error {
	all, err := b.list(ctx, store) // again, because reading the store may have taken hours
	if err != nil {
		return err
	}
	if own := b.ofThisCluster(all); len(own) > 0 {
		all = own
	}
	repaired, err := store.CheckGaps(ctx, all)
	for _, gap := range repaired {
		b.warn(warning{wire.WarningLogGap, gap})
	}
	others, failed := splitFailed(all)
	for _, one := range b.incomplete(failed) {
		text := fmt.Sprintf("%v. A restore uses the last complete backup", one.IncompleteError())
		b.warn(warning{wire.WarningBackupIncomplete, text})
	}
	return errors.Join(err, b.verifyRestorePoints(others))
}

// splitFailed separates the remains of failed backups of several shards from the other backups. If the list has no
// complete backup to use instead, none counts as failed. The store doesn't record failures. But a backup archives the
// log as its last step, so an incomplete backup counts as failed if one of its shards has no log.
func splitFailed(all []backup.Backup) (others, failed []backup.Backup) {
	if !slices.ContainsFunc(all, func(b backup.Backup) bool { return b.Incomplete == nil }) {
		return all, nil
	}
	for _, b := range all {
		lacksLog := func(part backup.Backup) bool { // b itself, or another shard's backup that was made with it
			together := part.Set() == b.Set() && part.Taken.Sub(b.Taken).Abs() < partsApart
			return together && part.Incomplete != nil && len(part.Log) == 0
		}
		if b.Incomplete != nil && slices.ContainsFunc(all, lacksLog) {
			failed = append(failed, b)
		} else {
			others = append(others, b)
		}
	}
	return others, failed
}
