package sandbox

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// A child needs memory by the size of its input, but by a factor that depends on the format, and for compressed files
// on what is in them. So the memory is measured and not estimated: a job is stopped when its child uses too much.

const (
	// baseMemory is about what a child uses before it has read its input.
	baseMemory = 8 << 20
	// watchInterval is how often a child's memory is measured. It can't touch more than a few MiB in that time.
	watchInterval = 5 * time.Millisecond
)

// MemoryError means that a job needs more memory than the node can spare now. It wraps ErrNoMemory.
type MemoryError struct {
	// Free is how many bytes the job could get.
	Free int64
}

func (e *MemoryError) Error() string {
	return fmt.Sprintf("parsing it takes more than the %d MiB of memory that the node can spare", max(e.Free, 0)>>20)
}

func (e *MemoryError) Unwrap() error { return ErrNoMemory }

// usage adds up the memory of a pool's children.
type usage struct {
	mu       sync.Mutex // guards what follows
	resident map[*child]int64
}

// exceeds notes how much a child uses, and reports whether it must stop: if all children together use more than total,
// and this one more than its fair share, which is also returned.
func (u *usage) exceeds(c *child, resident, total int64) (share int64, stop bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.resident == nil {
		u.resident = map[*child]int64{}
	}
	u.resident[c] = resident
	var sum int64
	for _, n := range u.resident {
		sum += n
	}
	share = total / int64(len(u.resident))
	return share, sum > total && resident > share
}

func (u *usage) forget(c *child) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.resident, c)
}

// watch measures a child until ctx ends, and calls stop if it uses too much of total.
func (u *usage) watch(ctx context.Context, c *child, total int64, stop context.CancelCauseFunc) {
	defer u.forget(c)
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if share, exceeded := u.exceeds(c, residentMemory(c.cmd.Process.Pid), total); exceeded {
			stop(&MemoryError{Free: share})
			return
		}
	}
}
