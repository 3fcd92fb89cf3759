package fair

import (
	"container/heap"
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

// Errors of Semaphore.Acquire.
var (
	// ErrQueueFull means that Limits.Waiters requests wait, and that no owner has more of them than this one.
	ErrQueueFull = errors.New("fair: the queue is full")
	// ErrShed means that Semaphore.Shed has ended the wait.
	ErrShed = errors.New("fair: waited too long")
)

// backfillOwners bounds backfilling: an owner may overtake waiters while it holds at most this fraction of the reserve.
// So a large request that waits for a slow client doesn't hold up small ones, and this many owners don't delay it.
const backfillOwners = 64

// Limits are the bounds of a Semaphore.
type Limits struct {
	// Capacity is how many units there are. An owner who is alone may hold all.
	Capacity int64
	// Reserve is how many units beyond Capacity go to owners who hold little. It is for units that a client can hold
	// for a long time, so that even the first waiter might wait for minutes. If it is at most Capacity, an owner who is
	// alone gets none of it.
	Reserve int64
	// Waiters bounds the queue; 0 means that the callers are bounded otherwise.
	Waiters int
}

// Admits reports whether an owner may take n more units. used is what all owners hold, and held is this owner's share.
//
// The reserve is shared by a dynamic threshold (Choudhury and Hahne): an owner may hold half as much as is left, so
// that some always remains for the next owner. An owner who holds nothing may take what is left.
func (l Limits) Admits(used, held, n int64) bool {
	if used+n <= l.Capacity {
		return true
	}
	left := l.Capacity + l.Reserve - used
	if held == 0 && n <= left {
		return true
	}
	return held+n <= left/2
}

// Semaphore is a weighted semaphore with max-min fairness. Free units go to the waiting owner who holds least,
// round-robin among equals, and to each owner's requests in their order. The request whose turn it is can only be
// overtaken by backfilling, so small requests don't starve a large one. A full queue drops from the owner with the most
// waiters (longest queue drop).
//
// It is safe for concurrent use. Without contention, it takes a mutex and allocates nothing.
type Semaphore struct {
	mu     sync.Mutex // guards all below, and the queues and waiters
	limits Limits
	used   int64
	held   map[Owner]int64 // no value is 0

	queues  map[Owner]*ownerQueue // has no empty queues
	next    queueHeap             // of the same queues
	waiters list.List             // of all *waiter, the oldest first
	turns   uint64                // the last ownerQueue.turn
}

// ownerQueue has the waiters of one owner.
type ownerQueue struct {
	owner   Owner
	waiters list.List // of *waiter, the oldest first
	held    int64     // as in Semaphore.held
	turn    uint64    // orders the owners who hold the same
	index   int       // in the heap
}

type waiter struct {
	n            int64
	since        time.Time
	queue        *ownerQueue // nil once the wait is over
	inOwn, inAll *list.Element
	// done is closed when the wait is over. The waiter has its units unless err is set.
	done chan struct{}
	err  error
}

// NewSemaphore returns a Semaphore of which nothing is held.
func NewSemaphore(l Limits) *Semaphore {
	return &Semaphore{limits: l, held: map[Owner]int64{}, queues: map[Owner]*ownerQueue{}}
}

// TryAcquire takes n units for o if that is possible without waiting.
func (s *Semaphore) TryAcquire(o Owner, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tryLocked(o, n)
}

// Acquire waits for n units for o, which must be at most the capacity. After an error nothing is held; it is
// ErrQueueFull, ErrShed, or that of ctx.
func (s *Semaphore) Acquire(ctx context.Context, o Owner, n int64) error {
	s.mu.Lock()
	if s.tryLocked(o, n) {
		s.mu.Unlock()
		return nil
	}
	if s.limits.Waiters > 0 && s.waiters.Len() >= s.limits.Waiters && !s.dropForLocked(o) {
		s.mu.Unlock()
		return ErrQueueFull
	}
	w := s.enqueueLocked(o, n)
	s.mu.Unlock()
	if waits, ok := ctx.Value(waitsKey{}).(*Waits); ok {
		waits.begin()
		defer waits.end()
	}

	select {
	case <-w.done:
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		if w.queue != nil { // otherwise the wait has ended meanwhile, and that result stands
			s.endWaitLocked(w, ctx.Err())
			s.grantLocked() // w may have held up smaller requests
		}
	}
	return w.err
}

// Release gives back n units that o holds.
func (s *Semaphore) Release(o Owner, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.queues[o]; q != nil {
		// Move the owner behind those who hold the same. It has just been served, and an owner who arrived meanwhile
		// should not wait while it is served again.
		s.turns++
		q.turn = s.turns
	}
	s.addLocked(o, -n)
	s.grantLocked()
}

// SetCapacity changes Limits.Capacity. It doesn't revoke units that are held.
func (s *Semaphore) SetCapacity(capacity int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limits.Capacity = capacity
	s.grantLocked()
}

// Shed ends the longest wait with ErrShed, if it has lasted longer than d.
func (s *Semaphore) Shed(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first := s.waiters.Front(); first != nil && time.Since(first.Value.(*waiter).since) > d {
		s.endWaitLocked(first.Value.(*waiter), ErrShed)
		s.grantLocked()
	}
}

// Load returns how many units are held, and how many requests wait.
func (s *Semaphore) Load() (held int64, waiting int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used, s.waiters.Len()
}

func (s *Semaphore) tryLocked(o Owner, n int64) bool {
	held := s.held[o]
	// A waiting owner who holds no more than o comes first, unless the request is small enough to backfill.
	behindWaiter := len(s.next) > 0 && s.next[0].held <= held
	backfills := held+n <= s.limits.Reserve/backfillOwners
	if behindWaiter && !backfills {
		return false
	}
	if !s.limits.Admits(s.used, held, n) {
		return false
	}
	s.addLocked(o, n)
	return true
}

// addLocked changes what o holds.
func (s *Semaphore) addLocked(o Owner, n int64) {
	s.used += n
	held := s.held[o] + n
	if held == 0 {
		delete(s.held, o)
	} else {
		s.held[o] = held
	}
	if q := s.queues[o]; q != nil {
		q.held = held
		heap.Fix(&s.next, q.index)
	}
}

// grantLocked gives free units to the waiters whose turn it is.
func (s *Semaphore) grantLocked() {
	for len(s.next) > 0 {
		q := s.next[0]
		w := q.waiters.Front().Value.(*waiter)
		// Stop at the first request that doesn't fit. Serving smaller ones behind it could starve it.
		if !s.limits.Admits(s.used, q.held, w.n) {
			return
		}
		s.endWaitLocked(w, nil)
		s.turns++
		q.turn = s.turns
		s.addLocked(q.owner, w.n)
	}
}

func (s *Semaphore) enqueueLocked(o Owner, n int64) *waiter {
	q := s.queues[o]
	if q == nil {
		s.turns++
		q = &ownerQueue{owner: o, held: s.held[o], turn: s.turns}
		s.queues[o] = q
		heap.Push(&s.next, q)
	}
	w := &waiter{n: n, since: time.Now(), queue: q, done: make(chan struct{})}
	w.inOwn = q.waiters.PushBack(w)
	w.inAll = s.waiters.PushBack(w)
	return w
}

func (s *Semaphore) endWaitLocked(w *waiter, err error) {
	q := w.queue
	q.waiters.Remove(w.inOwn)
	s.waiters.Remove(w.inAll)
	if q.waiters.Len() == 0 {
		heap.Remove(&s.next, q.index)
		delete(s.queues, q.owner)
	}
	w.queue = nil
	w.err = err
	close(w.done)
}

// dropForLocked makes room for a waiter of o by refusing the newest waiter of the owner who has most, unless o would
// then have more than that owner.
func (s *Semaphore) dropForLocked(o Owner) bool {
	most := 1
	if q := s.queues[o]; q != nil {
		most += q.waiters.Len()
	}
	var longest *ownerQueue
	for _, q := range s.next {
		if q.waiters.Len() > most {
			longest = q
			most = q.waiters.Len()
		}
	}
	if longest != nil {
		s.endWaitLocked(longest.waiters.Back().Value.(*waiter), ErrQueueFull)
	}
	return longest != nil
}

// queueHeap implements heap.Interface. Its first queue is served next.
type queueHeap []*ownerQueue

func (h queueHeap) Len() int { return len(h) }

func (h queueHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	if a.held != b.held {
		return a.held < b.held
	}
	return a.turn < b.turn
}

func (h queueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

func (h *queueHeap) Push(x any) {
	q := x.(*ownerQueue)
	q.index = len(*h)
	*h = append(*h, q)
}

func (h *queueHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return q
}
