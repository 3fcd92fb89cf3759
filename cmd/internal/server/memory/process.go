package memory

import (
	"bytes"
	"cmp"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cmd/internal/cgroup"
)

// OfMachine returns the memory limit of the container or service, but at most 90 % of
// the machine's memory; 0 if unknown.
func OfMachine() uint64 {
	limit := cgroup.MemoryLimit("/")
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return limit
	}
	machine := info.Totalram * uint64(info.Unit) / 10 * 9
	return min(cmp.Or(limit, machine), machine)
}

// Used returns the resident memory of the process without file pages, which
// the kernel can take back at any time; 0 if unknown.
func Used() uint64 {
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	return parseStatm(text, uint64(os.Getpagesize()))
}

// parseStatm reads /proc/self/statm. The second field is resident pages, the third
// those of them that belong to files or are shared.
func parseStatm(statm []byte, pageSize uint64) uint64 {
	fields := bytes.Fields(statm)
	if len(fields) < 3 {
		return 0
	}
	resident, err := strconv.ParseUint(string(fields[1]), 10, 64)
	if err != nil {
		return 0
	}
	shared, err := strconv.ParseUint(string(fields[2]), 10, 64)
	if err != nil || shared > resident {
		return 0
	}
	return (resident - shared) * pageSize
}
