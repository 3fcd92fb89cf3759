package budget

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// freeRowBytes is how much a request may read without a reservation, so that ordinary reads never wait. The total is
// bounded because transport.Gate limits the number of concurrent requests.
const freeRowBytes = 128 << 10

// errMustWait aborts an attempt of Read that lacks memory. It is an OverloadError so that it isn't mistaken for the
// failure of a node.
var errMustWait error = &contract.OverloadError{Reason: contract.MemoryLow, Detail: "the read must wait for memory"}

// errTooLarge is the error of a read that no wait would help.
var errTooLarge error = &snippet.FieldError{
	Field:  "limit",
	Reason: "asks for more than fits into the node's memory; lower it, name fewer ids, or raise --memory-limit",
}

// Rows is the account for the rows that one request has read. One goroutine at a time may use it, except that the
// goroutines of a read may all call Charge. A nil *Rows has no limit.
type Rows struct {
	pool    *RowPool
	owner   fair.Owner
	reading bool // Read is running

	mu sync.Mutex // guards all below
	// used is the sum of the charges. It is at most freeRowBytes more than reserved and yielded together.
	used, reserved, yielded int64
	// class is the size class that the reservation came from. It is nil if nothing is reserved, or if the account holds
	// the overdraft.
	class     *sizeClass
	overdrawn bool
	// refused is the reservation that the current attempt didn't get, or 0.
	refused int64
	// noRoom is set if the last reservation failed because the process, rather than the pool, lacked memory.
	noRoom bool
	// alone is set if no other account held yielded rows at the last check of the process's memory.
	alone bool
}

type rowsKey struct{}

// WithRows returns a context in which Read charges to an account.
func WithRows(ctx context.Context, r *Rows) context.Context {
	return context.WithValue(ctx, rowsKey{}, r)
}

// RowsOf returns the account of a context, or nil.
func RowsOf(ctx context.Context) *Rows {
	r, _ := ctx.Value(rowsKey{}).(*Rows)
	return r
}

// Read calls read with the account of ctx as its snippet.Meter. The rows stay charged until Rewind or Release.
//
// If memory is short, Read aborts the attempt, waits for memory, and calls read again. If calls of Read are nested, the
// outermost call repeats. Waiting in the middle of a read would save work, but the waiting read would keep its search
// permit and its rows. The overdraft's holder may need that permit, and the rows of a few waiting reads would fill the
// pool.
func Read[T any](ctx context.Context, read func(context.Context) (T, error)) (result T, err error) {
	r := RowsOf(ctx)
	if r == nil || r.reading {
		return read(ctx)
	}
	err = r.read(ctx, func(ctx context.Context) error {
		found, err := read(ctx)
		if err == nil { // a partial result must not stay in memory during the wait
			result = found
		}
		return err
	})
	return result, err
}

// ChargeRows charges the account of ctx for a copy of rows that the caller is about to make. It waits like Read.
func ChargeRows(ctx context.Context, bytes int) error {
	_, err := Read(ctx, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, snippet.MeterOf(ctx).Charge(ctx, bytes)
	})
	return err
}

func (r *Rows) read(ctx context.Context, read func(context.Context) error) error {
	metered := snippet.WithMeter(ctx, r)
	before := r.Used()
	deadline := time.Now().Add(r.pool.opts.MaxWait)
	var waited time.Duration
	for {
		begun := time.Now()
		r.reading = true
		err := read(metered)
		r.reading = false
		// Ask the account whether a charge was refused. err doesn't show that reliably, because read may translate
		// errMustWait, or ignore it and skip an optional step.
		refused := r.takeRefusal()
		if err == nil && refused == 0 {
			r.Rewind(r.Used()) // gives back what was reserved ahead
			return nil
		}
		r.Rewind(before)
		if refused == 0 {
			timedOut := errors.Is(err, snippet.ErrSlow) || errors.Is(err, context.DeadlineExceeded)
			if timedOut && waited > time.Since(begun) {
				// Most of the time was spent waiting for memory, so report an overload instead of a slow read.
				return r.pool.exhausted()
			}
			return err
		}
		if r.neverFits(refused) {
			return errTooLarge
		}
		refusedAt := time.Now()
		if r.await(ctx, deadline, refused) != nil {
			return r.pool.exhausted()
		}
		waited += time.Since(refusedAt)
	}
}

func (r *Rows) takeRefusal() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	refused := r.refused
	r.refused = 0
	return refused
}

// neverFits reports whether waiting can't help a refused read. That is the case if the process lacks memory even after
// shrinking its caches, no other large read holds rows, and the read needs more than an idle node has free. A smaller
// read waits instead, because it may fit once other requests finish.
func (r *Rows) neverFits(needed int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.pool.opts
	const nodeBytes = 128 << 20 // about what the process itself and the margin for writes take
	freeWhenIdle := max(o.MemoryLimit/8*7-nodeBytes, o.MemoryLimit/2)
	return r.noRoom && r.alone && o.MemoryLimit > 0 && needed*(1+o.Copies) > freeWhenIdle
}

var _ snippet.Meter = (*Rows)(nil)

// Charge implements snippet.Meter.
func (r *Rows) Charge(_ context.Context, bytes int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refused > 0 {
		return errMustWait
	}
	needed := r.used + int64(bytes) - r.yielded - freeRowBytes
	if needed > r.reserved && !r.growLocked(needed) {
		r.refused = needed
		return errMustWait
	}
	r.used += int64(bytes)
	return nil
}

