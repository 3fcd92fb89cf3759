package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

const (
	v2     = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	v1     = "41 36 0:37 / /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory\n"
	hybrid = "42 36 0:42 / /sys/fs/cgroup/unified rw shared:8 - cgroup2 cgroup2 rw\n" + v1 +
		"43 36 0:43 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n"
	noLimit = "9223372036854771712" // in version 1
)

func TestMemoryLimit(t *testing.T) {
	for _, row := range []struct {
		name, group, mounts string
		files               map[string]string // below /sys/fs/cgroup
		want                uint64
	}{
		{"a container", "0::/\n", v2, map[string]string{"memory.max": "1000\n"}, 1000},
		{"a systemd unit", "0::/system.slice/snipdb.service\n", v2,
			map[string]string{"system.slice/snipdb.service/memory.max": "2000", "system.slice/memory.max": "max"}, 2000},
		{"a slice that is smaller than its unit", "0::/system.slice/snipdb.service\n", v2,
			map[string]string{"system.slice/snipdb.service/memory.max": "2000", "system.slice/memory.max": "1500"}, 1500},
		{"a slice around a unit without a limit", "0::/small.slice/snipdb.service\n", v2,
			map[string]string{"small.slice/snipdb.service/memory.max": "max", "small.slice/memory.max": "1500"}, 1500},
		{"MemoryHigh", "0::/system.slice/snipdb.service\n", v2, map[string]string{
			"system.slice/snipdb.service/memory.max": "2000", "system.slice/snipdb.service/memory.high": "1800"}, 1800},
		{"the limit of another unit", "0::/system.slice/snipdb.service\n", v2,
			map[string]string{"system.slice/other.service/memory.max": "1"}, 0},
		{"version 1", "5:cpu,cpuacct:/a\n4:memory:/system.slice/snipdb.service\n", v1, map[string]string{
			"memory/system.slice/snipdb.service/memory.limit_in_bytes": "3000", "memory/memory.limit_in_bytes": noLimit}, 3000},
		{"version 1 without a limit", "4:memory:/a\n", v1,
			map[string]string{"memory/a/memory.limit_in_bytes": noLimit, "memory/memory.limit_in_bytes": noLimit}, 0},
		{"both versions", "4:memory:/a/b\n1:name=systemd:/c\n0::/c\n", hybrid, map[string]string{
			"memory/a/b/memory.limit_in_bytes": "5000", "memory/a/memory.limit_in_bytes": "4000",
			"memory/c/memory.limit_in_bytes": "1", "unified/c/cgroup.procs": "7"}, 4000},
		// Without a namespace for groups, a container knows its group by the host's name, and sees only that.
		{"a container in version 1", "4:memory:/docker/0123\n",
			"41 36 0:37 /docker/0123 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n",
			map[string]string{"memory/memory.limit_in_bytes": "6000"}, 6000},
		{"a process that was moved out of its container's group", "0::/../other\n", v2,
			map[string]string{"memory.max": "7000"}, 7000},
		{"no groups", "", "", nil, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			root := writeRoot(t, row.group, row.mounts, row.files)
			if got := MemoryLimit(root); got != row.want {
				t.Errorf("the limit is %d, want %d", got, row.want)
			}
		})
	}
	if got := MemoryLimit(t.TempDir()); got != 0 {
		t.Errorf("without proc, the limit is %d", got)
	}
}

// writeRoot returns a folder with proc and sys. files are below /sys/fs/cgroup.
func writeRoot(t *testing.T, group, mounts string, files map[string]string) string {
	root := t.TempDir()
	write := func(name, text string) {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("proc/self/cgroup", group)
	write("proc/self/mountinfo", "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"+mounts)
	for name, text := range files {
		write("sys/fs/cgroup/"+name, text)
	}
	return root
}

func TestCPUQuota(t *testing.T) {
	for _, row := range []struct {
		name, group, mounts string
		files               map[string]string
		want                float64
	}{
		{"a container", "0::/\n", v2, map[string]string{"cpu.max": "30000 100000\n"}, 0.3},
		{"no quota", "0::/\n", v2, map[string]string{"cpu.max": "max 100000\n"}, 0},
		{"a slice that is smaller than its unit", "0::/a/b\n", v2,
			map[string]string{"a/b/cpu.max": "400000 100000\n", "a/cpu.max": "100000 50000\n"}, 2},
		{"version 1", "5:cpu,cpuacct:/a\n4:memory:/b\n0::/\n", hybrid, map[string]string{
			"cpu/a/cpu.cfs_quota_us": "150000\n", "cpu/a/cpu.cfs_period_us": "100000\n",
			"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, 1.5},
	} {
		if got := CPUQuota(writeRoot(t, row.group, row.mounts, row.files)); got != row.want {
			t.Errorf("%s: the quota is %v, want %v", row.name, got, row.want)
		}
	}
}
