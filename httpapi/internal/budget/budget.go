// Package budget bounds the memory that requests take beyond their bodies: decoded lists, compiled filters, and what is
// built from them. Each request has an Account in its context, which is charged before the memory is allocated.
//
// Accounts normally reserve memory from a shared capacity. A request learns its needs gradually, so it may wait for
// more memory while it holds some. The overdraft keeps such requests from deadlocking. It is a large extra allowance
// that one account at a time may hold, and its holder never waits for another account. The overdraft also lets a small
// node serve a request that is far larger than the shared capacity.
//
// The rows that requests read are charged to a second account, Rows, from a RowPool.
package budget

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// One account may take at most 1/leastAccounts of the shared capacity. A larger account needs the overdraft.
	leastAccounts = 4
	// maxSpareBytes bounds what an account reserves ahead, so that most charges take no lock.
	maxSpareBytes = 4 << 20
	// When the process is short of memory, awaitRoom checks again every roomPause, for at most roomWait. That gives the
	// garbage collector time to free some.
	roomPause, roomWait = 100 * time.Millisecond, 5 * time.Second
)

// Options are the settings of a Pool.
type Options struct {
	// Shared is the capacity in bytes that all accounts share. Overdraft is the limit in bytes for the one account that
	// holds the overdraft.
	Shared, Overdraft int64
	// MaxWait bounds a wait for memory if the context doesn't end earlier.
	MaxWait time.Duration
	// HasRoom reports whether the process can allocate that many more bytes now. The overdraft's holder must ask,
	// because a node with full caches has less free memory than Overdraft. If HasRoom is nil, there is always room.
	HasRoom func(bytes int64) bool
	// Observe gets each change of the reserved bytes.
	Observe func(bytes float64)
	// Exhausted returns the error for a request whose wait for memory has timed out.
	Exhausted func(detail string) error
}

// Pool is the memory of all accounts. Owners share it fairly.
type Pool struct {
	opts      Options
	shared    *fair.Semaphore // in bytes
	overdraft *fair.Semaphore // has one unit
	parked    *fair.Semaphore // in bytes: see Account.Park
}

// NewPool returns a pool of which nothing is reserved.
func NewPool(o Options) *Pool {
	return &Pool{
		opts:      o,
		shared:    fair.NewSemaphore(fair.Limits{Capacity: o.Shared, Reserve: o.Shared / 4}),
		overdraft: fair.NewSemaphore(fair.Limits{Capacity: 1}),
		parked:    fair.NewSemaphore(fair.Limits{Capacity: o.Shared / 2}),
	}
}

// Account is the memory of one request, or of one line of an import. One goroutine at a time may use it. The zero
// value has no limit.
type Account struct {
	// After, if not nil, keeps the account from taking the overdraft until the channel is closed. An import closes it
	// when the earlier lines need no more memory. Otherwise a line could hold the overdraft while it waits for an
	// earlier line that needs the overdraft, which would deadlock.
	After <-chan struct{}

	pool  *Pool
	owner fair.Owner
	// used is the sum of the charges less the credits. It is at most reserved.
	used, reserved int64
	// overdrawn says that reserved is from the overdraft. The account has none of the shared capacity then.
	overdrawn bool
	// parked says that reserved is from the capacity for parked accounts.
	parked bool
}

// Open returns an empty account. The caller must call Release.
func (p *Pool) Open(owner fair.Owner) Account { return Account{pool: p, owner: owner} }

type accountKey struct{}

