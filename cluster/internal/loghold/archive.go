package loghold

// Archive is what a member knows of the schedule's store, so that it can name a gap while the store is away. Its parts
// only grow (they are max-registers), so members may exchange them in any order. They travel together, because the end
// of the archive alone would hide a gap before it.
type Archive struct {
	// Archived is the last entry that is archived; 0: unknown.
	Archived uint64 `json:"archived,omitempty"`
	// UsableBackup is the index of the newest backup from which the shard can be restored; 0: unknown.
	UsableBackup uint64 `json:"usable_backup,omitempty"`
	// GapFirst and GapLast are the newest range of entries that the archive has skipped; 0: none.
	GapFirst uint64 `json:"gap_first,omitempty"`
	GapLast  uint64 `json:"gap_last,omitempty"`
}

// Merge returns the newer of each part.
func (a Archive) Merge(other Archive) Archive {
	a.Archived = max(a.Archived, other.Archived)
	a.UsableBackup = max(a.UsableBackup, other.UsableBackup)
	a.GapFirst = max(a.GapFirst, other.GapFirst)
	a.GapLast = max(a.GapLast, other.GapLast)
	return a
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

// NoteUsableBackup records the index of a backup, which repairs the gaps before it.
func (h *Hold) NoteUsableBackup(index uint64) { h.NoteArchive(Archive{UsableBackup: index}) }
