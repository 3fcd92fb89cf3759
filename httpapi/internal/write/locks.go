package write

import (
	"context"
	"math"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// locks are advisory read-write locks, one for each collection and scope. They keep this node's other writes from
// overtaking a compare-and-set of many documents. They don't replace its conditions, because other nodes ignore them.
type locks struct {
	mu    sync.Mutex // guards inUse, and the users of each lock
	inUse map[lockKey]*lock
}

// lockKey has the scope, so that one owner's token never holds up another's.
type lockKey struct {
	collection string
	scope      snippet.Owner
}

type lock struct {
	// units has one unit for each shared holder, and an exclusive holder takes all. It serves waiters in their order.
	units *semaphore.Weighted
	users int // how many callers hold the lock or wait for it
}

const lockUnits = math.MaxInt32

// Lock takes this node's advisory lock for the request's collection and scope, exclusively or shared. It returns
// contract.ErrExpired if ctx ends first.
func (o *Operation) Lock(ctx context.Context, exclusive bool) (unlock func(), err error) {
	all := &o.w.locks
	key := lockKey{o.Collection, o.Scope}
	l := all.use(key)
	units := int64(1)
	if exclusive {
		units = lockUnits
	}
	err = l.units.Acquire(ctx, units)
	if err != nil {
		all.leave(key)
		return nil, contract.ErrExpired
	}
	return func() {
		l.units.Release(units)
		all.leave(key)
	}, nil
}

// use returns a lock, which stays in the table until each of its users has called leave.
func (s *locks) use(key lockKey) *lock {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse == nil {
		s.inUse = map[lockKey]*lock{}
	}
	l := s.inUse[key]
	if l == nil {
		l = &lock{units: semaphore.NewWeighted(lockUnits)}
		s.inUse[key] = l
	}
	l.users++
	return l
}

func (s *locks) leave(key lockKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.inUse[key]
	l.users--
	if l.users == 0 {
		delete(s.inUse, key)
	}
}
