package backups

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file is about backups in a cluster of several shards. Each shard backs up by itself, as a cluster does. The
// times in their logs fit together (R4 in cluster/shards), so all can be restored to one moment.

// allShards returns the shards as a manifest has them; nil: there is only this one.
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

// describeShard says in the manifest which shard it is.
func (b *Runner) describeShard(m *backup.Manifest) {
	if m.Shards = b.allShards(); m.Shards == nil {
		return
	}
	m.Shard = b.shards.Name()
	// Another node may have dated the newest entries, by a clock that is ahead. Restores count in whole milliseconds.
	m.Taken = time.UnixMilli(max(m.Taken.UnixMilli()+1, b.fsm.NewestMs())).UTC()
}

// shardsChanged reports whether a shard has joined, left or got a new id since the newest backup of the default one.
// A restore reads in that backup which shards must reach its moment.
func (s *scheduler) shardsChanged(ctx context.Context, cluster string) bool {
	now := s.tasks.allShards()
	if s.tasks.shards.Name() != shards.Default || slices.Equal(now, s.backedUp) {
		return false
	}
	if newest, err := s.store.Find(ctx, backup.Target{Cluster: cluster, ID: s.newest}); err == nil {
		s.backedUp = newest.Shards
	}
	if !slices.Equal(now, s.wanted) { // no backup with these has failed
		s.wanted, s.tried = now, time.Time{}
	}
	return !slices.Equal(now, s.backedUp)
}

// reachedTogether returns a moment by the times in the log: no entry at or before it is missing here.
func (b *Runner) reachedTogether(ctx context.Context, ahead map[uint64]int64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	r, err := b.shards.Mark(ctx)
	if err == nil {
		err = b.fsm.WaitApplied(ctx, r.GetIndex())
	}
	if r.GetMs() == 0 { // there is only this shard yet
		return b.now(), errors.Join(err, b.catchUp(ctx))
	}
	return time.UnixMilli(r.GetMs() - 1 - ahead[r.GetTerm()]), err
}

// archiveNow archives the log behind this shard's backups, up to now. After the backups of all shards, it gives them a
// moment that all reach.
func (b *Runner) archiveNow(ctx context.Context, store *backup.Store, status *wire.Status) ([]backup.Backup, error) {
	if !b.shards.Several() {
		return nil, errors.New("only a cluster of several shards needs that")
	}
	cluster := b.fsm.ClusterID()
	s := &scheduler{tasks: b, store: store, ahead: map[uint64]int64{}}
	s.noteClocks(status)
	newest, err := store.Find(ctx, backup.Target{Cluster: cluster})
	if err != nil {
		return nil, err
	}
	if s.archived = newest.Log; len(s.archived) == 0 { // begin behind the backup
		s.archived = []backup.Part{{Last: newest.Index, Clock: newest.Taken}}
	}
	if err := s.archive(ctx, cluster); err != nil {
		return nil, err
	}
	newest, err = store.Find(ctx, backup.Target{Cluster: cluster})
	if err != nil {
		return nil, err
	}
	return []backup.Backup{*newest}, nil
}
