package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// niceness lets the node's own work go first. With much more, a child on a busy machine would run into its timeout.
const niceness = 5

// killAsGroup gives a command a process group of its own, and makes its cancellation kill the whole group. The group
// includes programs that the importer starts.
func killAsGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

// processLimits are the resource limits of this process and its children.
type processLimits struct {
	// size and data are the bytes of address space and of data before the first job.
	size, data uint64
}

// set limits the next job to so much memory. The first call also limits the CPU time, which ends the process if the
// parent can't any more. It allows two timeouts, because a child begins jobs during one.
//
// RLIMIT_DATA alone is not enough: Go reserves address space first and then maps memory over it, and the kernel checks
// only growth of the address space against that limit. RLIMIT_AS alone would give a child program all the address space
// that Go reserves at its start.
func (l *processLimits) set(memory int64, timeout time.Duration) error {
	if l.size == 0 {
		if err := l.begin(2 * timeout); err != nil {
			return err
		}
	}
	return errors.Join(
		setLimit(unix.RLIMIT_AS, l.size+uint64(memory), l.size+MaxMemory),
		setLimit(unix.RLIMIT_DATA, l.data+uint64(memory), l.data+MaxMemory),
		setLimit(unix.RLIMIT_FSIZE, uint64(memory), MaxMemory),
	)
}

func (l *processLimits) begin(cpu time.Duration) error {
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return err
	}
	var size, resident, shared, text, library, data uint64 // pages
	if _, err := fmt.Sscan(string(statm), &size, &resident, &shared, &text, &library, &data); err != nil {
		return fmt.Errorf("read /proc/self/statm: %w", err)
	}
	l.size = size * uint64(os.Getpagesize())
	l.data = data * uint64(os.Getpagesize())
	// Both are only preferences. If the machine runs out of memory, the kernel should kill this process and not the node.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
	_ = unix.Setpriority(unix.PRIO_PGRP, 0, niceness) // PRIO_PROCESS would change only one thread
	seconds := uint64(cpu/time.Second) + 2
	return errors.Join(setLimit(unix.RLIMIT_CPU, seconds, seconds), setLimit(unix.RLIMIT_CORE, 0, 0))
}

// setLimit sets the soft and the hard limit of a resource, but neither above the present hard limit.
func setLimit(resource int, soft, hard uint64) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(resource, &limit); err != nil {
		return err
	}
	return unix.Setrlimit(resource, &unix.Rlimit{Cur: min(soft, limit.Max), Max: min(hard, limit.Max)})
}

// family returns the directories in /proc of a process and its descendants.
func family(pid string) []string {
	dir := "/proc/" + pid
	all := []string{dir}
	threads, _ := os.ReadDir(dir + "/task")
	for _, thread := range threads {
		children, _ := os.ReadFile(dir + "/task/" + thread.Name() + "/children")
		for child := range strings.FieldsSeq(string(children)) {
			all = append(all, family(child)...)
		}
	}
	return all
}

// residentMemory returns the resident memory of a process and its descendants, without the pages of files, which the
// kernel can take back. What can't be read counts as 0.
func residentMemory(pid int) (sum int64) {
	for _, dir := range family(strconv.Itoa(pid)) {
		statm, _ := os.ReadFile(dir + "/statm")
		var size, resident, shared int64 // pages
		_, _ = fmt.Sscan(string(statm), &size, &resident, &shared)
		sum += (resident - shared) * int64(os.Getpagesize())
	}
	return sum
}

// cpuTime returns the CPU time of a process and its descendants, also those that have ended. What can't be read counts
// as 0.
func cpuTime(pid int) (sum time.Duration) {
	const tick = 10 * time.Millisecond // USER_HZ is 100
	for _, dir := range family(strconv.Itoa(pid)) {
		stat, _ := os.ReadFile(dir + "/stat")
		_, afterName, _ := strings.CutLast(string(stat), ")")
		fields := strings.Fields(afterName)
		if len(fields) < 15 {
			continue
		}
		for _, field := range fields[11:15] { // utime, stime, cutime and cstime
			ticks, _ := strconv.ParseInt(field, 10, 64)
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}
