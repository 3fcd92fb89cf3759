package node

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cmd/internal/cgroup"
)

const (
	// memoryShare of the limit may be used before writes are refused. The rest is for bursts between two
	// checks.
	memoryShare = 0.95
	// minGoShare is the fraction of the limit that the Go heap always gets: one in
	// four. With less, the garbage collector would do nothing but run.
	minGoShare = 4
	// spareHeap is allocated and never touched, so it takes no memory itself. Go collects
	// garbage whenever the heap has doubled: without it, a busy node with 12 MiB in use
	// does so eight times a second, for 5 % of its CPU time.
	spareHeap = 64 << 20
)

// memoryGate returns the check that refuses writes when the process uses nearly
// all of its memory. It measures the whole process, because most of the memory is
// RocksDB's, which Go's runtime doesn't see.
func memoryGate(limit uint64) func() (low bool, detail string) {
	if limit == 0 {
		return nil
	}
	return func() (bool, string) {
		used := usedWithoutGarbage(uint64(memoryShare * float64(limit)))
		return float64(used) > memoryShare*float64(limit), fmt.Sprintf("the process uses %d bytes of %d", used, limit)
	}
}

// hasMemory returns the check that the process can grow by some bytes without closing the memory gate.
func hasMemory(limit uint64) func(bytes int64) bool {
	if limit == 0 {
		return nil
	}
	usable := uint64(memoryShare * float64(limit))
	return func(bytes int64) bool {
		most := usable - min(usable, uint64(bytes))
		return usedWithoutGarbage(most) <= most
	}
}

// collection limits how often usedWithoutGarbage collects.
var collection struct {
	sync.Mutex
	notBefore time.Time
}

// usedWithoutGarbage is usedMemory for a caller that refuses work when more than most bytes are used. It collects
// garbage first if that may help. A node that refuses work allocates too little for Go to collect by itself, so it
// would go on refusing. These collections take at most a tenth of the time.
func usedWithoutGarbage(most uint64) uint64 {
	if used := usedMemory(); used <= most {
		return used
	}
	collection.Lock()
	defer collection.Unlock()
	if start := time.Now(); start.After(collection.notBefore) {
		debug.FreeOSMemory()
		collection.notBefore = start.Add(10 * time.Since(start))
	}
	return usedMemory()
}

// machineMemory returns the memory limit of the container or service, but at most 90 % of
// the machine's memory; 0 if unknown.
func machineMemory() uint64 {
	limit := cgroup.MemoryLimit("/")
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return limit
	}
	machine := info.Totalram * uint64(info.Unit) / 10 * 9
	return min(cmp.Or(limit, machine), machine)
}

// usedMemory returns the resident memory of the process without file pages, which
// the kernel can take back at any time; 0 if unknown.
func usedMemory() uint64 {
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

// goMemoryLimit returns the soft limit for the Go heap; 0 for none. Near it, Go
// collects garbage more often, so that garbage doesn't close the memory gate. The
// heap gets what the memory outside it leaves, and at least the search indexes, which
// are never garbage, plus minGoShare.
func goMemoryLimit(limit uint64, offHeap, indexes int64) int64 {
	if limit == 0 {
		return 0
	}
	left := int64(memoryShare*float64(limit)) - offHeap
	return max(left, indexes+int64(limit/minGoShare))
}

// tuneGoMemory sets goMemoryLimit and allocates spareHeap, unless GOMEMLIMIT is set. undo
// reverts both.
func tuneGoMemory(limit uint64, offHeap, indexes int64) (undo func()) {
	soft := goMemoryLimit(limit, offHeap, indexes)
	if soft == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	var spare [spareHeap >> 20][]byte
	for i := range spare { // in blocks, because Go clears one that contains memory it has used before
		spare[i] = make([]byte, 1<<20)
	}
	previous := debug.SetMemoryLimit(soft + spareHeap)
	return func() {
		debug.SetMemoryLimit(previous)
		runtime.KeepAlive(spare)
	}
}

// leaveRoomForModels lowers the limit that tuneGoMemory has set, because the models' weights are outside Go's heap too.
// Their size is known only once the database is open.
func (s *server) leaveRoomForModels() {
	limit := s.config.memoryLimit()
	if s.modelMemory == 0 || limit == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	options := s.config.storageOptions()
	rocksDB, _ := options.MemoryBudget() // the database is open, so its options are valid
	offHeap := rocksDB + options.RowCacheBytes() + s.modelMemory
	debug.SetMemoryLimit(goMemoryLimit(limit, offHeap, options.SearchBytes()) + spareHeap)
}

// bodyMemory returns how much memory request bodies may take together: up to 256
// MiB, but not more than a sixteenth of a small machine.
func bodyMemory(limit uint64) int64 {
	const least, most = 16 << 20, 256 << 20
	if limit == 0 {
		return most
	}
	return min(max(int64(limit/16), least), most)
}
