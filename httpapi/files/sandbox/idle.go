package sandbox

import (
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
)

// Starting a child costs ten times as much as parsing a small file. So a child waits for its owner's next job.

const (
	// idleTime is how long a child waits. It covers the writes between two files of a folder.
	idleTime = 2 * time.Second
	// A child ends instead if it has more than maxIdleMemory, or more than 1/idleShare of the memory for a job.
	maxIdleMemory = 64 << 20
	idleShare     = 4
)

// idleChildren are the children that wait for a job.
type idleChildren struct {
	limit  int
	wait   time.Duration
	charge func(bytes int64)

	mu      sync.Mutex
	waiting []idleChild // the one that has waited longest is first
}

type idleChild struct {
	*child
	bytes  int64
	expiry *time.Timer
}

// keep lets a child wait, or ends it. memory is what its last job was allowed.
func (l *idleChildren) keep(c *child, memory int64) {
	bytes := residentMemory(c.cmd.Process.Pid)
	if bytes > min(memory/idleShare, maxIdleMemory) {
		c.end()
		return
	}
	l.charge(bytes)
	l.mu.Lock()
	expiry := time.AfterFunc(l.wait, func() { l.remove(func(other *child) bool { return other == c }).end() })
	l.waiting = append(l.waiting, idleChild{c, bytes, expiry})
	l.mu.Unlock()
	l.remove(func(*child) bool { return len(l.waiting) > l.limit }).end()
}

// take returns a child of the owner, or nil.
func (l *idleChildren) take(owner fair.Owner) *child {
	return l.remove(func(c *child) bool { return c.owner == owner })
}

func (l *idleChildren) endAll() {
	all := func(*child) bool { return true }
	for c := l.remove(all); c != nil; c = l.remove(all) {
		c.end()
	}
}

// remove removes and returns the first child that matches, or nil. It calls matches with mu held.
func (l *idleChildren) remove(matches func(*child) bool) *child {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.waiting, func(c idleChild) bool { return matches(c.child) })
	if i < 0 {
		return nil
	}
	c := l.waiting[i]
	l.waiting = slices.Delete(l.waiting, i, i+1)
	c.expiry.Stop()
	l.charge(-c.bytes)
	return c.child
}
