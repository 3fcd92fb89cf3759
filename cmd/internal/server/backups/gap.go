package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The archive has a gap if log entries after the newest backup were dropped before they were archived. That happens
// when the log reaches its limit, when disk space is low, or in a purge. No write after the gap can be restored until
// there is a newer backup.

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

// continuedFrom returns c with a gap if the archiver's log, which begins at oldest, no longer has the next entry to
// archive. The store doesn't show such a gap until later entries are archived.
func (c coverage) continuedFrom(oldest uint64) coverage {
	if c.resumes == 0 && c.last > 0 && oldest > c.last+1 {
		c.resumes = oldest
	}
	return c
}

// advancedTo returns c extended by a usable backup at the index backedUp, and by an archive that ends at the index
// archived.
func (c coverage) advancedTo(archived, backedUp uint64) coverage {
	c.last = max(c.last, backedUp)
	// The backup hasn't closed the gap, so the entries that were archived after the gap can't be restored.
	if c.missing() > 0 {
		return c
	}
	return coverage{last: max(c.last, archived)}
}

// missing returns the number of entries in the gap.
func (c coverage) missing() uint64 { return max(c.resumes, c.last+1) - (c.last + 1) }

// knownCoverage returns the coverage without reading the store, which may be unreachable. It returns the zero value
// unless this node is the archiver.
func (b *Runner) knownCoverage() coverage {
	if !b.isArchiver.Load() {
		return coverage{}
	}
	return b.rememberedCoverage()
}

// rememberedCoverage computes the coverage from what the members have recorded about the store. These records survive a
// restart. The result is valid only on the archiver, because it takes this node's log into account.
func (b *Runner) rememberedCoverage() (c coverage) {
	// Read the start of the log first. The log is truncated as archiving advances, so reading the two in the other
	// order could show a gap that doesn't exist.
	oldest := b.group.OldestEntry()
	known := b.group.LogHold().Positions()
	if known.GapFirst > 0 {
		c = coverage{last: known.GapFirst - 1, resumes: known.GapLast + 1}
	}
	return c.advancedTo(known.Archived, known.UsableBackup).continuedFrom(oldest)
}

// archivedIndex returns the last entry that any member is known to have archived; 0: unknown.
func (b *Runner) archivedIndex() uint64 { return b.group.LogHold().Positions().Archived }

// knownBackup is the index of the newest usable backup that any member has seen. losses counts how often the newest
// usable backup has disappeared from the store. Callers read both before they list the store, so that a backup made
// after the listing isn't mistaken for a lost one.
type knownBackup struct{ index, losses uint64 }

func (b *Runner) knownBackup() knownBackup {
	known := b.group.LogHold().Positions()
	return knownBackup{index: known.UsableBackup, losses: known.Losses}
}

// isLost reports whether the known backup has disappeared: the store's listing has neither that backup nor a later
// usable one.
func (k knownBackup) isLost(listed []backup.Entry, usable backup.Entry) bool {
	isListed := slices.ContainsFunc(listed, func(e backup.Entry) bool { return e.Index == k.index })
	return !isListed && usable.Index < k.index
}

// archiveEnd returns the index after which archiving must continue. That is usually the last archived entry. If nothing
// is archived yet, it is the index of the oldest backup, or 0 if the store is empty. backups must be sorted newest
// first.
func archiveEnd(backups []backup.Entry, log []backup.Part) uint64 {
	if len(log) == 0 && len(backups) > 0 {
		return backups[len(backups)-1].Index
	}
	return lastArchived(log)
}

// recordArchive saves the archive's position on this node's disk. A failure, for example on a full disk, is only
// logged, because archiving can go on without the record.
func (b *Runner) recordArchive() {
	if err := b.group.RecordArchive(); err != nil {
		b.log.Warn("could not record where the archive ends", "error", err)
	}
}

// locateArchive reads and records where the backups and the archived log end, if url is the schedule's store. Call it
// whenever a store has just responded. The store may be unreachable by the schedule's next round, and a gap can then be
// reported only if these positions are known.
func (b *Runner) locateArchive(ctx context.Context, url string) {
	if b.isScheduled(url) {
		_, _ = b.readCoverage(ctx) // the schedule reports a store that can't be read
	}
}

// readCoverage returns how far this shard can be restored from the schedule's store, and remembers that.
func (b *Runner) readCoverage(ctx context.Context) (coverage, error) {
	known := b.knownBackup()
	archive, err := readArchive(ctx, b.schedule.To, b.fsm.ClusterID())
	if err != nil || len(archive.backups) == 0 {
		return coverage{}, err
	}
	defer b.recordArchive()
	return b.noteStored(ctx, archive, known), nil
}

