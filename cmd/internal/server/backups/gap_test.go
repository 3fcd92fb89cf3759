package backups

import "testing"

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
