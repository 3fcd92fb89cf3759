package backups

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// A client that lists the store in a loop nearly always has a listing that is running or unread. A scheduled backup
// must start all the same, without replacing the result that the client comes for.
func TestAScheduledBackupNeitherWaitsForAResultNorReplacesIt(t *testing.T) {
	const takes = time.Second
	for _, row := range []struct {
		name, action string
		after        time.Duration // from the start of the client's task to that of the scheduled backup
		read         bool
		wantShown    string
	}{
		{"a running listing", wire.BackupList, takes / 2, false, "client"},
		{"an unread listing", wire.BackupList, 2 * takes, false, "client"},
		{"an unread check", wire.BackupVerify, 2 * takes, false, "client"},
		{"a listing that was read", wire.BackupList, 2 * takes, true, "schedule"},
		{"a listing whose client is gone", wire.BackupList, takes + resultKept + 1, false, "schedule"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &Runner{clock: time.Now, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			start := func(action, by string) bool {
				do := func(context.Context) ([]wire.Backup, error) {
					time.Sleep(takes)
					return []wire.Backup{{ID: by}}, nil
				}
				_, started := b.start(wire.BackupInput{Action: action}, by == "client", do)
				return started
			}
			start(row.action, "client")
			time.Sleep(row.after)
			if row.read {
				b.Backup()
			}
			if !start(wire.BackupCreate, "schedule") {
				t.Errorf("%s keeps the scheduled backup from starting", row.name)
			}
			if start(wire.BackupCreate, "schedule") || start(wire.BackupCreate, "client") {
				t.Errorf("after %s, two backups run", row.name)
			}
			b.wait.Wait()
			if shown := b.Backup().Backups[0].ID; shown != row.wantShown {
				t.Errorf("after %s, the task of the %s is shown", row.name, shown)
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

func TestARepairRunsBesideAVerifyOrAPrune(t *testing.T) {
	runsBeside := map[string]bool{wire.BackupVerify: true, wire.BackupPrune: true, wire.BackupCreate: false}
	for action, want := range runsBeside {
		synctest.Test(t, func(t *testing.T) {
			b := &Runner{clock: time.Now, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			takes := func(d time.Duration) func(context.Context) ([]wire.Backup, error) {
				return func(context.Context) ([]wire.Backup, error) {
					time.Sleep(d)
					return nil, nil
				}
			}
			create := wire.BackupInput{Action: wire.BackupCreate}
			b.start(wire.BackupInput{Action: action}, true, takes(time.Minute))
			if got := b.startRepair(create, takes(time.Hour)); got != want {
				t.Errorf("beside %s, the repair starts: %v", action, got)
			}
			if b.startRepair(create, takes(0)) {
				t.Errorf("beside %s, a second backup starts", action)
			}
			time.Sleep(2 * time.Minute)
			if got := b.Backup(); got.Action != action || got.Status != wire.BackupOK {
				t.Errorf("the client of %s reads %+v", action, got)
			}
			if _, started := b.start(create, false, takes(0)); started == want {
				t.Errorf("after %s, a scheduled backup starts: %v", action, started)
			}
			b.wait.Wait()
		})
	}
}

func TestARepairRunsBesideTheSchedulesOwnPrune(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Runner{clock: time.Now, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
		create := wire.BackupInput{Action: wire.BackupCreate}
		b.start(create, false, func(context.Context) ([]wire.Backup, error) {
			b.notePruning()
			time.Sleep(time.Hour)
			return nil, nil
		})
		synctest.Wait()
		if !b.startRepair(create, func(context.Context) ([]wire.Backup, error) { return nil, nil }) {
			t.Error("the repair waits for the prune")
		}
		b.wait.Wait()
	})
}

// A node corrects a clock that is far off before it dates entries or backups, so that clock needs no second correction.
func TestClocksCountWithTheirCorrection(t *testing.T) {
	const now, day = 1_800_000_000_000, 24 * 3600 * 1000
	status := &wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{
		{ID: "n1", ClockMs: now + 40*day, ClockCorrectionMs: -40 * day},
		{ID: "n2", ClockMs: now},
		{ID: "n3", ClockMs: now},
	}}
	if behind, leaderAhead := clockOffsets(status, "n1"); behind != 0 || leaderAhead != 0 {
		t.Errorf("the node is %v behind, and the leader %v ahead", behind, leaderAhead)
	}
}
