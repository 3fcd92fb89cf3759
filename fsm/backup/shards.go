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
	set := ""
	for _, b := range all {
		of := cmp.Or(b.Set(), b.ClusterID)
		if set != "" && of != set {
			return ""
		}
		set = of
	}
	if len(clusters) > 1 && slices.Contains(clusters, set) {
		return set
	}
	return ""
}

// BelongsTo reports whether the backup is of the cluster with this id, or of one of its shards.
func (m *Manifest) BelongsTo(cluster string) bool {
	return m.ClusterID == cluster || m.Set() == cluster
}

// Together returns the latest point in time to which all of these shards can be restored. It fails if a shard's newest
// data is damaged.
func (s *Store) Together(ctx context.Context, shards []Shard) (at time.Time, err error) {
	for _, one := range shards {
		until, err := s.until(ctx, one)
		if err != nil {
			return at, err
		}
		if at.IsZero() || until.Before(at) {
			at = until
		}
	}
	all, err := s.List(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return at, err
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

// until returns the latest point in time to which a shard can be restored.
func (s *Store) until(ctx context.Context, shard Shard) (time.Time, error) {
	b, err := s.Find(ctx, Target{Cluster: shard.Cluster})
	if err != nil {
		return time.Time{}, fmt.Errorf("shard %s: %w", shard.Name, err)
	}
	until, _ := b.Until()
	return until, nil
}
