package loghold

import "cmp"

// Archive is what a member knows of the schedule's store, so that it can name a gap while the store is away. Members
// gossip all of it together, because the end of the archive alone would hide a gap before it.
type Archive struct {
	// Archived is the last entry that is archived; 0: unknown.
	Archived uint64 `json:"archived,omitempty"`
	// UsableBackup is the index of the newest backup from which the shard can be restored; 0: unknown.
	UsableBackup uint64 `json:"usable_backup,omitempty"`
	// Losses counts how often the store has lost that backup. It is the epoch within which UsableBackup grows.
	Losses uint64 `json:"backup_losses,omitempty"`
	// GapFirst and GapLast span all gaps in the archive that this backup hasn't repaired; 0: none.
	GapFirst uint64 `json:"gap_first,omitempty"`
	GapLast  uint64 `json:"gap_last,omitempty"`
}

// Merge returns what both know together. Stale knowledge never opens a gap again, and never closes one.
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

// NoteArchived records that the archiver needs no entry up to an index. Note a gap before that index first.
func (h *Hold) NoteArchived(index uint64) { h.NoteArchive(Archive{Archived: index}) }

// NoteGap records that the archive has skipped some entries.
func (h *Hold) NoteGap(first, last uint64) { h.NoteArchive(Archive{GapFirst: first, GapLast: last}) }

// NoteUsableBackup records the index of a backup, which repairs the gaps before it, with its epoch: see Archive.Losses.
func (h *Hold) NoteUsableBackup(index, losses uint64) {
	h.NoteArchive(Archive{UsableBackup: index, Losses: losses})
}