// noteStored returns how far this shard can be restored from the schedule's store, and tells the other members.
func (b *Runner) noteStored(ctx context.Context, archive storedArchive, known knownBackup) (c coverage) {
	hold := b.group.LogHold()
	if len(archive.backups) > 0 {
		usable := archive.newestUsable(ctx)
		_, c = withLog(usable, archive.log)
		if known.isLost(archive.backups, usable) {
			known.losses++
		}
		hold.NoteUsableBackup(usable.Index, known.losses)
	}
	if c.missing() > 0 {
		hold.NoteGap(c.last+1, c.resumes-1)
	}
	hold.NoteArchived(archiveEnd(archive.backups, archive.log))
	return c
}

// FindGap returns an error if this shard's archived log in the schedule's store has a gap, and for no other reason. On
// any node but the archiver, it returns nil without checking.
func (b *Runner) FindGap(ctx context.Context) error {
	oldest := b.group.OldestEntry()
	if status, err := b.group.Status(ctx); err != nil || status.BackupNode != b.node {
		return nil
	}
	c, err := b.readCoverage(ctx)
	c = c.continuedFrom(oldest)
	if err != nil {
		c = b.rememberedCoverage()
	}
	if c.missing() == 0 {
		return nil
	}
	return fmt.Errorf("the archived log has a gap: it lacks the entries %d to %d, so no later write can be restored",
		c.last+1, c.resumes-1)
}

// gapLimit is how long askForGaps takes at most, because a request may wait for it.
const gapLimit = 6 * time.Second

// askForGaps asks each shard's archiver whether it knows of a gap in the store, and returns the gaps as an error. It
// does so only for a request that verifies a whole store. It skips shards that are down or run an older release. The
// verification still finds those of their gaps that the store itself shows.
func (b *Runner) askForGaps(ctx context.Context, in wire.BackupInput) error {
	if in.Action != wire.BackupVerify || in.Backup != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gapLimit)
	defer cancel()
	// Ask the shards in parallel, so that a shard that doesn't respond can't hide another shard's gap.
	return inEach(b.shards.Clusters(), func(shard string) error {
		archiver, _ := b.askBackupNode(ctx, shard, "", false)
		if archiver == "" {
			return nil
		}
		state, _ := b.call(ctx, shard, archiver, jobRequest{Op: opGap, Input: wire.BackupInput{To: in.To}})
		if state.Error == "" {
			return nil
		}
		return errors.New(state.Error)
	})
}

// serveGap is the archiver's side of askForGaps.
func (b *Runner) serveGap(ctx context.Context, url string) (state jobState) {
	if !b.isScheduled(url) {
		return state
	}
	ctx, cancel := context.WithTimeout(ctx, gapLimit/2) // to respond in time even if the store doesn't
	defer cancel()
	if err := b.FindGap(ctx); err != nil {
		state.Error = err.Error()
	}
	return state
}

// repairGap starts a backup if the archived log has a gap after the newest backup, or is about to get a gap.
func (s *scheduler) repairGap(backups []backup.Entry) {
	if len(backups) == 0 {
		return
	}
	oldest := s.tasks.group.OldestEntry()
	// Use the newest backup even if the archived log hasn't reached it yet. A further backup wouldn't become usable any
	// sooner.
	_, c := withLog(backups[0], s.archived)
	c = c.continuedFrom(oldest)
	// The members may still remember a gap that has been filled since. Repair it anyway, because only a new backup
	// clears the alert.
	if c.missing() == 0 {
		c = coverage{last: backups[0].Index, resumes: s.tasks.rememberedCoverage().resumes}
	}
	switch {
	case c.missing() == 0:
	case c.resumes > s.repaired: // a gap that no backup was started for
		if s.backUp(0) {
			s.repaired, _ = s.tasks.fsm.Applied()
		}
	default:
		s.backUp(repairRetry)
	}
}

// awaitsMember reports whether the archiver should wait before it skips entries that its own log lacks. It waits for up
// to memberWait if another member may have the entries. That member may be unreachable, or may have to catch up before
// it can become the archiver. Skipping is final, because all members then drop the entries.
func (s *scheduler) awaitsMember(status *wire.Status, skips bool) bool {
	next := s.lastPart().Last + 1
	mayHaveThem := func(n wire.NodeStatus) bool {
		inLog := n.FirstLogIndex <= next && next <= n.LastLogIndex
		return !n.Reachable || n.ID != s.tasks.node && inLog
	}
	if !skips || !slices.ContainsFunc(status.Nodes, mayHaveThem) {
		s.waitingSince = time.Time{}
		return false
	}
	if s.waitingSince.IsZero() {
		s.waitingSince = time.Now()
	}
	return time.Since(s.waitingSince) < memberWait
}
