package budget

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// RowOptions are the settings of a RowPool.
type RowOptions struct {
	// Shared is the capacity in bytes that all reads share. It doesn't limit the one read that holds the overdraft.
	Shared int64
	// MemoryLimit is how many bytes the process may use; 0 if that is unknown.
	MemoryLimit int64
	// Copies is how many further copies of its rows a read makes afterwards, to encode them.
	Copies int64
	// These are as in Options. Observe and Exhausted may be nil.
	MaxWait   time.Duration
	HasRoom   func(bytes int64) bool
	Observe   func(bytes float64)
	Exhausted func(detail string) error
}

// RowPool bounds the memory of the rows that requests have read. It is separate from Pool, so that slow readers don't
// hold up writes. A request that holds rows must not wait for a Pool.
type RowPool struct {
	opts RowOptions
	// classes keep large reads from using up the memory of small ones. The smallest comes first.
	classes   []*sizeClass
	overdraft *fair.Semaphore // has one unit
	// yielded is the size of the rows whose accounts have given up the overdraft (see Rows.Yield). These rows are still
	// in memory, but count against no capacity of the pool.
	yielded atomic.Int64
}

// sizeClass is the capacity for reads of up to maxBytes each.
type sizeClass struct {
	*fair.Semaphore // in bytes
	maxBytes        int64
}

// newSizeClass returns a class with capacity bytes, of which one read may take at most capacity/reads.
func newSizeClass(capacity, reads int64) *sizeClass {
	return &sizeClass{fair.NewSemaphore(fair.Limits{Capacity: capacity, Reserve: capacity / 4}), capacity / reads}
}

// NewRowPool returns a pool of which nothing is reserved.
func NewRowPool(o RowOptions) *RowPool {
	if o.Observe == nil {
		o.Observe = func(float64) {}
	}
	if o.Exhausted == nil {
		o.Exhausted = func(detail string) error {
			return &contract.OverloadError{Reason: contract.MemoryLow, RetryAfter: time.Second, Detail: detail}
		}
	}
	rowBytes := o.Shared / (1 + o.Copies)
	return &RowPool{
		opts:      o,
		classes:   []*sizeClass{newSizeClass(rowBytes/4, 16), newSizeClass(rowBytes/4*3, 3)},
		overdraft: fair.NewSemaphore(fair.Limits{Capacity: 1}),
	}
}

// Open returns an empty account. The caller must call Release.
func (p *RowPool) Open(owner fair.Owner) Rows { return Rows{pool: p, owner: owner} }

// Serve is like Read, but opens a new account. The rows stay charged until ctx ends.
func (p *RowPool) Serve(ctx context.Context, read func(context.Context) error) error {
	rows := p.Open(fair.OwnerOf(ctx))
	defer func() {
		if rows.Used() > freeRowBytes {
			context.AfterFunc(ctx, rows.Release)
		} else {
			rows.Release()
		}
	}()
	err := rows.read(ctx, read)
	if errors.Is(err, errTooLarge) {
		// Some RPCs can't carry a FieldError, and would report an internal error. Add an overload error for them.
		return errors.Join(err, p.exhausted())
	}
	return err
}

// Waiting returns how many reads wait for a size class or the overdraft.
func (p *RowPool) Waiting() int {
	_, waiting := p.overdraft.Load() // a read that waits for a size class waits for the overdraft too
	return waiting
}

// classOf returns the smallest class for a read of n bytes, or nil if it needs the overdraft.
func (p *RowPool) classOf(n int64) *sizeClass {
	for _, class := range p.classes {
		if n <= class.maxBytes {
			return class
		}
	}
	return nil
}

// needsRoom reports whether a read of n bytes must check that the process has free memory. A read that fits a size
// class usually needn't, because the node's memory budget includes the classes. But yielded rows may occupy that
// memory, and then only the smallest class is exempt.
func (p *RowPool) needsRoom(n int64) bool {
	class := p.classOf(n)
	return class == nil || class != p.classes[0] && p.yielded.Load() > 0
}

// hasRoom reports whether the process can grow by n bytes, with a margin for writes and the smallest reads.
func (p *RowPool) hasRoom(n int64) bool {
	return p.opts.HasRoom == nil || p.opts.HasRoom(n+p.opts.Shared/2)
}

// awaitRoom waits until the process can grow by n bytes. It pauses first, because the caller has just checked.
func (p *RowPool) awaitRoom(ctx context.Context, n int64) error {
	for contract.Pause(ctx, roomPause) {
		if p.hasRoom(n) {
			return nil
		}
	}
	return ctx.Err()
}

func (p *RowPool) exhausted() error {
	return p.opts.Exhausted(
		"the node has too little memory free for this read now; try again, ask for less, or raise --memory-limit")
}
