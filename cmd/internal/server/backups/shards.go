package backups

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file has what backups need in a cluster of several shards. Each shard has its own backups, as a cluster of one
// shard does. The timestamps in the shards' logs are causally consistent (R4 in cluster/shards), so restoring all
// shards to the same point in time gives a consistent state.

// allShards returns the list of the cluster's shards for a manifest; nil if the cluster has only one shard.
func (b *Runner) allShards() (list []backup.Shard) {
	if !b.shards.Several() {
		return nil
	}
	all := b.shards.Clusters()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, backup.Shard{Name: name, Cluster: all[name]})
	}
	return list
}

// runningShards returns the cluster ids of all shards that are in use, or of this cluster if it has no shards.
func (b *Runner) runningShards() []string { return slices.Collect(maps.Values(b.shards.Clusters())) }

// describeShard adds this shard's name and the list of all shards to a manifest.
func (b *Runner) describeShard(m *backup.Manifest) {
	m.Shards = b.allShards()
	if m.Shards == nil {
		return
	}
	m.Shard = b.shards.Name()
	// The backup must not be dated before its newest entry, which a node with a faster clock may have dated. The time
	// is rounded up, because restores compare whole milliseconds.
	m.Taken = time.UnixMilli(max(m.Taken.UnixMilli()+1, b.fsm.NewestMs())).UTC()
}

// shardsChanged reports whether a shard has joined, left or got a new id since the default shard's newest backup.
// The default shard then needs a new backup, because a restore learns from its manifest which shards there are.
func (s *scheduler) shardsChanged(ctx context.Context, cluster string) bool {
	current := s.tasks.allShards()
	if !s.coordinates() || slices.Equal(current, s.backedUp) {
		return false
	}
	// backedUp is only a cache: it is empty after a start, and a backup may have been made since it was read.
	if newest, err := s.store.Find(ctx, backup.Target{Cluster: cluster, ID: s.newest}); err == nil {
		s.backedUp = newest.Shards
	}
	if !slices.Equal(current, s.wanted) { // the first attempt for this list need not wait for backupRetry
		s.wanted = current
		s.tried = time.Time{}
	}
	return !slices.Equal(current, s.backedUp)
}

// awaitsShards reports whether the first backup after a restore should wait for other shards. Until all shards are
// restored, the backup would fail and have no restore point. The wait is limited, because a shard may never be
// restored, while the running shards accept writes that need a backup.
func (s *scheduler) awaitsShards() bool {
	if !s.tasks.shards.AwaitsRestore() {
		return false
	}
	limit := min(s.Every, restoreWait)
	if s.awaitingShardsSince.IsZero() {
		s.awaitingShardsSince = time.Now()
		s.tasks.log.Info("the first backup waits until all shards are restored", "at_most", limit)
	}
	return time.Since(s.awaitingShardsSince) < limit
}

// appliedUntilInLog is appliedUntil for a cluster of several shards, where the log's own timestamps count. It writes a
// no-op to the log and waits for it, so this node has every entry that is dated at or before the returned time.
func (b *Runner) appliedUntilInLog(ctx context.Context, ahead map[uint64]int64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	noop, err := b.shards.AppendNoop(ctx)
	if err == nil {
		err = b.fsm.WaitApplied(ctx, noop.GetIndex())
	}
	if noop.GetMs() == 0 { // the shard's state still has no other shards, so the result has no timestamp
		return b.now(), errors.Join(err, b.catchUp(ctx))
	}
	// Later entries may have the no-op's timestamp too, so only the millisecond before it is complete. Subtracting
	// the leader's offset converts that to the cluster's clock.
	return time.UnixMilli(noop.GetMs() - 1 - ahead[noop.GetTerm()]), err
}

// archiveNow archives the log from this shard's newest backup up to now. It runs in every shard after all of them
// were backed up, so that there is a point in time to which all shards can be restored.
func (b *Runner) archiveNow(
	ctx context.Context, store *backup.Store, to string, status *wire.Status,
) ([]backup.Backup, error) {
	if !b.shards.Several() {
		return nil, errors.New("archiving the log on request is only for a cluster of several shards")
	}
	cluster := b.fsm.ClusterID()
	// The node's own scheduler, if there is one, belongs to its goroutine and may use another store.
	s := &scheduler{tasks: b, store: store, ahead: map[uint64]int64{}}
	s.recordLeaderClock(status)
	newest, err := store.Find(ctx, backup.Target{Cluster: cluster})
	if err != nil {
		return nil, err
	}
	s.archived = newest.Log
	if b.isScheduled(to) {
		// Let the schedule archive its backlog first. Otherwise this job would upload the same entries.
		if b.isArchiver.Load() {
			b.awaitArchiver(ctx, newest.Index)
		}
		// The schedule continues after the last archived entry, so it would never fill a gap before the backup.
		s.archived, err = store.Log(ctx, cluster)
		if err != nil {
			return nil, err
		}
	}
	if len(s.archived) == 0 { // start with the entry after the backup's last
		s.archived = []backup.Part{{Last: newest.Index, Clock: newest.Taken}}
	}
	applied, err := s.addTimePoint(ctx)
	// Try once more, because the no-op that addTimePoint writes to the log can be lost in a change of leader.
	if err != nil {
		applied, err = s.addTimePoint(ctx)
	}
	if err != nil {
		return nil, b.behindError(err)
	}
	if err := s.archive(ctx, cluster, []backup.Entry{{Index: newest.Index}}, applied); err != nil {
		return nil, err
	}
	newest, err = store.Find(ctx, backup.Target{Cluster: cluster})
	if err != nil {
		return nil, err
	}
	return []backup.Backup{*newest}, nil
}
