package transport

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
)

// MaxFileBytes bounds an uploaded file, and also the documents that it yields, which are in memory together.
const MaxFileBytes = 64 << 20

// Memory bounds the bytes of request bodies in memory. A slow client holds its memory for long, so there is a
// quarter more for owners who hold little.
type Memory struct {
	bodies *fair.Semaphore
	// files bounds the part of bodies that uploads take, which is fileBytes. The rest stays free for other requests,
	// which would otherwise fail for as long as a few large files are parsed.
	files     *fair.Semaphore
	fileBytes int64
	wait      time.Duration
	metrics   *Metrics
}

// NewMemory returns a budget of that many bytes, for which a request waits at most wait.
func NewMemory(bytes int64, wait time.Duration, m *Metrics) *Memory {
	return &Memory{
		bodies:    fair.NewSemaphore(fair.Limits{Capacity: bytes, Reserve: bytes / 4}),
		files:     fair.NewSemaphore(fair.Limits{Capacity: bytes / 2, Reserve: bytes / 4}),
		fileBytes: bytes / 2,
		wait:      wait,
		metrics:   m,
	}
}

// NewPool returns the pool for what is decoded and built from request bodies. limit is the node's memory limit in
// bytes. The pool is separate from the memory for the raw bodies, so that a long filter doesn't make the node refuse
// small requests before reading them.
func (m *Memory) NewPool(shared, limit int64, hasRoom func(bytes int64) bool, maxWait time.Duration) *budget.Pool {
	return budget.NewPool(budget.Options{
		Shared:    shared,
		Overdraft: limit / 8 * 5, // the caches shrink to make room for it
		MaxWait:   maxWait,
		HasRoom:   hasRoom,
		Observe:   m.metrics.bodyBytes.Add,
		Exhausted: m.Exhausted,
	})
}

// NewRowPool is NewPool for the rows that requests read.
func (m *Memory) NewRowPool(shared, limit int64, hasRoom func(int64) bool, maxWait time.Duration) *budget.RowPool {
	return budget.NewRowPool(budget.RowOptions{
		MemoryLimit: limit,
		Shared:      shared,
		MaxWait:     maxWait,
		HasRoom:     hasRoom,
		Observe:     m.metrics.bodyBytes.Add,
		Exhausted:   m.Exhausted,
	})
}

// FileLimit returns the largest file that this node accepts. It leaves as much memory for the file's documents.
func (m *Memory) FileLimit() int64 { return min(MaxFileBytes, m.fileBytes/2) }

// Reserve reserves memory for n bytes of a body, and returns the function that gives it back.
func (m *Memory) Reserve(ctx context.Context, n int64) (free func(), err error) {
	owner := fair.OwnerOf(ctx)
	if !m.bodies.TryAcquire(owner, n) {
		wait, cancel := context.WithTimeout(ctx, m.wait)
		defer cancel()
		err = m.bodies.Acquire(wait, owner, n)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, contract.ErrExpired
	case err != nil:
		return nil, m.Exhausted("the memory for request bodies is used up")
	}
	m.metrics.bodyBytes.Add(float64(n))
	return func() {
		m.bodies.Release(owner, n)
		m.metrics.bodyBytes.Sub(float64(n))
	}, nil
}

// ReserveFile is Reserve for uploads.
func (m *Memory) ReserveFile(ctx context.Context, n int64) (free func(), err error) {
	wait, cancel := context.WithTimeout(ctx, m.wait)
	defer cancel()
	owner := fair.OwnerOf(ctx)
	if m.files.Acquire(wait, owner, n) != nil {
		return nil, m.Exhausted("the memory for uploaded files is used up")
	}
	freeBody, err := m.Reserve(ctx, n)
	if err != nil {
		m.files.Release(owner, n)
		return nil, err
	}
	return func() {
		freeBody()
		m.files.Release(owner, n)
	}, nil
}

// Exhausted counts and returns a refusal for lack of memory.
func (m *Memory) Exhausted(detail string) error {
	m.metrics.noMemory.Inc()
	return &contract.OverloadError{Reason: contract.MemoryLow, RetryAfter: MinRetryAfter, Detail: detail}
}
