package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/fsm/backup"
)

// verifyCoverage returns an error if this cluster's archived log has a gap that no backup has repaired, or if a backup
// has lost its restore point. Repaired gaps and failed backups become warnings of the task. If the store has no backups
// of this cluster, it checks those of the others.
func (b *Runner) verifyCoverage(ctx context.Context, store *backup.Store, all []backup.Backup) error {
	if own := b.ofThisCluster(all); len(own) > 0 {
		all = own
	}
	warnings, err := store.CheckGaps(ctx, all)
	others, failed := splitFailed(all)
	for _, one := range b.incomplete(failed) {
		warnings = append(warnings, fmt.Sprintf("%v. A restore uses the last complete backup", one.IncompleteError()))
	}
	b.mu.Lock()
	b.working.Warnings = warnings
	b.mu.Unlock()
	return errors.Join(err, b.verifyRestorePoints(others))
}

// splitFailed separates what failed backups of several shards have left in a list, if there is a complete one to use
// instead. The store doesn't record a failure, so it is inferred from the log, which a backup archives last.
func splitFailed(all []backup.Backup) (others, failed []backup.Backup) {
	if !slices.ContainsFunc(all, func(b backup.Backup) bool { return b.Incomplete == nil }) {
		return all, nil
	}
	superseded := map[string]bool{} // by cluster id; a list has the newest backups first
	for _, b := range all {
		switch {
		case b.Incomplete == nil:
			superseded[b.ClusterID] = true
			others = append(others, b)
		case len(b.Log) == 0:
			failed = append(failed, b)
		// The log was archived for this backup, not by a schedule, and another shard hasn't got that far.
		case b.Log[0].First == b.Index+1 && !superseded[b.ClusterID]:
			failed = append(failed, b)
		default:
			others = append(others, b)
		}
	}
	return others, failed
}
