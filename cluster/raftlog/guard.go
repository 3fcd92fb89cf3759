package raftlog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// defaultWriteLimit is how long one write may take. A leader with a slower disk
// commits nothing, and stays leader, because heartbeats don't touch the disk.
const defaultWriteLimit = 10 * time.Second

// Options configure Open and OpenVotes.
type Options struct {
	// WriteLimit is how long one write may take; 0: 10 s.
	WriteLimit time.Duration
	// Fatal must end the process, without a panic or deferred calls, which could
	// wait for the very disk that hangs. nil is for offline commands: they only
	// get the error.
	Fatal func(error)
	// OutOfSpace says that writes wait for free space, which is not the disk's
	// fault: that time doesn't count. nil: never.
	OutOfSpace func() bool
	// KeepWaiting is called each time that a pending write has taken another WriteLimit. The process ends unless it
	// returns true. If KeepWaiting is nil, the process ends after the first WriteLimit.
	KeepWaiting func(operation string) bool
	Registerer  prometheus.Registerer
}

// errStopped is what a store answers after Fatal was called.
var errStopped = errors.New("raftlog: the store has failed and takes no more work")

// guard makes a store fail-stop; see the package comment for the reasons.
type guard struct {
	what        string
	limit       time.Duration
	fatal       func(error)
	outOfSpace  func() bool
	keepWaiting func(operation string) bool
	state       atomic.Int32
	failing     sync.Once
}

const (
	guardFailed = iota + 1
	guardStopped
)

func newGuard(what string, o Options) *guard {
	g := &guard{what: what, limit: o.WriteLimit, fatal: o.Fatal, outOfSpace: o.OutOfSpace, keepWaiting: o.KeepWaiting}
	if g.limit <= 0 {
		g.limit = defaultWriteLimit
	}
	if g.outOfSpace == nil {
		g.outOfSpace = func() bool { return false }
	}
	if g.keepWaiting == nil {
		g.keepWaiting = func(string) bool { return false }
	}
	if g.fatal == nil {
		g.fatal = func(error) {}
	}
	return g
}

// do runs one write under a watchdog.
func (g *guard) do(operation string, write func() error) error {
	if g.state.Load() == guardFailed {
		g.fail(errStopped)
		return errStopped
	}
	w := startWatchdog(g, operation)
	err := write()
	if !w.stop() {
		g.timedOut(operation)
		return errStopped // too late, whatever the result
	}
	if err != nil {
		err = fmt.Errorf("raftlog: %s: %s: %w", g.what, operation, err)
		g.fail(err)
	}
	return err
}

func (g *guard) timedOut(operation string) {
	g.fail(fmt.Errorf("raftlog: %s: %s: the disk did not answer in %v: check the disk; this node "+
		"restarts without loss", g.what, operation, g.limit))
}

// fail calls Fatal once. It does nothing while the store is being closed, because the error then only means that a read
// came too late.
//
// All callers block while Fatal ends the process. If one of them returned its error meanwhile, raft would panic.
func (g *guard) fail(err error) {
	g.failing.Do(func() {
		if g.state.CompareAndSwap(0, guardFailed) {
			g.fatal(err)
		}
	})
}

// stop must be called before the store is closed.
func (g *guard) stop() { g.state.CompareAndSwap(0, guardStopped) }

// watchdogTicks is how many ticks of the watchdog make up the limit.
const watchdogTicks = 10

// watchdog expires when a write takes too long. It runs on a timer, which a
// hung disk can't block. It counts ticks instead of comparing times: a process
// that was stopped for a while (SIGSTOP, a migrating virtual machine) comes
// back one tick older and doesn't mistake its pause for a hung disk.
type watchdog struct {
	interval  time.Duration
	guard     *guard
	operation string
	// Only tick uses ticks, and each call starts the timer for the next.
	ticks int

	mu    sync.Mutex // guards what follows
	timer *time.Timer
	done  bool
}

func startWatchdog(g *guard, operation string) *watchdog {
	w := &watchdog{interval: g.limit / watchdogTicks, guard: g, operation: operation}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(w.interval, w.tick)
	return w
}

func (w *watchdog) tick() {
	ticks := w.ticks + 1
	// Ask without the lock. keepWaiting may call other nodes, and a write that ends meanwhile must still count.
	if w.guard.outOfSpace() || ticks == watchdogTicks && w.guard.keepWaiting(w.operation) {
		ticks = 0
	}
	w.mu.Lock()
	if w.done {
		w.mu.Unlock()
		return
	}
	w.ticks = ticks
	if ticks < watchdogTicks {
		w.timer.Reset(w.interval)
		w.mu.Unlock()
		return
	}
	w.done = true
	w.mu.Unlock()
	w.guard.timedOut(w.operation)
}

// stop returns false if the watchdog has expired.
func (w *watchdog) stop() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.done {
		return false
	}
	w.done = true
	w.timer.Stop()
	return true
}
