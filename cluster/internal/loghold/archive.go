package loghold

import "cmp"

// Archive is what a member knows of the log archive in the backup schedule's store. It lets the member report a gap
// while the store is unreachable. Members always exchange all fields together, because Archived alone would suggest
// that no earlier entry is missing.
type Archive struct {
	// Archived is the last entry that is archived; 0: unknown.
	Archived uint64 `json:"archived,omitempty"`
	// UsableBackup is the index of the newest backup from which the shard can be restored; 0: unknown.
	UsableBackup uint64 `json:"usable_backup,omitempty"`
	// Losses counts how often the store has lost its usable backup. It acts as an epoch: UsableBackup can only fall
	// when Losses rises.
	Losses uint64 `json:"backup_losses,omitempty"`
	// GapFirst and GapLast span all gaps in the archive that end after UsableBackup. Both are 0 if there is none.
	GapFirst uint64 `json:"gap_first,omitempty"`
	GapLast  uint64 `json:"gap_last,omitempty"`
}

// Merge combines what two members know of the archive. If one side is stale, it neither brings back a gap that a backup
// has repaired, nor hides a gap that is still open.
func (a Archive) Merge(other Archive) (both Archive) {
	both.Archived = max(a.Archived, other.Archived)
	both.Losses = max(a.Losses, other.Losses)
	for _, one := range []Archive{a, other} {
		if one.Losses == both.Losses {
			both.UsableBackup = max(both.UsableBackup, one.UsableBackup)
		}
	}
	for _, one := range []Archive{a, other} {
		if one.GapLast > both.UsableBackup {
			both.GapFirst = min(cmp.Or(both.GapFirst, one.GapFirst), one.GapFirst)
			both.GapLast = max(both.GapLast, one.GapLast)
		}
	}
	return both
}

// NoteArchive adds what another member knows, or what this one knew before a restart.
func (h *Hold) NoteArchive(a Archive) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.o.ForArchiver {
		h.archive = h.archive.Merge(a)
	}
}

// NoteArchived records that the archiver has finished with the entries up to an index. If it has skipped some of them,
// call NoteGap first.
func (h *Hold) NoteArchived(index uint64) { h.NoteArchive(Archive{Archived: index}) }

// NoteGap records that the archive has skipped some entries.
func (h *Hold) NoteGap(first, last uint64) { h.NoteArchive(Archive{GapFirst: first, GapLast: last}) }

// NoteUsableBackup records the index of a restorable backup. Gaps in the archive before that index no longer count.
// losses is the backup's epoch: see Archive.Losses.
func (h *Hold) NoteUsableBackup(index, losses uint64) {
	h.NoteArchive(Archive{UsableBackup: index, Losses: losses})
}
