package backups

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A client reads its task's result shortly after the task has ended. A scheduled backup must not replace the result
// before that.
func TestAScheduledBackupWaitsUntilAResultIsRead(t *testing.T) {
	for _, read := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b := &Runner{clock: time.Now, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			start := func(requested bool) bool {
				defer b.wait.Wait()
				_, started := b.start(wire.BackupInput{}, requested, func(context.Context) ([]backup.Backup, error) {
					return nil, nil
				})
				return started
			}
			for i := range 2 {
				if !start(true) {
					t.Fatalf("task %d, which a client requested, didn't start", i)
				}
			}
			if start(false) {
				t.Fatal("the result is gone")
			}
			if read {
				b.Backup()
			} else {
				time.Sleep(resultKept)
			}
			for i := range 2 {
				if !start(false) {
					t.Errorf("read %v: scheduled backup %d didn't start", read, i)
				}
			}
		})
	}
}
