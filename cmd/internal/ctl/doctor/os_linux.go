package doctor

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/snipdb/snipdb/cmd/internal/cgroup"
	"github.com/snipdb/snipdb/storage/diskspace"
)

// tmpfsMagic is in statfs(2).
const tmpfsMagic = 0x01021994

// datasync is fdatasync(2), which is what the Raft log waits for.
func datasync(f *os.File) error {
	if err := syscall.Fdatasync(int(f.Fd())); err != nil {
		return fmt.Errorf("fdatasync: %w", err)
	}
	return nil
}

func filesystem(dir string) string {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err == nil && st.Type == tmpfsMagic {
		return "tmpfs"
	}
	return ""
}

// onDifferentDisks reports whether two paths exist, and are in different file systems.
func onDifferentDisks(a, b string) bool {
	var statA, statB syscall.Stat_t
	return syscall.Stat(a, &statA) == nil && syscall.Stat(b, &statB) == nil && statA.Dev != statB.Dev
}

func diskSpace(dir string) (free, total uint64, err error) { return diskspace.Measure(dir) }

func fileLimit() (soft, hard uint64, err error) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0, 0, fmt.Errorf("getrlimit: %w", err)
	}
	return limit.Cur, limit.Max, nil
}

// memory returns what the machine has available and the limit of the container
// or service, 0 if it has none.
func memory() (available, limit uint64, err error) {
	file, err := os.Open("/proc/meminfo")
	if err != nil {
		return 0, 0, err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), "MemAvailable:"); ok {
			kib, err := strconv.ParseUint(strings.TrimSpace(strings.TrimSuffix(rest, "kB")), 10, 64)
			return kib << 10, cgroup.MemoryLimit("/"), err
		}
	}
	return 0, 0, fmt.Errorf("/proc/meminfo has no MemAvailable")
}
