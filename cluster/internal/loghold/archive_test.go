package loghold

import "testing"

func TestGapsAreKeptUntilABackupFollowsThem(t *testing.T) {
	first := Archive{Archived: 22, UsableBackup: 5, GapFirst: 8, GapLast: 14}
	for backup, want := range map[uint64][2]uint64{5: {8, 31}, 14: {23, 31}, 31: {0, 0}} {
		second := Archive{Archived: 40, UsableBackup: backup, GapFirst: 23, GapLast: 31}
		for _, got := range []Archive{first.Merge(second), second.Merge(first), first.Merge(second).Merge(Archive{})} {
			if got != (Archive{Archived: 40, UsableBackup: backup, GapFirst: want[0], GapLast: want[1]}) {
				t.Errorf("with a backup at %d: got %+v, want the gap %v", backup, got, want)
			}
		}
	}
}

func TestALostBackupRepairsNoGap(t *testing.T) {
	stale := Archive{UsableBackup: 20}
	lost := Archive{Losses: 1, UsableBackup: 5, GapFirst: 8, GapLast: 14}
	if a, b := stale.Merge(lost), lost.Merge(stale); a != lost || b != lost {
		t.Errorf("got %+v and %+v, want %+v", a, b, lost)
	}
}