// With returns a context whose work is charged to an account.
func With(ctx context.Context, a *Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

// Of returns the account of a context, or one without a limit.
func Of(ctx context.Context) *Account {
	if a, ok := ctx.Value(accountKey{}).(*Account); ok {
		return a
	}
	return &Account{}
}

// Used returns the sum of the charges less the credits.
func (a *Account) Used() int64 { return a.used }

// Overdrawn reports whether the account has the overdraft, for which other accounts may be waiting.
func (a *Account) Overdrawn() bool { return a.overdrawn }

// Credit makes the next n bytes free of charge.
func (a *Account) Credit(n int64) { a.used -= n }

// Rewind resets the charges to used, an earlier result of Used. Call it when the memory charged since then is garbage.
// The account keeps its reservation, so the same work can be repeated without a wait.
func (a *Account) Rewind(used int64) { a.used = used }

// TryCharge charges n bytes if the account has reserved them already.
func (a *Account) TryCharge(n int64) bool {
	if a.pool != nil && a.used+n > a.reserved {
		return false
	}
	a.used += n
	return true
}

// Charge charges n bytes for a field of the request, and waits for them if necessary. If the request can never fit, the
// error has the code body_too_large. If the wait fails, the error comes from Options.Exhausted.
func (a *Account) Charge(ctx context.Context, field string, n int64) error {
	if a.TryCharge(n) {
		return nil
	}
	needed := a.used + n
	most := a.pool.opts.Overdraft
	if needed > most {
		return apierr.New(wire.CodeBodyTooLarge, field,
			"a request may take %d MiB of this node's memory, and this one has used that up at %.300s; "+
				"split it into requests that end well before that point, or raise --memory-limit", most>>20, field)
	}
	wanted := min(needed+min(needed/4, maxSpareBytes), most)
	if err := a.reserve(ctx, wanted-a.reserved); err != nil {
		return a.pool.opts.Exhausted(
			"the node has too little memory free for this request now; try again, send less at once, or raise --memory-limit")
	}
	a.pool.opts.Observe(float64(wanted - a.reserved))
	a.reserved = wanted
	a.used = needed
	return nil
}

// reserve gets n more bytes from the shared capacity or from the overdraft.
func (a *Account) reserve(ctx context.Context, n int64) error {
	p := a.pool
	small := !a.overdrawn && a.reserved+n <= p.opts.Shared/leastAccounts
	if small && p.shared.TryAcquire(a.owner, n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.opts.MaxWait)
	defer cancel()
	switch {
	case small && a.reserved == 0 && a.After != nil:
		// This is the first reservation of an import's line. It waits only for the shared capacity, or else successive
		// lines would monopolize the overdraft. The wait can't deadlock, because the line holds no memory yet.
		return p.shared.Acquire(ctx, a.owner, n)
	case small:
		return a.awaitEither(ctx, n)
	case !a.overdrawn:
		if err := a.awaitOverdraft(ctx); err != nil {
			return err
		}
		a.overdraw()
	}
	return awaitRoom(ctx, p.opts.HasRoom, n)
}

// awaitEither waits for n shared bytes or for the overdraft, whichever comes first.
func (a *Account) awaitEither(ctx context.Context, n int64) error {
	awaitShared := func(ctx context.Context) error { return a.pool.shared.Acquire(ctx, a.owner, n) }
	overdrawn, err := either(ctx, awaitShared, a.awaitOverdraft, func() { a.pool.overdraft.Release(a.owner, 1) })
	if overdrawn {
		a.overdraw()
	}
	return err
}

// either runs two waits until one succeeds, and reports whether that was the wait for the overdraft.
func either(
	ctx context.Context, awaitShared, awaitOverdraft func(context.Context) error, releaseOverdraft func(),
) (overdrawn bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	overdraft := make(chan error, 1)
	go func() {
		defer cancel()
		overdraft <- awaitOverdraft(ctx)
	}()
	err = awaitShared(ctx)
	cancel()
	if <-overdraft != nil {
		return false, err
	}
	if err == nil { // both waits have succeeded, and the shared capacity is enough
		releaseOverdraft()
		return false, nil
	}
	return true, nil
}

func (a *Account) awaitOverdraft(ctx context.Context) error {
	if a.After != nil {
		select {
		case <-a.After:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return a.pool.overdraft.Acquire(ctx, a.owner, 1)
}

// overdraw moves what is reserved to the overdraft, which the account has acquired.
func (a *Account) overdraw() {
	a.pool.shared.Release(a.owner, a.reserved)
	a.overdrawn = true
}

// awaitRoom waits until the process can grow by n bytes.
func awaitRoom(ctx context.Context, hasRoom func(int64) bool, n int64) error {
	ctx, cancel := context.WithTimeout(ctx, roomWait)
	defer cancel()
	for hasRoom != nil && !hasRoom(n) {
		if !contract.Pause(ctx, roomPause) {
			return ctx.Err()
		}
	}
	return nil
}

// Park moves the reservation to a separate capacity, half as large as the shared capacity, so that other accounts
// needn't wait for it. Call it after the last charge, before a wait that may take minutes, such as for a rate limit.
// Park does nothing if the separate capacity is full.
func (a *Account) Park() {
	if a.parked || !a.pool.parked.TryAcquire(a.owner, a.reserved) {
		return
	}
	a.free()
	a.overdrawn = false
	a.parked = true
}

// free returns the reservation to the capacity that it came from.
func (a *Account) free() {
	switch {
	case a.parked:
		a.pool.parked.Release(a.owner, a.reserved)
	case a.overdrawn:
		a.pool.overdraft.Release(a.owner, 1)
	default:
		a.pool.shared.Release(a.owner, a.reserved)
	}
}

// Release gives back all of the account's memory. The account may be used again.
func (a *Account) Release() {
	if a.reserved == 0 && !a.overdrawn {
		return
	}
	a.pool.opts.Observe(-float64(a.reserved))
	a.free()
	*a = a.pool.Open(a.owner)
}
