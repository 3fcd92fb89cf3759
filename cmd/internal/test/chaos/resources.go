package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

// restWait is how long a process may take to release its resources after the load. Idle connections last up to
// 60 s.
const restWait = 90 * time.Second

// Held is what a process holds, by resource.
type Held map[string]int64

const (
	goroutines   = "goroutines"
	sockets      = "sockets"
	files        = "open files"
	deletedFiles = "open files that are deleted"
	memory       = "bytes of memory" // resident and anonymous, without mapped files
	disk         = "bytes on disk"
)

// moreThanFresh is how much more an idle process may hold than a new one: for files of RocksDB, idle connections,
// and their goroutines.
var moreThanFresh = Held{goroutines: 80, sockets: 80, files: 150, deletedFiles: 0}

// growth is how much more a process may hold at the end of a soak than at its beginning. Memory may also grow by
// half: caches fill.
var growth = Held{goroutines: 80, sockets: 80, files: 150, memory: 64 << 20}

// CheckHeld compares the resources of an idle process with those of a new one.
func CheckHeld(node string, fresh, now Held) (found workload.Violations) {
	for what, more := range moreThanFresh {
		if now[what] > fresh[what]+more || what == goroutines && now[what] <= 0 {
			found.Add("leaks", "", "%s has %d %s at rest; a fresh one has %d", node, now[what], what, fresh[what])
		}
	}
	return found
}

// held returns what a process holds now.
func (r *Run) held(n *proctest.Node) (Held, error) {
	ctx, cancel := context.WithTimeout(context.Background(), adminWait)
	defer cancel()
	metrics, err := n.Do(ctx, http.MethodGet, "/metrics", nil)
	if err != nil {
		return nil, err
	}
	h := Held{goroutines: int64(metrics.Metric("go_goroutines")), disk: sizeOf(n.Dir)}
	if err := h.addFiles(n.Pid(), n.Dir); err != nil {
		return nil, err
	}
	h[memory], err = ownMemory(n.Pid())
	return h, err
}

// addFiles counts the descriptors of a process: sockets, and files under dir.
func (h Held) addFiles(pid int, dir string) error {
	folder := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	entries, err := os.ReadDir(folder)
	for _, e := range entries {
		target, _ := os.Readlink(filepath.Join(folder, e.Name())) // it may be closed meanwhile
		if strings.HasPrefix(target, "socket:") {
			h[sockets]++
		}
		if strings.HasPrefix(target, dir) {
			h[files]++
			if strings.HasSuffix(target, " (deleted)") {
				h[deletedFiles]++
			}
		}
	}
	return err
}

// ownMemory returns the anonymous resident memory of a process.
func ownMemory(pid int) (int64, error) {
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	if err != nil {
		return 0, fmt.Errorf("chaos: %w", err)
	}
	m := regexp.MustCompile(`RssAnon:\s+(\d+) kB`).FindSubmatch(text)
	if m == nil {
		return 0, fmt.Errorf("chaos: process %d has no RssAnon", pid)
	}
	kb, err := strconv.ParseInt(string(m[1]), 10, 64)
	return kb << 10, err
}

// sizeOf returns the size of a folder's files. Hard links, as a snapshot has them, count once.
func sizeOf(dir string) (size int64) {
	counted := map[uint64]bool{} // by inode
	_ = filepath.WalkDir(dir, func(_ string, d os.DirEntry, err error) error {
		if err != nil {
			return nil // removed meanwhile
		}
		info, err := d.Info()
		if err != nil || !info.Mode().IsRegular() {
			return nil
		}
		if inode := info.Sys().(*syscall.Stat_t).Ino; !counted[inode] {
			counted[inode] = true
			size += info.Size()
		}
		return nil
	})
	return size
}

// checkLeaks waits until each process is idle, and compares its resources with those before the load.
func (r *Run) checkLeaks() {
	deadline := time.Now().Add(restWait)
	for _, n := range r.nodes {
		var (
			now   Held
			found workload.Violations
		)
		_ = proctest.Until(time.Until(deadline), func() error {
			var err error
			if now, err = r.held(n); err != nil {
				found = workload.Violations{{Checker: "leaks", Detail: n.ID + ": " + err.Error()}}
				return err
			}
			if found = CheckHeld(n.ID, r.fresh, now); len(found) > 0 {
				return errors.New("it is not idle yet")
			}
			return nil
		})
		r.found(found...)
		r.note("%s at rest: %v", n.ID, now)
		r.figures.rest = append(r.figures.rest, fmt.Sprintf("%s: %v", n.ID, now))
	}
}

// soakSample records what the spared processes hold in a quiet phase.
func (r *Run) soakSample() {
	for _, n := range r.spared {
		h, err := r.held(n)
		if err != nil {
			r.violate("leaks", "", "%s: %v", n.ID, err)
			continue
		}
		r.samples[n.ID] = append(r.samples[n.ID], h)
	}
}

// CheckFlat compares the medians of the first and last third of the samples of
// one process.
func CheckFlat(node string, samples []Held) (found workload.Violations) {
	const least = 6
	if len(samples) < least {
		return nil // too short to say anything
	}
	for what, more := range growth {
		early, _, late := mediansOfThirds(samples, what)
		if what == memory {
			more += early / 2
		}
		if late > early+more {
			found.Add("flat", "", "%s had %d %s in the first third of the run, and %d in the last", node, early, what, late)
		}
	}
	return found
}

// mediansOfThirds returns the median usage of a resource in the first, middle and last third of the samples. It needs
// at least three samples.
func mediansOfThirds(samples []Held, what string) (early, middle, late int64) {
	median := func(part []Held) int64 {
		var all []int64
		for _, h := range part {
			all = append(all, h[what])
		}
		slices.Sort(all)
		return all[len(all)/2]
	}
	third := len(samples) / 3
	last := len(samples) - third
	return median(samples[:third]), median(samples[third:last]), median(samples[last:])
}
