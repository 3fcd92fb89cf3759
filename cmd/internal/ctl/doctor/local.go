package doctor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/diskspace"
)

// Limits of the fsync measurement: enough for a 99th percentile, and short.
const (
	fsyncRounds = 300
	fsyncTime   = 5 * time.Second
	fsyncBytes  = 4 << 10
)

// Disk checks the disk under a data directory: how long a log write takes, and how much space
// is left. The log and the state may have disks of their own.
func Disk(ctx context.Context, dir string) []Check {
	log := diskOf(dir, "log")
	state := diskOf(dir, "state")
	checks := []Check{fsync(ctx, log), space(state)}
	if log != state {
		checks = append(checks, space(log))
	}
	return checks
}

// diskOf returns a folder of a data directory if it is on a disk of its own, and otherwise the data directory.
func diskOf(dir, folder string) string {
	if path := filepath.Join(dir, folder); onDifferentDisks(dir, path) {
		return path
	}
	return dir
}

// fsync appends to a file and syncs it after each write, like the Raft log.
func fsync(ctx context.Context, dir string) Check {
	times, err := fsyncTimes(ctx, dir)
	if err != nil {
		return NewCheck("fsync", dir, Fail, err.Error(), "Use a writable directory on the node's disk.")
	}
	slices.Sort(times)
	median := times[len(times)/2]
	p99 := times[len(times)*99/100]
	longest := times[len(times)-1]
	found := fmt.Sprintf("p50 %s, p99 %s, max %s of %d", median.Round(time.Microsecond),
		p99.Round(time.Microsecond), longest.Round(time.Microsecond), len(times))
	if filesystem(dir) == "tmpfs" {
		return NewCheck("fsync", dir, Warn, found+", tmpfs",
			"This is memory, which a power loss erases. Use a directory on a disk.")
	}
	if median < fsyncTooFast {
		return NewCheck("fsync", dir, Warn, found,
			"This is too fast for a real sync. The disk or the virtual machine may lose data in a power loss.")
	}
	return NewCheck("fsync", dir, judge(p99 > fsyncFail, p99 > fsyncWarn), found,
		"Every write waits for this on a majority of nodes. Use a local SSD or NVMe disk with no other heavy writers.")
}

func fsyncTimes(ctx context.Context, dir string) ([]time.Duration, error) {
	file, err := os.CreateTemp(dir, ".snipctl-doctor-*")
	if err != nil {
		return nil, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	block := make([]byte, fsyncBytes)
	var times []time.Duration
	for begin := time.Now(); len(times) < fsyncRounds && time.Since(begin) < fsyncTime && ctx.Err() == nil; {
		block[0]++
		start := time.Now()
		if _, err := file.Write(block); err != nil {
			return nil, err
		}
		if err := datasync(file); err != nil {
			return nil, err
		}
		times = append(times, time.Since(start))
	}
	if len(times) == 0 {
		return nil, ctx.Err()
	}
	return times, nil
}

func space(dir string) Check {
	free, total, err := diskSpace(dir)
	if err != nil {
		return NewCheck("disk space", dir, Skip, err.Error(), "")
	}
	threshold := diskspace.DefaultThreshold(total, 0)
	verdict := judge(free < min(diskFail, threshold), free < min(diskWarn, diskspace.Spare.Of(threshold)))
	return NewCheck("disk space", dir, verdict, fmt.Sprintf("%s of %s free", bytesText(free), bytesText(total)),
		"Free space, or move the data directory.")
}

// goMemory is the memory that a node needs on top of RocksDB's budget. If the budget is smaller than goMemory, the node
// needs twice the budget in total.
const goMemory = 512 << 20

// defaultBudget is RocksDB's budget in the default profile.
const defaultBudget = 1 << 30

// Machine checks the limits of this machine and shell, for a node with the given memory budget. A budget of 0 stands
// for the largest budget that a node would choose by default on this machine.
func Machine(budget uint64) []Check {
	return []Check{openFiles(), machineMemory(budget)}
}

// SkipMachine returns the checks of Machine as skipped, so that people and scripts see that they weren't made.
func SkipMachine() []Check {
	const found = "this machine is checked with --local or --memory"
	return []Check{NewCheck("open files", "here", Skip, found, ""), NewCheck("memory", "here", Skip, found, "")}
}

func openFiles() Check {
	soft, hard, err := fileLimit()
	if err != nil {
		return NewCheck("open files", "here", Skip, err.Error(), "")
	}
	return NewCheck("open files", "here", judge(soft < filesFail, soft < filesWarn),
		fmt.Sprintf("limit %d, at most %d", soft, hard),
		"Raise the limit before you start a node here: ulimit -n 65536.")
}

func machineMemory(budget uint64) Check {
	available, limit, err := memory()
	if err != nil {
		return NewCheck("memory", "here", Skip, err.Error(), "")
	}
	return judgeMemory(available, limit, budget)
}

// judgeMemory judges a machine's available memory. limit is the container's memory limit, or 0 if there is none.
func judgeMemory(available, limit, budget uint64) Check {
	if limit > 0 {
		available = min(available, limit)
	}
	if budget == 0 {
		budget = min(defaultBudget, cmp.Or(limit/2, defaultBudget))
	}
	return NewCheck("memory", "here", judge(available < budget, available < budget+min(budget, goMemory)),
		fmt.Sprintf("%s available for a budget of %s", bytesText(available), bytesText(budget)),
		"Lower --memory, or use --profile small.")
}
