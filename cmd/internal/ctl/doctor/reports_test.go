package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestCompare(t *testing.T) {
	type seen = wire.Observation
	nodes := []wire.NodeStatus{{ID: "up", Reachable: true}, {ID: "down"}}
	for name, c := range map[string]struct {
		probe  string
		n1, n2 seen
		want   Verdict
		found  string
	}{
		"equal values":     {probe.Setting, seen{Value: "a"}, seen{Value: "a"}, OK, "agree"},
		"different values": {probe.Setting, seen{Value: "a"}, seen{Value: "b"}, Warn, "n1: a; n2: b"},
		"other subjects":   {probe.Setting, seen{Value: "a"}, seen{Subject: "x", Value: "b"}, OK, "agree"},
		"an error":         {probe.BackupStore, seen{Value: "a"}, seen{Error: "denied"}, Fail, "denied"},
		"a slow store":     {probe.BackupStore, seen{}, seen{Error: "late", TimedOut: true}, Warn, "late"},
		"a later probe":    {"new", seen{}, seen{Error: "bad"}, Warn, "bad"},
		"a stopped peer":   {probe.RaftPort, seen{Peer: "up"}, seen{Peer: "down", Error: "refused"}, OK, "reach"},
		"dropped packets": {
			probe.RaftPort, seen{}, seen{Peer: "up", Subject: "db:7001", Error: "late", TimedOut: true},
			Fail, "db:7001 can't be reached from n2",
		},
	} {
		c.n1.Name = c.probe
		c.n2.Name = c.probe
		reports := []wire.Report{{Node: "n1", Observations: []seen{c.n1}}, {Node: "n2", Observations: []seen{c.n2}}}
		got := Compare(reports, nodes)
		if len(got) != 1 || got[0].Verdict != c.want || !strings.Contains(got[0].Found, c.found) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// A verdict of fail would change the exit code.
func TestAnOpenNodeGetsAWarningWithAdvice(t *testing.T) {
	report := wire.Report{Node: "n1", Observations: []wire.Observation{{Name: probe.Access, Error: "it is off"}}}
	got := Compare([]wire.Report{report}, nil)
	if len(got) != 1 || got[0].Verdict != Warn || !strings.Contains(got[0].Advice, "--root-token-file") {
		t.Errorf("the checks are %+v", got)
	}
}

func TestBackupsAreJudgedByTheStoreAndTheSchedule(t *testing.T) {
	now := time.Now()
	ago := func(d time.Duration) *wire.Time { return &wire.Time{Time: now.Add(-d)} }
	formerTurn := float64(ago(100 * time.Hour).Unix())
	metrics := map[string]float64{
		"snipdb_backup_scheduled":                1,
		"snipdb_backup_newest_timestamp_seconds": formerTurn,
		"snipdb_backup_log_timestamp_seconds":    formerTurn,
	}
	weekly := []wire.Observation{{Name: probe.Setting, Subject: probe.BackupEvery, Value: "168h"}}
	hourly := []wire.Observation{{Name: probe.Setting, Subject: probe.BackupEvery, Value: "1h"}}
	emptied := []wire.Observation{{Name: probe.BackupStore, Value: probe.NoBackup}}
	for name, c := range map[string]struct {
		report wire.Report
		want   Verdict
	}{
		"only the metrics":    {wire.Report{}, Fail},
		"its turn just began": {wire.Report{BackupTaken: ago(time.Hour), BackupUntil: ago(0)}, OK},
		"an old backup":       {wire.Report{BackupTaken: ago(50 * time.Hour), BackupUntil: ago(0)}, Warn},
		"a weekly backup": {
			wire.Report{BackupTaken: ago(50 * time.Hour), BackupUntil: ago(0), Observations: weekly}, OK,
		},
		"a slow backup": {
			wire.Report{BackupTaken: ago(2 * time.Hour), BackupUntil: ago(0), Observations: hourly}, OK,
		},
		"missed turns": {
			wire.Report{BackupTaken: ago(4 * time.Hour), BackupUntil: ago(0), Observations: hourly}, Warn,
		},
		"an emptied store": {wire.Report{Observations: emptied}, Warn},
	} {
		got := Backups([]BackupNode{{ID: "n1", Chosen: true, Now: now, Metrics: metrics, Report: c.report}})
		if len(got) != 1 || got[0].Verdict != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestVersionsMayDifferDuringAnUpgrade(t *testing.T) {
	for since, want := range map[time.Duration]Verdict{time.Hour: OK, 2 * upgradeTime: Warn} {
		upgraded := wire.NodeStatus{Reachable: true, Version: "b", Started: wire.Time{Time: time.Now().Add(-since)}}
		got := Versions(&wire.Status{Nodes: []wire.NodeStatus{{Reachable: true, Version: "a"}, upgraded}}, "b")
		if got.Verdict != want || got.Advice == "" {
			t.Errorf("after %v: %+v", since, got)
		}
	}
}

func TestASmallContainerIsJudgedByTheBudgetThatANodeWouldChoose(t *testing.T) {
	for budget, want := range map[uint64]Verdict{0: OK, 1 << 30: Fail} {
		if got := judgeMemory(8<<30, 512<<20, budget); got.Verdict != want {
			t.Errorf("--memory %d: %+v", budget, got)
		}
	}
}
