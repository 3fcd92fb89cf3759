package budget

import (
	"context"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// freeRowBytes is what a request may read without reserving it, so ordinary reads never wait. The gates bound the sum.
const freeRowBytes = 128 << 10

// errMustWait ends an attempt of Read. As an overload, it doesn't count as the failure of a node.
var errMustWait error = &contract.OverloadError{Reason: contract.MemoryLow, Detail: "the read must wait for memory"}

// Rows is the account for the rows that one request has read. One goroutine at a time may use it, except that the
// goroutines of a read may all call Charge. A nil *Rows has no limit.
type Rows struct {
	pool    *RowPool
	owner   fair.Owner
	reading bool // Read is running

	mu sync.Mutex // guards all below
	// used is the sum of the charges. It is at most freeRowBytes more than reserved.
	used, reserved int64
	// class has the reserved bytes. It is nil if there are none, or if they are from the overdraft.
	class     *sizeClass
	overdrawn bool
	// refused is the reservation that the current attempt didn't get, or 0.
	refused int64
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
// If memory is short, the attempt ends, and Read waits its turn and calls read again, at most once for each size class
// and once with the overdraft. Waiting in the middle of a read would be cheaper, but the read would keep its search
// permit, for which the overdraft's holder may wait, and its rows, with which a few waiters would fill the pool.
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

func (r *Rows) read(ctx context.Context, read func(context.Context) error) error {
	metered := snippet.WithMeter(ctx, r)
	before := r.Used()
	for {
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
			return err
		}
		if r.await(ctx, refused) != nil {
			return r.pool.exhausted()
		}
	}
}

func (r *Rows) takeRefusal() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	refused := r.refused
	r.refused = 0
	return refused
}

// Charge implements snippet.Meter.
func (r *Rows) Charge(ctx context.Context, bytes int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refused > 0 {
		return errMustWait
	}
	needed := r.used + int64(bytes) - freeRowBytes
	if needed > r.reserved {
		if err := r.growLocked(ctx, needed); err != nil {
			return err
		}
	}
	r.used += int64(bytes)
	return nil
}

// growLocked raises the reservation to at least needed, without waiting for other accounts.
func (r *Rows) growLocked(ctx context.Context, needed int64) error {
	p := r.pool
	wanted := needed + min(needed/4, maxSpareBytes)
	class := p.classOf(needed)
	if class != nil {
		wanted = min(wanted, class.maxBytes)
	}
	if !r.overdrawn {
		if r.tryShareLocked(wanted) {
			return nil
		}
		if !p.overdraft.TryAcquire(r.owner, 1) {
			r.refused = needed
			return errMustWait
		}
		r.overdrawLocked()
	}
	// Only the process's memory bounds the overdraft, so a node serves any read for which it has room.
	growth := wanted - r.reserved + p.opts.Copies*wanted
	if class == nil && awaitRoom(ctx, p.opts.HasRoom, growth) != nil {
		return p.exhausted()
	}
	r.setReservedLocked(wanted)
	return nil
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

// await waits for the overdraft, or for the most that a read may take in the class for needed bytes.
func (r *Rows) await(ctx context.Context, needed int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.pool
	ctx, cancel := context.WithTimeout(ctx, p.opts.MaxWait)
	defer cancel()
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
	needed := r.used - freeRowBytes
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

// Overdrawn reports whether the account has the overdraft.
func (r *Rows) Overdrawn() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.overdrawn
}
