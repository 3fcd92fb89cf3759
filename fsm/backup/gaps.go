package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// gap is a range of entries that the nodes dropped before they were archived.
type gap struct {
	first, last uint64
	since       time.Time // the archive before the gap is complete up to this time
}

// CheckGaps looks for gaps in the archived log of each cluster in all, which is the result of List. A gap after a
// cluster's newest complete backup is an error, because no state after the gap can be restored. A gap that a complete
// backup follows is not an error, and is only described in repaired.
func (s *Store) CheckGaps(ctx context.Context, all []Backup) (repaired []string, err error) {
	in := newInventory(all)
	var open []error
	for _, cluster := range slices.Sorted(maps.Keys(in)) {
		log, err := s.Log(ctx, cluster)
		if err != nil {
			return nil, err
		}
		gaps, err := s.gaps(ctx, in[cluster], log)
		if err != nil {
			return nil, err
		}
		for _, g := range gaps {
			what := fmt.Sprintf("the archived log of cluster %s has a gap: it lacks the entries %d to %d",
				cluster, g.first, g.last)
			since := g.since.UTC().Format(time.RFC3339)
			repairs := func(b *Backup) bool { return b.Index >= g.last && b.Incomplete == nil }
			at := slices.IndexFunc(in[cluster], repairs)
			if at < 0 {
				open = append(open, fmt.Errorf("backup: %s. Nothing after %s can be restored until there is "+
					"a new backup", what, since))
				continue
			}
			repaired = append(repaired, fmt.Sprintf("%s. Backup %s has repaired it, but the points in time "+
				"from %s to that backup can't be restored", what, in[cluster][at].ID, since))
		}
	}
	return repaired, errors.Join(open...)
}

// gaps returns the gaps that the archiver has recorded in a cluster's log. backups are that cluster's backups. It
// returns ErrDamaged if entries that were once archived are missing.
//
// Some entries are missing on purpose, and are not reported. Pruning removes the beginning of the log, though never
// entries after the newest backup. A shard's log also lacks the entries between the restore points that pruning has
// kept, and the entries before each backup that was made without a schedule.
func (s *Store) gaps(ctx context.Context, backups []*Backup, log []Part) (found []gap, err error) {
	if len(log) == 0 {
		return nil, nil
	}
	newest := slices.MaxFunc(backups, func(a, b *Backup) int { return cmp.Compare(a.Index, b.Index) })
	thinned, err := s.thinned(ctx, newest.ClusterID)
	if err != nil {
		return nil, err
	}
	intended := func(last uint64) bool { // whether the entries that end at last are missing on purpose
		return len(thinned) > 0 && last <= slices.Max(thinned) ||
			slices.ContainsFunc(backups, func(b *Backup) bool { return b.Shard != "" && b.Index == last })
	}
	end := Part{Last: min(log[0].First-1, newest.Index), Clock: newest.Taken}
	for _, p := range log {
		g := gap{first: end.Last + 1, last: p.First - 1, since: end.Clock}
		if p.Last > end.Last {
			end = p
		}
		if g.first > g.last {
			continue
		}
		segment, err := s.ReadSegment(ctx, p)
		if err != nil {
			return nil, err
		}
		// after is the last entry before those that the archiver had to skip.
		switch after := g.last - segment.Skipped; {
		case after < g.first:
			found = append(found, g)
		case !intended(after) && !intended(g.last):
			return nil, fmt.Errorf("backup: %w: the archived log of cluster %s lacks the entries %d to %d; "+
				"the points in time between them can't be restored", ErrDamaged, newest.ClusterID, g.first, g.last)
		}
	}
	return found, nil
}
