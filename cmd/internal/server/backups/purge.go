package backups

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file has what a purge needs from backups. A purge waits for the archiver to catch up before the log is erased,
// and finally reports what the stores still hold.

const (
	// A purge treats the store as unreachable if the archiver makes no progress for archiveStall, which is long enough
	// to retry a stalled upload. The shorter failedStall applies if the archiver's last attempt has failed.
	archiveStall, failedStall = 100 * time.Second, 10 * time.Second
	// While a purge waits, it checks the archiver's progress every archivePoll, and requests a round of the schedule
	// every archiveRetry.
	archivePoll, archiveRetry = 50 * time.Millisecond, 2 * time.Second
	// reachLimit is how long a purge waits for the first response of a store. It allows for one stalled request.
	reachLimit = 40 * time.Second
)

// ArchiveLog waits until the schedule has archived the log up to index, which this node must have applied. If the store
// is unreachable, it logs a warning and returns nil. Call it on the shard's backup node. Without a schedule it does
// nothing.
func (b *Runner) ArchiveLog(ctx context.Context, index uint64) error {
	if b.schedule == nil || b.awaitArchiver(ctx, index) || ctx.Err() != nil {
		return ctx.Err()
	}
	if !b.isArchiver.Load() {
		return errors.New("another node makes the backups now")
	}
	b.log.Warn("the store is away, so a purge erases entries that are not archived; "+
		"the archive has a gap until the next backup", "to", Redact(b.schedule.To), "after", b.archivedIndex())
	return nil
}

// awaitArchiver waits until the log is archived up to an index, for as long as the schedule makes progress.
func (b *Runner) awaitArchiver(ctx context.Context, index uint64) (done bool) {
	var requested time.Time
	progressed := time.Now()
	for time.Since(progressed) < b.stallLimit() {
		archived := b.archivedIndex()
		if archived >= index {
			return true
		}
		if time.Since(requested) >= archiveRetry {
			requested = time.Now()
			b.requestRound()
		}
		if !contract.Pause(ctx, archivePoll) {
			break
		}
		if b.archivedIndex() > archived {
			progressed = time.Now()
		}
	}
	return false
}

func (b *Runner) stallLimit() time.Duration {
	if b.isArchiver.Load() && !b.storeFailed.Load() {
		return archiveStall
	}
	return failedStall
}

// requestRound makes the schedule's next round begin as soon as possible.
func (b *Runner) requestRound() {
	select {
	case b.rounds <- struct{}{}:
	default:
	}
}

// isScheduled reports whether a URL is that of the store for scheduled backups.
func (b *Runner) isScheduled(url string) bool {
	return b.schedule != nil && strings.TrimRight(b.schedule.To, "/") == strings.TrimRight(url, "/")
}

// Scheduled returns the URL of the store for scheduled backups, or "".
func (b *Runner) Scheduled() string {
	if b.schedule == nil {
		return ""
	}
	return b.schedule.To
}

// Before lists the backups and archived logs in a store that may still hold purged data. purged maps each shard's
// cluster id to the last log index that the shard's nodes have erased. For an earlier cluster from which a shard was
// recovered, the index is math.MaxUint64.
//
// All backups are listed, whatever their index, because the nodes' files contained deleted rows until the purge ended.
func (b *Runner) Before(ctx context.Context, url string, purged map[string]uint64) (wire.PurgeStore, error) {
	out := wire.PurgeStore{URL: Redact(url)}
	store, err := backup.Open(ctx, url, 0, b.now)
	if err != nil {
		return out, err
	}
	// First check with a cheap request that the store is reachable. A timeout on the full listing couldn't tell a large
	// store from an unreachable one.
	reach, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	if _, err := store.Names(reach, b.fsm.ClusterID()); err != nil {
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
