// Package budget bounds the memory that requests take beyond their bodies: decoded lists, compiled filters, and what
// is built from them. Each request has an Account in its context, which is charged before the memory is allocated.
//
// A request learns what it needs only bit by bit, so it waits for more while it holds some. That can't deadlock,
// because one account at a time gets the overdraft, and then waits for no other account. The overdraft also lets a
// small node serve a request that is far larger than the shared capacity.
//
// The rows that requests read are charged to a second account, Rows, from a RowPool.
package budget

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// leastAccounts is how many accounts always fit into the shared capacity. A larger one needs the overdraft.
	leastAccounts = 4
	// maxSpareBytes bounds what an account reserves ahead, so that most charges take no lock.
	maxSpareBytes = 4 << 20
	// A process that is short of memory is measured every roomPause for roomWait, while it collects garbage.
	roomPause, roomWait = 100 * time.Millisecond, 5 * time.Second
)

// Options are the settings of a Pool.
type Options struct {
	// Shared is the capacity in bytes that all accounts share, and Overdraft what one account may take instead.
	Shared, Overdraft int64
	// MaxWait bounds a wait for memory if the context doesn't end earlier.
	MaxWait time.Duration
	// HasRoom reports whether the process can grow by so many bytes now. The overdraft is more than a node with full
	// caches has left. nil means that it can.
	HasRoom func(bytes int64) bool
	// Observe gets each change of the reserved bytes.
	Observe func(bytes float64)
	// Exhausted returns the error of a request that has waited in vain.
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
	// After, if not nil, is closed when the work that this account's work will wait for needs no more memory. Until
	// then the account doesn't take the overdraft, which that work may need.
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

// Rewind takes back the charges since Used returned used, because their memory is garbage. It stays reserved, so the
// same work can be repeated without a wait.
func (a *Account) Rewind(used int64) { a.used = used }

// TryCharge charges n bytes if the account has reserved them already.
func (a *Account) TryCharge(n int64) bool {
	if a.pool != nil && a.used+n > a.reserved {
		return false
	}
	a.used += n
	return true
}

// Charge charges n bytes for a field of the request, and waits for them if necessary. The error has the code
// body_too_large if the request can never fit, and is that of Options.Exhausted otherwise.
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
		// An import would keep the overdraft busy, one line after another. A line that holds nothing blocks nobody.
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
	if err == nil { // it has got both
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
		select {
		case <-time.After(roomPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Park is for work that has made its last charge, and may now wait for minutes. If there is room, it moves the account
// to a separate capacity of half the shared one, so that other accounts don't wait for that work.
func (a *Account) Park() {
	if a.parked || !a.pool.parked.TryAcquire(a.owner, a.reserved) {
		return
	}
	a.free()
	a.overdrawn = false
	a.parked = true
}

// free gives the reservation back to where it is from.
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
