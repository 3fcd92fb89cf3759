package backups

import "testing"

func TestOnlyABackupClosesAGap(t *testing.T) {
	gap := coverage{last: 10, resumes: 20}
	for restorable, want := range map[uint64]coverage{0: gap, 18: gap, 19: {last: 30}, 40: {last: 40}} {
		if got := gap.advancedTo(30, restorable); got != want {
			t.Errorf("restorable up to %d: got %+v, want %+v", restorable, got, want)
		}
	}
}
