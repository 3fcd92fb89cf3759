package backup

import (
	"math"
	"slices"
	"time"
)

// With several shards, the retention policy chooses among the backups of the default shard. Each one that stays keeps
// its restore point: a backup of every other shard, and the little archived log that brings all of them to the same
// time. The other shards have no policy of their own, which could choose backups without a time in common.

// retention is what one run of Prune keeps.
type retention struct {
	// keys has the manifests and the parts of the log that stay.
	keys map[string]bool
	// logFrom has the clusters whose log is pruned, each with the index after which all of it stays.
	logFrom map[string]uint64
}

// shardRetention works out the retention for a cluster of several shards.
type shardRetention struct {
	retention
	inventory
	points map[*Backup]*restorePoint
}

// chooseWithShards is choose for all shards of a cluster. all are the backups of the whole store. cluster is usually
// the id of a default shard. If it is that of another shard, the backups that a default shard needs stay in any case.
func (k Keep) chooseWithShards(cluster string, all []Backup) retention {
	in := newInventory(all)
	r := &shardRetention{retention{map[string]bool{}, map[string]uint64{}}, in, in.points()}
	// A shard may also belong to another default shard: the one before or after a recovery.
	for id, list := range in {
		for _, b := range list {
			if id != cluster && b.ofDefaultShard() && r.points[b] != nil {
				until, _ := b.Until()
				r.keepPoint(b)
				for _, shard := range b.Shards {
					r.keepRange(shard.Cluster, r.points[b].at, until)
				}
			}
		}
	}
	own := slices.DeleteFunc(slices.Clone(in[cluster]), func(b *Backup) bool { return !b.ofDefaultShard() })
	var since time.Time // every point in time after it stays restorable
	if len(own) > 0 && !k.None {
		since, r.logFrom[cluster] = r.applyPolicy(k, own)
	}
	for id, list := range in {
		newest := list[len(list)-1]
		switch {
		case !newest.BelongsTo(cluster): // another cluster shares the store, and prunes for itself
		case k.None:
			r.logFrom[id] = math.MaxUint64
			if slices.Contains(k.Running, id) {
				r.keys[newest.key] = true
				r.logFrom[id] = newest.Index
			}
		case len(own) == 0: // there is nothing to go by, so the policy applies to this shard alone
			kept, from := k.choose(entriesOf(list))
			for key := range kept {
				r.keys[key] = true
			}
			r.logFrom[id] = from
		case id == cluster: // applyPolicy has chosen its backups
			r.keepRange(id, since, time.Time{})
		default:
			// Another shard stays restorable for as long as the default shard does. If it is still in use, it also keeps
			// its newest backup, and its whole log from the first backup that stays.
			r.logFrom[id] = math.MaxUint64
			first := r.keepRange(id, since, time.Time{})
			latest := own[len(own)-1]
			inUse := slices.Contains(k.Running, id) ||
				newest.Taken.After(latest.Taken) ||
				slices.Contains(latest.Shards, Shard{newest.Shard, id})
			if inUse {
				r.keys[newest.key] = true
				r.logFrom[id] = min(first, newest.Index)
			}
		}
	}
	return r.retention
}

// applyPolicy keeps backups of the default shard, given oldest first. It returns the time and the index from which on
// the whole log is to stay.
//
// A backup without a restore point never displaces one that has a point. It stays only if there is nothing better: if
// no later backup has a point, or no backup of its hour, day or week.
func (r *shardRetention) applyPolicy(k Keep, own []*Backup) (since time.Time, logFrom uint64) {
	complete := slices.DeleteFunc(slices.Clone(own), func(b *Backup) bool { return r.points[b] == nil })
	kept, logFrom := k.choose(entriesOf(complete))
	for _, b := range complete {
		if kept[b.key] {
			r.keepPoint(b)
			if since.IsZero() && b.Index >= logFrom {
				since = r.points[b].at
			}
		}
	}
	// Apply each rule to all backups too, to find those without a restore point for which there is nothing better.
	for _, rule := range k.rules() {
		for _, e := range rule.choose(entriesOf(own)) {
			b := own[slices.IndexFunc(own, func(b *Backup) bool { return b.key == e.key })]
			better := func(other *Backup) bool {
				if rule.period == 0 {
					return other.Index >= b.Index
				}
				return other.Taken.Truncate(rule.period).Equal(b.Taken.Truncate(rule.period))
			}
			if slices.ContainsFunc(complete, better) {
				continue
			}
			r.keepNearest(b)
			extendsLog := since.IsZero() || b.Index < logFrom
			if rule.log && extendsLog {
				since = b.Taken
				logFrom = b.Index
			}
		}
	}
	return since, logFrom
}

// entriesOf returns the entries of one cluster's backups in the order of Store.Names.
func entriesOf(list []*Backup) (entries []Entry) {
	for _, b := range list {
		entries = append(entries, Entry{ClusterID: b.ClusterID, ID: b.ID, Taken: b.Taken, Index: b.Index, key: b.key})
	}
	sortEntries(entries)
	return entries
}

// keepPoint keeps the restore point of a backup, which must have one.
func (r *shardRetention) keepPoint(b *Backup) {
	for _, one := range r.points[b].backups {
		r.keys[one.key] = true
	}
	for _, p := range r.points[b].log {
		r.keys[p.key] = true
	}
}

// keepNearest keeps a backup without a restore point, and the backup of each other shard that is nearest in time. Each
// of them can still be restored alone.
func (r *shardRetention) keepNearest(b *Backup) {
	r.keys[b.key] = true
	for _, shard := range b.Shards {
		if list := r.inventory[shard.Cluster]; len(list) > 0 {
			nearest := slices.MinFunc(list, func(x, y *Backup) int {
				return int(x.Taken.Sub(b.Taken).Abs() - y.Taken.Sub(b.Taken).Abs())
			})
			r.keys[nearest.key] = true
		}
	}
}

// keepRange keeps a shard restorable from one time until another; the zero time means no end. That takes its last
// backup before the range, the log, and a further backup after each gap in the log. It returns the index of the first
// of these backups, or math.MaxUint64.
func (r *shardRetention) keepRange(cluster string, from, until time.Time) (first uint64) {
	first = math.MaxUint64
	start := r.lastBefore(cluster, from)
	var reached uint64 // the last index of the log that is kept so far
	for _, b := range r.inventory[cluster] {
		end, last := b.Until()
		olderThanStart := b != start && !b.Taken.After(from)
		endsBeforeRange := end.Before(from)
		beginsAfterRange := !until.IsZero() && b.Taken.After(until)
		if olderThanStart || endsBeforeRange || beginsAfterRange {
			continue
		}
		// The log that is kept so far leads to this backup's state without it.
		if b.Index <= reached {
			continue
		}
		// Without a restore point, the backup can't be restored together with the other shards.
		if r.points[b] == nil {
			continue
		}
		log := b.Log
		if !until.IsZero() {
			if part, covered := (Target{Time: until}).cut(b); covered {
				log = part
			}
		}
		for _, p := range log {
			r.keys[p.key] = true
		}
		r.keepPoint(b)
		first = min(first, b.Index)
		reached = last
	}
	return first
}
