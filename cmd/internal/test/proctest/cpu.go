package proctest

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns what the processes and their ended children have used so far.
func CPUTime(tb testing.TB, pids ...int) time.Duration {
	tb.Helper()
	var sum time.Duration
	for _, pid := range pids {
		p, err := readProcess(pid)
		if err != nil {
			tb.Fatalf("proctest: CPU time of process %d: %v", pid, err)
		}
		sum += p.cpu
	}
	return sum
}

// CPUTimeWithChildren is CPUTime with the children that still run, for servers that fork.
func CPUTimeWithChildren(tb testing.TB, pids ...int) time.Duration {
	tb.Helper()
	sum := CPUTime(tb, pids...)
	entries, err := os.ReadDir("/proc")
	if err != nil {
		tb.Fatal(err)
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue // not a process
		}
		// A process may end at any time, and then can't be read.
		if p, err := readProcess(pid); err == nil && slices.Contains(pids, p.parent) {
			sum += p.cpu
		}
	}
	return sum
}

type process struct {
	parent int
	cpu    time.Duration // with that of its ended children
}

func readProcess(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, err
	}
	// The name of the program, in brackets, may have spaces. The fields after it are those of proc_pid_stat(5).
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 15 {
		return process{}, fmt.Errorf("unexpected stat file %q", stat)
	}
	var parent, childrenUser, childrenSystem int
	wanted := fmt.Sprintf("%s %s %s", fields[1], fields[13], fields[14])
	if _, err := fmt.Sscan(wanted, &parent, &childrenUser, &childrenSystem); err != nil {
		return process{}, err
	}
	// The stat file counts in ticks, which is too coarse for short runs. The process's own time comes from its CPU
	// clock, whose id is made as in clock_getcpuclockid(3).
	const tick = 10 * time.Millisecond
	var own unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &own); err != nil {
		return process{}, err
	}
	children := time.Duration(childrenUser+childrenSystem) * tick
	return process{parent: parent, cpu: time.Duration(own.Nano()) + children}, nil
}
