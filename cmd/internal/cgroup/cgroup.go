// Package cgroup reads the limits of Linux's control groups, through which containers and systemd limit a process.
package cgroup

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// MemoryLimit returns the lowest memory limit of the process's group and its ancestors, in cgroup v1 or v2; 0 if there
// is no limit. root is the folder that has proc and sys, which is "/" except in tests.
func MemoryLimit(root string) uint64 {
	lowest := uint64(math.MaxUint64)
	for _, folder := range folders(root, "memory") {
		// Above memory.high, the kernel makes a process so slow that it loses its leadership.
		for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			lowest = min(lowest, read(filepath.Join(folder, file)))
		}
	}
	if lowest >= math.MaxInt64/2 {
		return 0 // version 1 has a huge number for no limit
	}
	return lowest
}

// CPUQuota is MemoryLimit for the number of CPUs that the process may use on average.
func CPUQuota(root string) (cpus float64) {
	for _, folder := range folders(root, "cpu") {
		// Version 2 has the quota and the period in the first file, and version 1 in the other two.
		var text []byte
		for _, file := range []string{"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"} {
			content, _ := os.ReadFile(filepath.Join(folder, file))
			text = append(text, content...)
		}
		var quota, period float64
		_, err := fmt.Sscan(string(text), &quota, &period)
		isLimited := err == nil && quota > 0 // otherwise it is "max" or -1
		if isLimited && (cpus == 0 || quota/period < cpus) {
			cpus = quota / period
		}
	}
	return cpus
}

// folders returns the folders of the process's group and its ancestors, in version 2 and for a controller of version 1.
func folders(root, controller string) (list []string) {
	groups, err := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	if err != nil {
		return nil
	}
	mounts, err := os.ReadFile(filepath.Join(root, "proc/self/mountinfo"))
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(mounts)) {
		// 41 36 0:37 /shown/group /mount/point rw shared:9 - cgroup cgroup rw,memory
		before, after, _ := strings.Cut(line, " - ")
		mount := strings.Fields(before)
		fileSystem := strings.Fields(after)
		if len(mount) < 5 || len(fileSystem) < 3 {
			continue
		}
		mountedGroup := mount[3]
		mountPoint := mount[4]
		fsType := fileSystem[0]
		options := strings.Split(fileSystem[2], ",")
		var own string
		switch {
		case fsType == "cgroup2":
			own = groupOf(string(groups), "")
		case fsType == "cgroup" && slices.Contains(options, controller):
			own = groupOf(string(groups), controller)
		default:
			continue
		}
		group, err := filepath.Rel(mountedGroup, own)
		if err != nil || strings.HasPrefix(group, "..") {
			group = "." // a container sees no more than its own group
		}
		// A group's limit also applies to the groups below it, so walk up to the mount point.
		for ; ; group = filepath.Dir(group) {
			list = append(list, filepath.Join(root, mountPoint, group))
			if group == "." {
				break
			}
		}
	}
	return list
}

// groupOf returns the process's group for a controller of version 1, or in version 2 for "".
func groupOf(groups, controller string) string {
	for line := range strings.Lines(groups) {
		// 4:cpu,memory:/user.slice, or in version 2 0::/user.slice
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), controller) {
			return fields[2]
		}
	}
	return "/"
}

// read returns the limit in a file, or the highest number if it has none.
func read(name string) uint64 {
	text, err := os.ReadFile(name)
	if err != nil {
		return math.MaxUint64
	}
	limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || limit == 0 {
		return math.MaxUint64 // "max"
	}
	return limit
}