// growLocked raises the reservation to at least needed, if that takes no wait.
func (r *Rows) growLocked(needed int64) bool {
	p := r.pool
	wanted := withSpare(needed)
	class := p.classOf(needed)
	if class != nil {
		wanted = min(wanted, class.maxBytes)
	}
	r.noRoom = false
	if !r.overdrawn && class == nil && !r.tryOverdrawLocked() {
		// Give up before calling hasRoom, which may shrink the caches for a read that has to wait anyway.
		return false
	}
	r.alone = p.yielded.Load() == r.yielded
	r.noRoom = p.needsRoom(needed) && !p.hasRoom(r.growthLocked(wanted))
	if r.noRoom {
		return false
	}
	if !r.overdrawn && !r.tryShareLocked(wanted) && !r.tryOverdrawLocked() {
		return false
	}
	r.setReservedLocked(wanted)
	return true
}

// withSpare returns needed plus a margin, so that the next charges need no new reservation.
func withSpare(needed int64) int64 { return needed + min(needed/4, maxSpareBytes) }

// growthLocked returns by how much the process will grow if the reservation rises to n bytes.
func (r *Rows) growthLocked(n int64) int64 { return n - r.reserved + r.pool.opts.Copies*n }

func (r *Rows) tryOverdrawLocked() bool {
	if !r.pool.overdraft.TryAcquire(r.owner, 1) {
		return false
	}
	r.overdrawLocked()
	return true
}

// tryShareLocked replaces the reservation by n bytes of the smallest class that has them free.
func (r *Rows) tryShareLocked(n int64) bool {
	for _, class := range r.pool.classes {
		if n > class.maxBytes {
			continue
		}
		missing := n - r.heldLocked(class)
		if missing <= 0 {
			class.Release(r.owner, -missing)
		} else if !class.TryAcquire(r.owner, missing) {
			continue
		}
		r.moveLocked(class, n)
		return true
	}
	return false
}

// await waits for the memory that the last attempt lacked. If the process was short of memory, it waits until the
// process has room. Otherwise it waits for the overdraft or for a full share (maxBytes) of the size class that fits
// needed, whichever comes first.
func (r *Rows) await(ctx context.Context, deadline time.Time, needed int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.pool
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if r.noRoom {
		return p.awaitRoom(ctx, r.growthLocked(withSpare(needed)))
	}
	awaitOverdraft := func(ctx context.Context) error { return p.overdraft.Acquire(ctx, r.owner, 1) }
	class := p.classOf(needed)
	if class == nil {
		if err := awaitOverdraft(ctx); err != nil {
			return err
		}
		r.overdrawLocked()
		return nil
	}
	missing := class.maxBytes - r.heldLocked(class)
	awaitShared := func(ctx context.Context) error { return class.Acquire(ctx, r.owner, missing) }
	overdrawn, err := either(ctx, awaitShared, awaitOverdraft, func() { p.overdraft.Release(r.owner, 1) })
	switch {
	case overdrawn:
		r.overdrawLocked()
	case err == nil:
		r.moveLocked(class, class.maxBytes)
	}
	return err
}

func (r *Rows) heldLocked(class *sizeClass) int64 {
	if r.class != class {
		return 0
	}
	return r.reserved
}

// moveLocked records that the account holds n bytes of class, which may be nil. It releases the overdraft, and any
// reservation in another class.
func (r *Rows) moveLocked(class *sizeClass, n int64) {
	if r.overdrawn {
		r.pool.overdraft.Release(r.owner, 1)
	}
	if r.class != nil && r.class != class {
		r.class.Release(r.owner, r.reserved)
	}
	r.class = class
	r.overdrawn = false
	r.setReservedLocked(n)
}

// overdrawLocked moves the reservation to the overdraft, which the account has acquired.
func (r *Rows) overdrawLocked() {
	r.moveLocked(nil, r.reserved)
	r.overdrawn = true
}

func (r *Rows) setReservedLocked(n int64) {
	if n != r.reserved {
		r.pool.opts.Observe(float64(n - r.reserved))
	}
	r.reserved = n
}

// Used returns the sum of the charges.
func (r *Rows) Used() int64 {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.used
}

// Rewind lowers the charges to used, and releases the surplus reservation. Call it when the rows beyond used are
// garbage.
func (r *Rows) Rewind(used int64) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.used = min(r.used, used)
	if r.yielded > r.used {
		r.setYieldedLocked(r.used)
	}
	needed := r.used - r.yielded - freeRowBytes
	switch {
	case r.reading: // keep the reservation during an attempt, or the read might start over forever
	case needed <= 0:
		r.moveLocked(nil, 0)
	default:
		r.tryShareLocked(needed) // an account that fits into no class keeps the overdraft
	}
}

// Release gives back all of the account's memory, also after a read has panicked. The account may be used again.
func (r *Rows) Release() {
	r.reading = false
	r.Rewind(0)
}

// Yield gives up the overdraft before the request waits for its client, who may be slow. The rows and their copies must
// be allocated by now, so that the next read sees them when it checks the process's memory.
func (r *Rows) Yield() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.overdrawn {
		return
	}
	// If this read took the overdraft only because its class was full, it may never have checked the process's memory.
	// Check now, or any number of such reads could yield and exhaust the memory.
	if r.pool.classOf(r.reserved) != nil && !r.pool.hasRoom(0) {
		return
	}
	r.setYieldedLocked(r.used)
	r.moveLocked(nil, 0)
}

func (r *Rows) setYieldedLocked(n int64) {
	r.pool.yielded.Add(n - r.yielded)
	r.yielded = n
}
