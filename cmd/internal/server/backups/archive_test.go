package backups

import (
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
)

func TestABacklogBecomesRestorableAsItIsArchived(t *testing.T) {
	s := &scheduler{points: []timePoint{{5, time.Unix(1, 0)}, {20, time.Unix(3, 0)}, {30, time.Unix(4, 0)}}}
	last := backup.Part{Last: 10, Clock: time.Unix(2, 0)}
	for index, want := range map[uint64]int64{19: 2, 20: 3, 29: 3, 31: 4} {
		if got := s.completeUntil(last, index).Unix(); got != want {
			t.Errorf("up to entry %d, the archive is complete until %d, want %d", index, got, want)
		}
	}
}

// The node's log begins at entry 20, and its applied index is 50.
func TestAfterAGapTheArchiveResumesAtABackup(t *testing.T) {
	for what, c := range map[string]struct {
		stored        []backup.Entry
		running, want uint64
	}{
		"the next backup":          {[]backup.Entry{{Index: 18}}, 18, 50},
		"one at the gap's end":     {[]backup.Entry{{Index: 19}}, 0, 20},
		"the oldest after the gap": {[]backup.Entry{{Index: 40}, {Index: 30}, {Index: 10}}, 45, 30},
		"one that is being made":   {[]backup.Entry{{Index: 10}}, 45, 45},
	} {
		s := &scheduler{tasks: &Runner{}}
		s.tasks.backupFrom.Store(c.running)
		if got := s.firstUsable(c.stored, 20, 50); got != c.want {
			t.Errorf("%s: the archive resumes at %d, want %d", what, got, c.want)
		}
	}
}
