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

// advancedTo adds the index of a usable backup, and where the archive ends.
func (c coverage) advancedTo(archived, backedUp uint64) coverage {
	c.last = max(c.last, backedUp)
	if c.missing() > 0 { // the backup hasn't closed the gap, so the archive after it is of no use
		return c
	}
	return coverage{last: max(c.last, archived)}
}

// missing returns the number of entries in the gap.
func (c coverage) missing() uint64 { return max(c.resumes, c.last+1) - (c.last + 1) }

// knownCoverage returns what the archiver knows without the store, which may be away. It is zero on other nodes.
func (b *Runner) knownCoverage() coverage {
	if !b.isArchiver.Load() {
		return coverage{}
	}
	return b.rememberedCoverage()
}

// rememberedCoverage returns what any member has seen of the store, also before a restart, if this node archives.
func (b *Runner) rememberedCoverage() (c coverage) {
	oldest := b.group.OldestEntry() // first, because it follows the archiver
	known := b.group.LogHold().Positions()
	if known.GapFirst > 0 {
		c = coverage{last: known.GapFirst - 1, resumes: known.GapLast + 1}
	}
	return c.advancedTo(known.Archived, known.UsableBackup).continuedFrom(oldest)
}

// archivedIndex returns the last entry that any member is known to have archived; 0: unknown.
func (b *Runner) archivedIndex() uint64 { return b.group.LogHold().Positions().Archived }

// knownBackup is the newest usable backup that any member has seen, and how often the store has lost that backup. It is
// read before the store is listed, so that a stale listing can't overrule what was seen since.
type knownBackup struct{ index, losses uint64 }

func (b *Runner) knownBackup() knownBackup {
	known := b.group.LogHold().Positions()
	return knownBackup{index: known.UsableBackup, losses: known.Losses}
}

// isLost reports whether a listing has neither the backup nor a later usable one.
func (k knownBackup) isLost(listed []backup.Entry, usable backup.Entry) bool {
	isListed := slices.ContainsFunc(listed, func(e backup.Entry) bool { return e.Index == k.index })
	return !isListed && usable.Index < k.index
}

// archiveEnd returns the entry after which the archive must continue, given a shard's backups, newest first, and its
// archived log. An archive that hasn't begun must continue the oldest backup. It returns 0 for an empty store.
func archiveEnd(backups []backup.Entry, log []backup.Part) uint64 {
	if len(log) == 0 && len(backups) > 0 {
		return backups[len(backups)-1].Index
	}
	return lastArchived(log)
}

// recordArchive only warns of a failure, which a full disk may cause, because archiving can go on.
func (b *Runner) recordArchive() {
	if err := b.group.RecordArchive(); err != nil {
		b.log.Warn("could not record where the archive ends", "error", err)
	}
}

// locateArchive is readCoverage if the URL is the schedule's. Call it when that store has responded: it may be away by
// the schedule's next round, and a gap can be named only if the ends are known.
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

// FindGap returns an error only if this shard's archive in the schedule's store has a gap. Only the archiver looks.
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

// askForGaps returns an error only if a request verifies a whole store, and the archiver of a shard knows of a gap in
// it. It ignores shards that are down or of an older release: what the store shows of them is checked anyway.
func (b *Runner) askForGaps(ctx context.Context, in wire.BackupInput) error {
	if in.Action != wire.BackupVerify || in.Backup != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gapLimit)
	defer cancel()
	return inEach(b.shards.Clusters(), func(shard string) error { // each by itself, so that a silent one hides no other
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

// repairGap starts a backup if the archive has a gap after the newest one, or is about to get one.
func (s *scheduler) repairGap(backups []backup.Entry) {
	if len(backups) == 0 {
		return
	}
	oldest := s.tasks.group.OldestEntry()
	// The newest backup counts here even before it is usable, because another one wouldn't be usable sooner.
	_, c := withLog(backups[0], s.archived)
	c = c.continuedFrom(oldest)
	if c.missing() == 0 { // the members may remember a gap that was filled since, and only a backup ends that alert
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

// awaitsMember reports whether the archiver, if it would skip entries, should wait for a member that may have them: one
// that is silent, or that gets the turn only when it has caught up. Once they are skipped, all members drop them.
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
