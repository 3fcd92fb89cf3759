package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Shard identifies a shard of a cluster. Each shard is a Raft group with its own cluster id, and is backed up like a
// cluster without shards.
type Shard struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster_id"`
}

// defaultShard has the tokens and the catalog, so it is restored first. It repeats shards.Default.
const defaultShard = "default"

// Set returns the id that groups the backups of all shards of a cluster: the default shard's cluster id. It is "" for a
// cluster without shards.
func (m *Manifest) Set() string {
	for _, s := range m.Shards {
		if s.Name == defaultShard {
			return s.Cluster
		}
	}
	return ""
}

// defaultShardCluster returns the default shard's cluster id if all of the clusters are shards of one set, and ""
// otherwise. The default shard may have backups from before it had other shards, which name no set.
func defaultShardCluster(clusters []string, all []Backup) string {
	if set := onlySet(all); len(clusters) > 1 && slices.Contains(clusters, set) {
		return set
	}
	return ""
}

// onlySet returns the id of the cluster to which all backups belong, or "" if there are several.
func onlySet(all []Backup) string {
	set := ""
	for _, b := range all {
		of := cmp.Or(b.Set(), b.ClusterID)
		if set != "" && of != set {
			return ""
		}
		set = of
	}
	return set
}

// BelongsTo reports whether the backup is of the cluster with this id, or of one of its shards.
func (m *Manifest) BelongsTo(cluster string) bool {
	return m.ClusterID == cluster || m.Set() == cluster
}

// LastComplete is Find for the latest state of a cluster, or with "" of the store's only one. But it passes over the
// backups that can't be restored with all shards, which a failed backup leaves behind.
func (s *Store) LastComplete(ctx context.Context, cluster string) (*Backup, error) {
	all, err := s.List(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	return s.lastComplete(ctx, all, cluster)
}

func (s *Store) lastComplete(ctx context.Context, all []Backup, cluster string) (*Backup, error) {
	id := cmp.Or(cluster, onlySet(all))
	own := slices.DeleteFunc(slices.Clone(all), func(b Backup) bool { return b.ClusterID != id })
	if at := slices.IndexFunc(own, func(b Backup) bool { return b.Incomplete == nil }); at > 0 {
		// If its log leads past the newest backup, both give the same state, and the newest knows the shards better.
		if _, last := own[at].Until(); last <= own[0].Index {
			return &own[at], nil
		}
	}
	return s.Find(ctx, Target{Cluster: cluster})
}

// Together returns the latest point in time to which all of these shards can be restored. It fails if a shard's newest
// data is damaged.
func (s *Store) Together(ctx context.Context, shards []Shard) (at time.Time, err error) {
	all, err := s.List(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return at, err
	}
	for _, one := range shards {
		b, err := s.lastComplete(ctx, all, one.Cluster)
		if err != nil {
			return at, fmt.Errorf("shard %s: %w", one.Name, err)
		}
		if until, _ := b.Until(); at.IsZero() || until.Before(at) {
			at = until
		}
	}
	if common := newInventory(all).latestCommon(shards); !common.IsZero() && common.Before(at) {
		at = common // a shard has a gap where the log of another ends
	}
	return at, nil
}

// Reaches returns an error unless all of these shards can be restored to a point in time.
func (s *Store) Reaches(ctx context.Context, shards []Shard, at time.Time) error {
	var missing []string
	for _, one := range shards {
		if _, err := s.Find(ctx, Target{Cluster: one.Cluster, Time: at}); err != nil {
			missing = append(missing, fmt.Sprintf("shard %s: %v", one.Name, err))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("backup: not all shards can be restored to %s:\n%s\nTo restore a backup of the default shard "+
		"with the others, use --backup instead", at.UTC().Format(time.RFC3339Nano), strings.Join(missing, "\n"))
}
