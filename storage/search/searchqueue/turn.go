package searchqueue

import (
	"context"

	"github.com/snipdb/snipdb/storage/snippet"
)

// While an index is loaded or built, the reads that need it scan instead. Go's scheduler shares the CPUs equally among
// goroutines, so a dozen such scans would leave the load almost no CPU time, and would keep themselves slow. A large
// scan therefore yields to the load: until the load ends, the scan needs a permit of ScansDuringLoads besides its usual
// one. A lone scan gets that permit at once, and so is as quick as without a load.

// Turn is the place of one read in the queues. It begins without permits, and the read must release it.
type Turn struct {
	// Permits is the usual queue of the read, and may be nil. DuringLoads has the limits of ScansDuringLoads.
	Permits, DuringLoads Queue
	// Owners are those whose documents are read; none: the whole collection.
	Owners []snippet.Owner

	// load ends with the load to which the read yields. It is nil if there is none.
	load context.Context
	// holder and loadHolder are the names under which the permits of the two queues are held.
	holder, loadHolder string
	held, loadHeld     bool
}

// YieldTo makes all later calls of Acquire yield to a load, unless load is nil. The context ends with the load.
func (t *Turn) YieldTo(load context.Context) {
	if load != nil {
		t.load = load
	}
}

// Yields reports whether the read's load is still running, or the read still holds a permit for that load.
func (t *Turn) Yields() bool { return t.loadHeld || t.load != nil && t.load.Err() == nil }

// Held reports whether the read may run.
func (t *Turn) Held() bool { return t.held }

// Acquire waits until the read may run, unless it may already. After an error, which is ctx's, nothing is held.
func (t *Turn) Acquire(ctx context.Context) (err error) {
	if t.held {
		return nil
	}
	// The permit for the load comes first, so that waiting scans don't hold the permits that small reads need.
	if err := t.yield(ctx); err != nil {
		return err
	}
	if t.Permits != nil {
		if t.holder, err = t.Permits.Acquire(ctx, t.Owners); err != nil {
			t.Release()
			return err
		}
	}
	t.held = true
	return nil
}

// yield waits for a permit of DuringLoads, or for the end of the load. That end admits all waiting reads, because later
// reads, which don't yield, would otherwise starve them.
func (t *Turn) yield(ctx context.Context) (err error) {
	if !t.Yields() {
		return nil
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.load, cancel)()
	if t.loadHolder, err = t.DuringLoads.Acquire(waiting, t.Owners); err != nil {
		return ctx.Err() // nil if the load has ended
	}
	t.loadHeld = true
	return nil
}

// Release gives back the permits that are held.
func (t *Turn) Release() {
	if t.held && t.Permits != nil {
		t.Permits.Release(t.holder)
	}
	if t.loadHeld {
		t.DuringLoads.Release(t.loadHolder)
	}
	t.held = false
	t.loadHeld = false
}
