// Package cgroup reads the limits of Linux's control groups, which containers and systemd units are.
package cgroup

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// MemoryLimit returns how much memory the process may use by the limits of its group and of those around it, in
// version 1 or 2 of control groups; 0 if there is no limit. root is the folder that has proc and sys: "/".
func MemoryLimit(root string) uint64 {
	groups, err := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	if err != nil {
		return 0
	}
	mounts, err := os.ReadFile(filepath.Join(root, "proc/self/mountinfo"))
	if err != nil {
		return 0
	}
	lowest := uint64(math.MaxUint64)
	for line := range strings.Lines(string(mounts)) {
		// 41 36 0:37 /shown/group /mount/point rw shared:9 - cgroup cgroup rw,memory
		place, kind, _ := strings.Cut(line, " - ")
		places, kinds := strings.Fields(place), strings.Fields(kind)
		if len(places) < 5 || len(kinds) < 3 {
			continue
		}
		var files []string
		controller := ""
		switch {
		case kinds[0] == "cgroup2":
			// Above memory.high, the kernel makes a process so slow that it loses its leadership.
			files = []string{"memory.max", "memory.high"}
		case kinds[0] == "cgroup" && slices.Contains(strings.Split(kinds[2], ","), "memory"):
			files = []string{"memory.limit_in_bytes"}
			controller = "memory"
		default:
			continue
		}
		group, err := filepath.Rel(places[3], groupOf(string(groups), controller))
		if err != nil || strings.HasPrefix(group, "..") {
			group = "." // a container sees no more than its own group
		}
		for ; ; group = filepath.Dir(group) {
			for _, file := range files {
				lowest = min(lowest, read(filepath.Join(root, places[4], group, file)))
			}
			if group == "." {
				break
			}
		}
	}
	if lowest >= math.MaxInt64/2 {
		return 0 // version 1 has a huge number for no limit
	}
	return lowest
}

// groupOf returns the process's group for a controller of version 1, or in version 2 for "".
func groupOf(groups, controller string) string {
	for line := range strings.Lines(groups) {
		// 4:cpu,memory:/user.slice, or in version 2 0::/user.slice
		if part := strings.SplitN(strings.TrimSpace(line), ":", 3); len(part) == 3 &&
			slices.Contains(strings.Split(part[1], ","), controller) {
			return part[2]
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
