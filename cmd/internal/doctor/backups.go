package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// How old the newest backup and the end of the archived log may be, as in the alerts.
const (
	backupWarn = 26 * time.Hour
	logFail    = 15 * time.Minute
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

// age returns how long ago the time in a metric was.
func (n BackupNode) age(name string) time.Duration {
	return max(0, n.Now.Sub(time.Unix(int64(n.metric(name)), 0))).Round(time.Second)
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
			checks = append(checks, scheduleCheck(n))
		case scheduled && n.metric("scheduled") == 0:
			checks = append(checks, newCheck("backups", n.ID, Warn,
				"it has no backup section: when it is its turn to make the backups, there are none", configureAdvice))
		}
	}
	if count := lastCheck.metric("incomplete"); count > 0 {
		checks = append(checks, newCheck("backups", "cluster", Warn,
			fmt.Sprintf("%.0f backups can't be restored with all shards", count),
			"`snipctl backup list` shows them. Make a new backup; pruning then removes them in time."))
	}
	return checks
}

const configureAdvice = "Give the node the same backup section as the others, and the store's credentials. Then " +
	"restart it."

// scheduleCheck judges the node whose turn it is to make the backups.
func scheduleCheck(n BackupNode) Check {
	const (
		name   = "backups"
		newest = "newest_timestamp_seconds"
		log    = "log_timestamp_seconds"
	)
	advice := "The log of node " + n.ID + " says why. Check that it can write to the store."
	where := "cluster"
	if n.Shard != "" {
		where = "shard " + n.Shard
	}
	switch {
	case n.metric("scheduled") == 0:
		return newCheck(name, where, Fail,
			"no backups are being made: it is the turn of "+n.ID+", which has no backup section", configureAdvice)
	case n.metric("schedule_failing") == 1:
		return newCheck(name, where, Fail, "no backups are being made: the last attempt of "+n.ID+" has failed", advice)
	case n.metric(newest) == 0 || n.metric(log) == 0:
		return newCheck(name, where, Warn, n.ID+" knows of no backup yet",
			"The first one may take a while. If this lasts, see the node's log.")
	}
	return newCheck(name, where, judge(n.age(log) > logFail, n.age(newest) > backupWarn),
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
		return []Check{newCheck(name, where, Fail, strings.Join(c.Problems[:min(1, len(c.Problems))], ""),
			"`snipctl check consistency --deep` lists such documents, and repairs them with --repair.")}
	case c.Rebuild && c.Status == wire.VerifyRunning:
		return []Check{newCheck(name, where, Warn, fmt.Sprintf("it is being rebuilt: %d documents so far", c.Documents),
			"Until that is done, some documents may not be found by their ids.")}
	case c.Rebuild && c.Status == wire.VerifyStopped:
		return []Check{newCheck(name, where, Warn, "its rebuild was interrupted: "+c.Error,
			"The rebuild is repeated once all shards respond.")}
	}
	return nil
}
