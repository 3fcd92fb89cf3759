package backups

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/fsm/backup"
)

// The archive has a gap if entries after the newest backup were dropped before they were archived: at the limit of the
// log, on a low disk, or by a purge. Nothing after it can be restored until there is a newer backup.

// coverage says how far the newest backup of a shard and the archived log after it reach.
type coverage struct {
	// last is the last entry that can be restored; 0: unknown.
	last uint64
	// resumes is the first entry after a gap; 0: there is no gap.
	resumes uint64
}

// withLog returns a backup with the archived log that continues it.
func withLog(entry backup.Entry, log []backup.Part) (b backup.Backup, c coverage) {
	b.Taken = entry.Taken
	b.Index = entry.Index
	b.Log, c.resumes = backup.After(log, b.Index)
	_, c.last = b.Until()
	return b, c
}

// continuedFrom adds the gap that the store doesn't show yet, given the oldest entry of the archiver's log.
func (c coverage) continuedFrom(oldest uint64) coverage {
	if c.resumes == 0 && c.last > 0 && oldest > c.last+1 {
		c.resumes = oldest
	}
	return c
}

// missing returns the number of entries in the gap.
func (c coverage) missing() uint64 { return max(c.resumes, c.last+1) - (c.last + 1) }

// knownCoverage returns what the archiver knows without the store, which may be away. It is zero on other nodes.
func (b *Runner) knownCoverage() coverage {
	seen := b.coverage.Load()
	if seen == nil {
		return coverage{}
	}
	c := *seen
	oldest := b.group.OldestEntry() // first, because it follows the archiver
	if c.resumes == 0 {
		c.last = max(c.last, b.archivedIndex())
	}
	return c.continuedFrom(oldest)
}

// archivedIndex returns the last entry that any member is known to have archived; 0: unknown.
func (b *Runner) archivedIndex() uint64 { return b.group.LogHold().Positions().Archived }

// FindGap returns an error only if this shard's archive in the store of the schedule has a gap. Only the archiver looks.
func (b *Runner) FindGap(ctx context.Context) error {
	if b.coverage.Load() == nil {
		return nil
	}
	oldest := b.group.OldestEntry()
	_, c, err := readNewest(ctx, b.schedule.To, b.fsm.ClusterID())
	c = c.continuedFrom(oldest)
	if err != nil {
		c = b.knownCoverage()
	}
	if c.missing() == 0 {
		return nil
	}
	return fmt.Errorf("the archived log has a gap: it lacks the entries %d to %d, so no later write can be restored",
		c.last+1, c.resumes-1)
}
