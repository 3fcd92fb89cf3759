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

// freeRowBytes is what a request may read without reserving it, so ordinary reads never wait. The gates bound the sum.
const freeRowBytes = 128 << 10

// errMustWait ends an attempt of Read. As an overload, it doesn't count as the failure of a node.
var errMustWait error = &contract.OverloadError{Reason: contract.MemoryLow, Detail: "the read must wait for memory"}

// errTooLarge is the error of a read that no wait would help.
var errTooLarge error = &snippet.FieldError{
	Field:  "limit",
	Reason: "asks for more than fits into the node's memory; lower it, or raise --memory-limit",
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
	// class has the reserved bytes. It is nil if there are none, or if they are from the overdraft.
	class     *sizeClass
	overdrawn bool
	// refused is the reservation that the current attempt didn't get, or 0.
	refused int64
	// noRoom says that it was the process that lacked the memory, not the pool.
	noRoom bool
	// alone says that no other account had yielded rows when the process was measured.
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
// If memory is short, the attempt ends, and Read waits its turn and calls read again. Waiting in the middle of a read
// would be cheaper, but the read would keep its search permit, for which the overdraft's holder may wait, and its
// rows, with which a few waiters would fill the pool.
// If calls are nested, the outermost one repeats.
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
		// The error doesn't tell of a refusal, because a read may translate it, or go on without an optional part.
		refused := r.takeRefusal()
		if err == nil && refused == 0 {
			r.Rewind(r.Used()) // gives back what was reserved ahead
			return nil
		}
		r.Rewind(before)
		if refused == 0 {
			timedOut := errors.Is(err, snippet.ErrSlow) || errors.Is(err, context.DeadlineExceeded)
			if timedOut && waited > time.Since(begun) { // the wait has used up the time, so the read wasn't too slow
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

// neverFits reports whether a refused read has filled the process by itself: the caches have given way, no other large
// read has rows, and it needs more than an idle node has free. A smaller read may only be short of what other requests
// hold, so it waits.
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
	if !r.overdrawn && class == nil && !r.tryOverdrawLocked() { // so that no cache shrinks for a read that must wait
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

// withSpare adds what an account reserves ahead.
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

// await waits for what an attempt has lacked: room in the process, or else the overdraft or the most that a read may
// take in the class for needed bytes.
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

// moveLocked records that the account has n bytes of a class, which may be nil, and frees what it has elsewhere.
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

// Rewind lowers the charges to used, because the other rows are garbage, and gives back their memory.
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
	case r.reading: // an attempt keeps what it has waited for, or it might never finish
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
	// A read that overdrew only because its class was full may not have checked yet, and such reads would pile up.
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
