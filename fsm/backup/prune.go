package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"time"
)

// Keep is the retention policy for a cluster's backups. It keeps the last few, at least one, and the first backup in
// each of the given number of hours, days and weeks that have any. Keeping the first of an hour lets the archived log
// after it cover the whole hour.
type Keep struct {
	// None removes all, for a cluster that is gone.
	None   bool `yaml:"-"`
	Last   int  `yaml:"-"`
	Hourly int  `yaml:"hourly"`
	Daily  int  `yaml:"daily"`
	Weekly int  `yaml:"weekly"`
	// Every is the interval of the schedule. If it is set, the policy also keeps manual backups: see manual.
	Every time.Duration `yaml:"-"`
	// Running are the cluster ids of shards that are in use. Each keeps its newest backup in any case.
	Running []string `yaml:"-"`
}

// rule keeps the first backup of each of count periods. With a period of 0, it keeps count backups.
type rule struct {
	count  int
	period time.Duration
	// log keeps the log behind the backups too.
	log bool
}

func (k Keep) rules() []rule {
	const day = 24 * time.Hour
	return []rule{
		{max(k.Last, 1), 0, true},
		{k.Hourly, time.Hour, true},
		{k.Daily, day, false},
		{k.Weekly, 7 * day, false},
	}
}

// choose returns the entries that the rule keeps, of those of one cluster, sorted newest first.
func (r rule) choose(entries []Entry) (kept []Entry) {
	for i, e := range entries {
		begin := e.Taken.Truncate(r.period)
		first := r.period == 0 || i+1 == len(entries) || entries[i+1].Taken.Before(begin)
		if first && len(kept) < r.count {
			kept = append(kept, e)
		}
	}
	return kept
}

// choose returns the keys of the entries to keep, which are of one cluster and sorted newest first,
// and the index from which on the log is kept.
func (k Keep) choose(entries []Entry) (kept map[string]bool, logFrom uint64) {
	kept = map[string]bool{}
	if k.None {
		return kept, math.MaxUint64
	}
	for _, r := range k.rules() {
		for _, e := range r.choose(entries) {
			kept[e.key] = true
			if logFrom == 0 || r.log && e.Index < logFrom {
				logFrom = e.Index
			}
		}
	}
	for _, e := range k.manual(entries, kept) {
		kept[e.key] = true
	}
	return kept, logFrom
}

// manual returns the manual backups that stay, which are those since the oldest backup that the rules have kept.
//
// The store doesn't record who made a backup. But the schedule waits for its interval after any backup, so a backup
// that came sooner was asked for, or repairs a gap. The backup before it stays too, so that the next run sees the same.
// A manual backup that came no sooner has taken the place of a scheduled one, and counts as that.
func (k Keep) manual(entries []Entry, kept map[string]bool) (stay []Entry) {
	olderIsKept := false
	for i := len(entries) - 1; i > 0; i-- { // oldest first
		before := entries[i]
		e := entries[i-1]
		olderIsKept = olderIsKept || kept[before.key]
		// The schedule reads the times from the backups' ids, which have whole seconds.
		pause := e.Taken.Truncate(time.Second).Sub(before.Taken.Truncate(time.Second))
		if olderIsKept && pause.Abs() < k.Every.Truncate(time.Second) {
			stay = append(stay, before, e)
		}
	}
	return stay
}

// idleAfter is how old the newest backup of a cluster is when it counts as idle.
const idleAfter = 30 * 24 * time.Hour

// Prune removes a cluster's backups that the policy doesn't keep, its archived log before the oldest of the last and
// hourly backups, and the files that no backup of any cluster needs. Space becomes free a day or two later; the package
// comment says why. The id of a default shard stands for all shards of its cluster.
//
// Prune never removes another cluster's backups, even if this cluster was restored from them, because the other cluster
// may still be running. idle lists the other clusters without a recent backup, whose backups probably nobody prunes.
func (s *Store) Prune(ctx context.Context, cluster string, keep Keep) (idle []string, err error) {
	if cluster == "" || !keep.None && max(keep.Last, keep.Hourly, keep.Daily, keep.Weekly) == 0 {
		return nil, errors.New("backup: prune: say of which cluster, and how many to keep")
	}
	s = s.Confirming()
	now := s.now()
	entries, err := s.entries(ctx, "")
	if err != nil {
		return nil, err
	}
	var live, own []Entry            // the backups of all clusters, and those to which the policy applies
	newest := map[string]time.Time{} // by cluster, of the other backups
	needed := map[string]bool{}
	sharded := false
	lacksShard := false // whether one of own names a shard of which no backup is listed
	listed := map[string]bool{}
	for _, e := range entries {
		listed[e.ClusterID] = true
	}
	for _, e := range entries {
		if !e.pruned.IsZero() && now.Sub(e.pruned) > maxBackup+maxSkew {
			// The mark goes last. Without it, the manifest would be a backup again.
			for _, key := range []string{e.key, e.mark()} {
				if err := s.remove(ctx, key); err != nil {
					return nil, err
				}
			}
			continue
		}
		m, err := s.readManifest(ctx, e.key)
		if err != nil {
			return nil, err
		}
		for _, f := range m.Files {
			needed[f.Key] = true
		}
		if !e.pruned.IsZero() {
			continue
		}
		live = append(live, e)
		if m.BelongsTo(cluster) {
			own = append(own, e)
			sharded = sharded || m.Shard != ""
			lacksShard = lacksShard || slices.ContainsFunc(m.Shards, func(s Shard) bool { return !listed[s.Cluster] })
		} else if e.Taken.After(newest[e.ClusterID]) {
			newest[e.ClusterID] = e.Taken
		}
	}
	r := retention{logFrom: map[string]uint64{}}
	if sharded {
		all, damaged, err := s.load(ctx, live)
		if err = errors.Join(err, damaged.err()); err != nil {
			return nil, err
		}
		r = keep.chooseWithShards(cluster, all)
	} else if len(own) > 0 || keep.None {
		r.keys, r.logFrom[cluster] = keep.choose(own)
	}
	if err := s.pruneTo(ctx, r, own, now); err != nil {
		return nil, err
	}
	for id := range r.logFrom {
		delete(newest, id)
	}
	for other, taken := range newest {
		if now.Sub(taken) > idleAfter {
			idle = append(idle, other)
		}
	}
	slices.Sort(idle)
	// A cluster that keeps backups has some of each shard. If none is listed, then the list may be incomplete, for
	// example because a folder isn't mounted.
	if (len(own) == 0 || lacksShard) && !keep.None {
		return idle, s.pruneUploads(ctx, now)
	}
	return idle, errors.Join(s.pruneData(ctx, needed, now), s.pruneUploads(ctx, now))
}

