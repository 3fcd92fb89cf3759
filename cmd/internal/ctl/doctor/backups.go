package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// backupWarn is the maximum age of the newest backup if the schedule is unknown. The alert has the same threshold.
	backupWarn = 26 * time.Hour
	// logFail is how far the archived log may lag behind the present. The alert has the same threshold. A node that
	// archives its log less often is allowed a longer lag.
	logFail = 15 * time.Minute
	// A backup may be overdue by twice the schedule's interval. That allowance is clamped to this range.
	minOverdue, maxOverdue = time.Minute, 2 * time.Hour
	// firstBackup is how long after its start a node may be without a backup.
	firstBackup = time.Minute
)

// BackupNode is what a node reports about backups.
type BackupNode struct {
	ID    string
	Shard string // "" in a cluster without shards
	// Chosen is true if it is this node's turn to make the backups of its shard.
	Chosen bool
	// Now is the node's clock.
	Now time.Time
	// Metrics are as in the function Metrics.
	Metrics map[string]float64
	Started time.Time
	Report  wire.Report
}

// metric returns the value of a metric of backups, whatever its labels are.
func (n BackupNode) metric(name string) float64 {
	for key, value := range n.Metrics {
		withoutLabels, _, _ := strings.Cut(key, "{")
		if withoutLabels == "snipdb_backup_"+name {
			return value
		}
	}
	return 0
}

// interval returns the value of a duration setting in the node's backup schedule, or 0 if it is unknown.
func (n BackupNode) interval(setting string) (d time.Duration) {
	for _, o := range n.Report.Observations {
		if o.Name == probe.Setting && o.Subject == setting {
			d, _ = time.ParseDuration(o.Value)
		}
	}
	return d
}

// maxBackupAge returns how old the newest backup may be with the node's schedule.
func (n BackupNode) maxBackupAge() time.Duration {
	every := n.interval(probe.BackupEvery)
	if every == 0 {
		return backupWarn
	}
	return every + min(max(2*every, minOverdue), maxOverdue)
}

// newest returns two Unix times: when the newest backup that the node knows was taken, and where the archived log after
// that backup ends. Both are 0 if there is no backup.
func (n BackupNode) newest() (taken, until int64) {
	if r := n.Report; r.BackupTaken != nil && r.BackupUntil != nil {
		return r.BackupTaken.Unix(), r.BackupUntil.Unix()
	}
	emptyStore := func(o wire.Observation) bool { return o.Name == probe.BackupStore && o.Value == probe.NoBackup }
	if slices.ContainsFunc(n.Report.Observations, emptyStore) {
		return 0, 0 // the metrics may remember a backup that is gone
	}
	return int64(n.metric("newest_timestamp_seconds")), int64(n.metric("log_timestamp_seconds"))
}

// age returns how long ago a Unix time was.
func (n BackupNode) age(seconds int64) time.Duration {
	return max(0, n.Now.Sub(time.Unix(seconds, 0))).Round(time.Second)
}

// Backups judges whether backups are being made. Only one node of each shard makes them, so it doesn't help that others
// have a schedule. A cluster in which no node has one may be backed up on request, and is not judged for that.
func Backups(nodes []BackupNode) (checks []Check) {
	scheduled := slices.ContainsFunc(nodes, func(n BackupNode) bool { return n.metric("scheduled") == 1 })
	var lastCheck BackupNode // the node that has checked the backups most recently, whose result counts
	for _, n := range nodes {
		if n.metric("checked_timestamp_seconds") > lastCheck.metric("checked_timestamp_seconds") {
			lastCheck = n
		}
		switch {
		case scheduled && n.Chosen:
			// While one node takes over the backups from another, both may claim the role. List the same finding only
			// once.
			if check := scheduleCheck(n, nodes); !slices.Contains(checks, check) {
				checks = append(checks, check)
			}
		case scheduled && n.metric("scheduled") == 0:
			checks = append(checks, NewCheck("backups", n.ID, Warn,
				"it has no backup section: when it is its turn to make the backups, there are none", configureAdvice))
		}
	}
	if count := lastCheck.metric("incomplete"); count > 0 {
		checks = append(checks, NewCheck("backups", "cluster", Warn,
			fmt.Sprintf("%.0f backups can't be restored with all shards", count),
			"`snipctl backup list` shows them. Make a new backup; pruning then removes them in time."))
	}
	return checks
}

const configureAdvice = "Give the node the same backup section as the others, and the store's credentials. Then " +
	"restart it."

// scheduleCheck judges the node whose turn it is to make the backups.
func scheduleCheck(n BackupNode, all []BackupNode) Check {
	const name = "backups"
	// This node may have just taken over the backups, so use the latest times that any node of its shard reports.
	var newest, log int64
	for _, other := range all {
		if other.Shard == n.Shard {
			taken, until := other.newest()
			newest = max(newest, taken)
			log = max(log, until)
		}
	}
	advice := "The log of node " + n.ID + " says why. Check that it can write to the store."
	where := "cluster"
	if n.Shard != "" {
		where = "shard " + n.Shard
	}
	switch {
	case n.metric("scheduled") == 0:
		return NewCheck(name, where, Fail,
			"no backups are being made: it is the turn of "+n.ID+", which has no backup section", configureAdvice)
	case n.metric("schedule_failing") == 1:
		return NewCheck(name, where, Fail, "no backups are being made: the last attempt of "+n.ID+" has failed", advice)
	case log == 0 && n.Now.Sub(n.Started) < firstBackup:
		return NewCheck(name, where, Skip, n.ID+" has just started, and knows of no backup yet", "")
	case newest == 0 || log == 0:
		return NewCheck(name, where, Warn, n.ID+" knows of no backup yet",
			"The first one may take a while. If this lasts, see the node's log.")
	}
	logIsOld := n.age(log) > max(logFail, 2*n.interval(probe.BackupLogEvery))
	backupIsOld := n.age(newest) > n.maxBackupAge()
	return NewCheck(name, where, judge(logIsOld, backupIsOld),
		fmt.Sprintf("the newest is %v old, and the archived log ends %v ago", n.age(newest), n.age(log)), advice)
}

// IDIndex judges the last check of the id index on the node that rebuilds the index. It returns nothing if there is
// nothing to do.
func IDIndex(c *wire.IDIndexCheck) []Check {
	const (
		name  = "id index"
		where = "cluster"
	)
	switch {
	case c.Status == wire.VerifyFailed:
		return []Check{NewCheck(name, where, Fail, strings.Join(c.Problems[:min(1, len(c.Problems))], ""),
			"`snipctl check consistency --deep` lists such documents, and repairs them with --repair.")}
	case c.Rebuild && c.Status == wire.VerifyRunning:
		return []Check{NewCheck(name, where, Warn, fmt.Sprintf("it is being rebuilt: %d documents so far", c.Documents),
			"Until that is done, some documents may not be found by their ids.")}
	case c.Rebuild && c.Status == wire.VerifyStopped:
		return []Check{NewCheck(name, where, Warn, "its rebuild was interrupted: "+c.Error,
			"The rebuild is repeated once all shards respond.")}
	}
	return nil
}
