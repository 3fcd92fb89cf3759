package backups

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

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
				_, started := b.start(wire.BackupInput{}, requested, func(context.Context) ([]wire.Backup, error) {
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

// A long scheduled backup doesn't keep clients from listing the store, but from starting another backup.
func TestAListingRunsBesideAScheduledBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Runner{clock: time.Now, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
		start := func(action string, requested bool, takes time.Duration) bool {
			_, started := b.start(wire.BackupInput{Action: action}, requested, func(context.Context) ([]wire.Backup, error) {
				time.Sleep(takes)
				return []wire.Backup{{ID: action}}, nil
			})
			return started
		}
		start(wire.BackupCreate, false, time.Hour)
		if !start(wire.BackupList, true, time.Second) || start(wire.BackupList, true, 0) {
			t.Error("want one listing at a time")
		}
		time.Sleep(time.Minute)
		if start(wire.BackupCreate, true, 0) {
			t.Error("a second backup has started")
		}
		b.wait.Wait()
		if got := b.Backup(); got.Status != wire.BackupOK || got.Backups[0].ID != wire.BackupList {
			t.Errorf("the client of the listing reads %+v", got)
		}
	})
}
