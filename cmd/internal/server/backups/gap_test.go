package backups

import (
	"testing"

	"github.com/snipdb/snipdb/fsm/backup"
)

func TestOnlyABackupClosesAGap(t *testing.T) {
	gap := coverage{last: 10, resumes: 20}
	for backedUp, want := range map[uint64]coverage{
		0:  gap,
		18: {last: 18, resumes: 20},
		19: {last: 30},
		40: {last: 40},
	} {
		if got := gap.advancedTo(30, backedUp); got != want {
			t.Errorf("with a backup at %d: got %+v, want %+v", backedUp, got, want)
		}
	}
}

func TestOnlyAUsableBackupMakesUpForALostOne(t *testing.T) {
	for what, c := range map[string]struct {
		newest, usable uint64
		lost           bool
	}{
		"its manifest can't be read now": {20, 5, false},
		"it was pruned":                  {30, 30, false},
		"the next one isn't usable yet":  {30, 5, true},
	} {
		listed := []backup.Entry{{Index: c.newest}, {Index: 5}}
		if lost := (knownBackup{index: 20}).isLost(listed, backup.Entry{Index: c.usable}); lost != c.lost {
			t.Errorf("%s: the backup counts as lost: %v", what, lost)
		}
	}
}
