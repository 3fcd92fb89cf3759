package backups

import (
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
)

func TestABacklogBecomesRestorableAsItIsArchived(t *testing.T) {
	s := &scheduler{marks: []mark{{5, time.Unix(1, 0)}, {20, time.Unix(3, 0)}, {30, time.Unix(4, 0)}}}
	last := backup.Part{Last: 10, Clock: time.Unix(2, 0)}
	for index, want := range map[uint64]int64{19: 2, 20: 3, 29: 3, 31: 4} {
		if got := s.completeUntil(last, index).Unix(); got != want {
			t.Errorf("up to entry %d, the archive is complete until %d, want %d", index, got, want)
		}
	}
}