// pruneTo marks those of some backups that a retention doesn't keep, and then removes the log that it doesn't keep.
func (s *Store) pruneTo(ctx context.Context, r retention, entries []Entry, now time.Time) error {
	for _, e := range entries {
		if r.keys[e.key] {
			continue
		}
		e.pruned = now
		if err := s.bucket.put(ctx, e.mark(), sourceOf(nil)); err != nil {
			return fmt.Errorf("backup: prune %s: %w", e.ID, err)
		}
	}
	for cluster, from := range r.logFrom {
		if err := s.pruneLog(ctx, cluster, from, r.keys); err != nil {
			return err
		}
	}
	return nil
}

// Discard prunes one backup, because the backup of another shard that it needs has failed.
func (s *Store) Discard(ctx context.Context, cluster, id string) error {
	return s.pruneTo(ctx, retention{}, []Entry{{ID: id, key: manifestPrefix + cluster + "/" + id}}, s.now())
}

// pruneUploads aborts the unfinished uploads that killed backups have left behind.
func (s *Store) pruneUploads(ctx context.Context, now time.Time) error {
	for _, prefix := range []string{dataPrefix, manifestPrefix, logPrefix} {
		uploads, err := s.bucket.uploads(ctx, prefix)
		if err != nil {
			return fmt.Errorf("backup: prune: %w", err)
		}
		for _, u := range uploads {
			own := dataKey.MatchString(u.key) || manifestKey.MatchString(u.key) || logKey.MatchString(u.key)
			if !own || now.Sub(u.started) <= maxBackup+maxSkew {
				continue
			}
			if err := s.bucket.abort(ctx, u); err != nil {
				return fmt.Errorf("backup: prune %s: %w", u.key, err)
			}
		}
	}
	return nil
}

// mark is the key of the object that says that the backup is pruned.
func (e Entry) mark() string { return fmt.Sprintf("%s.pruned-%d", e.key, e.pruned.Unix()) }

// pruneLog removes the parts of a cluster's log up to an index, except those whose keys are kept. If that leaves gaps,
// it first records up to where, so that Verify can tell them from damage.
func (s *Store) pruneLog(ctx context.Context, cluster string, from uint64, kept map[string]bool) error {
	log, err := s.Log(ctx, cluster)
	if err != nil {
		return err
	}
	marks, err := s.thinned(ctx, cluster)
	if err != nil {
		return err
	}
	var remove []string
	var thinned uint64
	stays := false // whether an earlier part stays, so that removing a later one leaves a gap
	for _, p := range log {
		if p.Last > from || kept[p.key] {
			stays = true
			continue
		}
		remove = append(remove, p.key)
		if stays {
			thinned = max(thinned, p.Last)
		}
	}
	if thinned > 0 {
		if err := s.bucket.put(ctx, thinnedKey(cluster, thinned), sourceOf(nil)); err != nil {
			return fmt.Errorf("backup: prune the log: %w", err)
		}
	}
	for _, index := range marks {
		if index < thinned || !stays {
			remove = append(remove, thinnedKey(cluster, index))
		}
	}
	for _, key := range remove {
		if err := s.remove(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func thinnedKey(cluster string, index uint64) string {
	return fmt.Sprintf("%s%s/%d", thinnedPrefix, cluster, index)
}

// thinned returns the indexes that pruneLog has recorded for a cluster. The highest counts.
func (s *Store) thinned(ctx context.Context, cluster string) (indexes []uint64, err error) {
	objects, err := s.bucket.list(ctx, thinnedPrefix+cluster+"/")
	if err != nil {
		return nil, fmt.Errorf("backup: list: %w", err)
	}
	for _, o := range objects {
		if index, err := strconv.ParseUint(path.Base(o.key), 10, 64); err == nil {
			indexes = append(indexes, index)
		}
	}
	return indexes, nil
}

// pruneData removes what nobody needs and no running backup can rely on.
func (s *Store) pruneData(ctx context.Context, needed map[string]bool, now time.Time) error {
	objects, err := s.bucket.list(ctx, dataPrefix)
	if err != nil {
		return fmt.Errorf("backup: prune: %w", err)
	}
	for _, o := range objects {
		written := o.modified // of a file that was cut off
		if m := dataKey.FindStringSubmatch(o.key); m != nil {
			written = unixTime(m[2])
		} else if !partialDataKey.MatchString(o.key) {
			continue // the store shares its folder or bucket with somebody who has a folder "data" too
		}
		if needed[o.key] || now.Sub(written) <= 2*maxBackup+maxSkew {
			continue
		}
		if err := s.remove(ctx, o.key); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) remove(ctx context.Context, key string) error {
	if err := s.bucket.remove(ctx, key); err != nil {
		return fmt.Errorf("backup: prune %s: %w", key, err)
	}
	return nil
}
