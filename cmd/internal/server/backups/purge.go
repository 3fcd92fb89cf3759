package backups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file has what a purge needs of backups: it must not erase log entries before they are archived, and it reports
// what the stores still have.

// roundRequest asks the schedule to archive the log up to an index.
type roundRequest struct {
	index uint64
	done  chan error // has room for the result
}

// ArchiveLog returns when the schedule has archived the log up to an index, which this node has applied. Call it on the
// shard's backup node. Without a schedule it does nothing.
func (b *Runner) ArchiveLog(ctx context.Context, index uint64) error {
	if b.schedule == nil {
		return nil
	}
	request := roundRequest{index, make(chan error, 1)}
	select {
	case b.rounds <- request:
	case <-b.ctx.Done():
		return contract.ErrShutdown
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-request.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkArchived fails unless the last round has archived the log up to an index.
func (s *scheduler) checkArchived(index uint64) error {
	if !slices.ContainsFunc(s.archived, func(p backup.Part) bool { return p.Last >= index }) {
		return fmt.Errorf("entry %d is not archived, because another node makes the backups now", index)
	}
	return nil
}

// Scheduled returns the URL of the store for scheduled backups, or "".
func (b *Runner) Scheduled() string {
	if b.schedule == nil {
		return ""
	}
	return b.schedule.To
}

// Before lists what a store has from before a purge. purged has the cluster id of each shard, with the last log index
// that the shard's nodes have erased. For the clusters from which shards were recovered, that is math.MaxUint64.
//
// All backups count, whatever their index: until the end of the purge, the nodes' files had deleted rows.
func (b *Runner) Before(ctx context.Context, url string, purged map[string]uint64) (wire.PurgeStore, error) {
	out := wire.PurgeStore{URL: Redact(url)}
	store, err := backup.Open(ctx, url, 0, b.now)
	if err != nil {
		return out, err
	}
	all, err := store.List(ctx)
	if err != nil {
		return out, err
	}
	purged = maps.Clone(purged)
	for i := range all {
		one := &all[i]
		if _, known := purged[one.ClusterID]; !known {
			if _, known := purged[one.Set()]; !known {
				continue // another cluster shares the store
			}
			// The backup is of a former shard of this cluster, so all of its archived log counts.
			purged[one.ClusterID] = math.MaxUint64
		}
		out.Backups = append(out.Backups, renderBackup(one))
	}
	for _, cluster := range slices.Sorted(maps.Keys(purged)) {
		parts, err := store.Log(ctx, cluster)
		if err != nil {
			return out, err
		}
		parts = slices.DeleteFunc(parts, func(p backup.Part) bool { return p.First > purged[cluster] })
		if len(parts) > 0 {
			last := slices.MaxFunc(parts, func(a, b backup.Part) int { return cmp.Compare(a.Last, b.Last) })
			out.Logs = append(out.Logs,
				wire.ArchivedLog{ClusterID: cluster, FirstIndex: parts[0].First, LastIndex: last.Last})
		}
	}
	return out, nil
}
