package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestBackups(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	type values = map[string]float64
	node := func(id string, chosen bool, metrics values) BackupNode {
		n := BackupNode{ID: id, Chosen: chosen, Now: now, Metrics: values{}}
		for name, value := range metrics {
			n.Metrics["snipdb_backup_"+name+`{group="b"}`] = value
		}
		return n
	}
	aged := func(backup, log time.Duration) values {
		return values{
			"scheduled":                1,
			"newest_timestamp_seconds": float64(now.Add(-backup).Unix()),
			"log_timestamp_seconds":    float64(now.Add(-log).Unix()),
		}
	}
	scheduled := values{"scheduled": 1}
	for _, c := range []struct {
		what          string
		chosen, other values
		want          Verdict
		says          string
	}{
		{"no node has a schedule", nil, nil, OK, ""},
		{"all is well", aged(time.Hour, time.Second), scheduled, OK, "1h0m0s old"},
		{"the chosen node has no schedule", nil, scheduled, Fail, "no backups are being made: it is the turn of n1"},
		{"another node has none", aged(time.Hour, time.Second), nil, Warn, "no backup section"},
		{"the store fails", values{"scheduled": 1, "schedule_failing": 1}, scheduled, Fail, "has failed"},
		{"the first backup is running", scheduled, scheduled, Warn, "no backup yet"},
		{"the log is old", aged(time.Hour, time.Hour), scheduled, Fail, "ends 1h0m0s ago"},
		{"the backup is old", aged(48*time.Hour, time.Second), scheduled, Warn, "48h0m0s old"},
		{"incomplete backups", nil, values{"incomplete": 2, "checked_timestamp_seconds": 5}, Warn, "2 backups can't"},
		{
			"a later check has found none", values{"checked_timestamp_seconds": 6},
			values{"incomplete": 2, "checked_timestamp_seconds": 5}, OK, "",
		},
	} {
		checks := Backups([]BackupNode{node("n1", true, c.chosen), node("n2", false, c.other)})
		var found strings.Builder
		for _, check := range checks {
			found.WriteString(check.Found + "\n")
		}
		if Worst(checks) != c.want || !strings.Contains(found.String(), c.says) {
			t.Errorf("%s: %+v", c.what, checks)
		}
	}
}

func TestIDIndex(t *testing.T) {
	for want, c := range map[Verdict]wire.IDIndexCheck{
		OK:   {Status: wire.VerifyOK, Rebuild: true},
		Warn: {Status: wire.VerifyRunning, Rebuild: true},
		Fail: {Status: wire.VerifyFailed, Problems: []string{"two documents"}},
	} {
		if got := IDIndex(&c); Worst(got) != want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestTwoBackupNodesOfAShardGiveOneFinding(t *testing.T) {
	n := BackupNode{ID: "n1", Chosen: true, Now: time.Unix(2, 0), Metrics: map[string]float64{
		"snipdb_backup_scheduled":                1,
		"snipdb_backup_newest_timestamp_seconds": 1,
		"snipdb_backup_log_timestamp_seconds":    1,
	}}
	other := n
	other.ID = "n2"
	if checks := Backups([]BackupNode{n, other}); len(checks) != 1 {
		t.Errorf("%+v", checks)
	}
}
