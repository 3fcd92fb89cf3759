package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// The scopes of a rate limit.
const (
	ScopeCollection = "collection"
	ScopeToken      = "token"
	// EachOne names the default rule, for the collections or tokens without a rule of their own. Each of them has its
	// own token bucket.
	EachOne = "*"
)

// maxLimiters bounds the token buckets in memory. Full ones are evicted first, because a new one is full too.
const maxLimiters = 10_000

// RateLimits enforces the replicated rate limits on the leader, with a token bucket for each collection and each API
// token.
type RateLimits struct {
	now func() time.Time

	mu       sync.Mutex // guards all below
	rules    []*command.RateLimit
	byName   map[limitKey]*command.RateLimit
	limiters map[limitKey]*rate.Limiter
	// used counts the writes charged here that the other shards' leaders have not been told of yet. It is nil until
	// the first takeUse.
	used map[limitKey]int
}

type limitKey struct{ scope, name string }

// tokenBucket is the rate limiter of one collection or API token.
type tokenBucket struct {
	*rate.Limiter
	of limitKey
}

// NewRateLimits returns rate limits that run on a clock.
func NewRateLimits(now func() time.Time) *RateLimits {
	return &RateLimits{now: now}
}

// Take returns how long a write must wait for its rate limits; a write that must wait reserves nothing. If it needn't
// wait and charge is set, all its operations are charged, even if that overdraws the bucket and makes later writes
// wait longer. Otherwise a batch larger than the burst could never pass.
//
// A line of an import passes only if half of the burst remains in addition. Lines wait while single writes are
// refused, so without that reserve an import could starve all single writes.
func (r *RateLimits) Take(rules []*command.RateLimit, w contract.Write, charge bool) (wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	limiters := r.limitersFor(rules, w.Collection, w.Token, now)
	for _, limiter := range limiters {
		need := 1.0
		if w.Line {
			need += float64(limiter.Burst() / 2)
		}
		wait = max(wait, timeFor(limiter.Limiter, need-limiter.TokensAt(now)))
	}
	if wait > 0 || !charge {
		return wait
	}
	for _, limiter := range limiters {
		reserve(limiter.Limiter, now, w.Operations)
		if r.used != nil {
			r.used[limiter.of] += w.Operations
		}
	}
	return 0
}

// reserve charges operations to a token bucket, even if that overdraws it.
func reserve(limiter *rate.Limiter, now time.Time, operations int) {
	for operations > 0 { // a reservation is of one burst at most
		piece := min(operations, max(limiter.Burst(), 1))
		limiter.ReserveN(now, piece)
		operations -= piece
	}
}

// timeFor returns how long a token bucket takes to refill by missing.
func timeFor(limiter *rate.Limiter, missing float64) time.Duration {
	if missing <= 0 {
		return 0
	}
	return time.Duration(min(missing/float64(limiter.Limit()), maxRateWait.Seconds()) * float64(time.Second))
}

// maxRateWait bounds the wait that is reported: a rule may allow one write in a thousand
// years.
const maxRateWait = 24 * time.Hour

// admit is Take with the error for the client.
func (r *RateLimits) admit(rules []*command.RateLimit, w contract.Write, charge bool) error {
	wait := r.Take(rules, w, charge)
	if wait == 0 {
		return nil
	}
	return &contract.OverloadError{
		Reason: contract.RateLimited, RetryAfter: wait,
		Detail: fmt.Sprintf("the writes of collection %q or of this token are over their limit", w.Collection),
	}
}

// LowestRate returns the writes per second of the strictest rule that applies to a write, or infinity.
func LowestRate(rules []*command.RateLimit, w contract.Write) float64 {
	return min(rateOf(rules, limitKey{ScopeCollection, w.Collection}), rateOf(rules, limitKey{ScopeToken, w.Token}))
}

func rateOf(rules []*command.RateLimit, key limitKey) float64 {
	byDefault := math.Inf(1)
	for _, rule := range rules {
		switch {
		case key.name == "" || rule.GetScope() != key.scope:
		case rule.GetName() == key.name:
			return rule.GetWritesPerSecond()
		case rule.GetName() == EachOne:
			byDefault = rule.GetWritesPerSecond()
		}
	}
	return byDefault
}

// OverRate returns how long a write that was refused by a rate limit must wait, or 0 for any other error.
func OverRate(err error) time.Duration {
	var overload *contract.OverloadError
	if !errors.As(err, &overload) || overload.Reason != contract.RateLimited {
		return 0
	}
	return max(overload.RetryAfter, time.Microsecond)
}

// update applies the rules if they have changed, which is rare. All token buckets are full again then.
func (r *RateLimits) update(rules []*command.RateLimit) {
	if slices.Equal(r.rules, rules) { // the usual case, in which comparing the pointers is enough
		return
	}
	same := slices.EqualFunc(r.rules, rules, func(a, b *command.RateLimit) bool { return proto.Equal(a, b) })
	r.rules = rules
	if same {
		return
	}
	r.byName = make(map[limitKey]*command.RateLimit, len(rules))
	for _, rule := range rules {
		r.byName[limitKey{rule.GetScope(), rule.GetName()}] = rule
	}
	r.limiters = map[limitKey]*rate.Limiter{}
}

// limitersFor returns the limiters that a write of that collection and token must pass.
func (r *RateLimits) limitersFor(
	rules []*command.RateLimit, collection, token string, now time.Time,
) []tokenBucket {
	r.update(rules)
	var out []tokenBucket
	for _, key := range []limitKey{{ScopeCollection, collection}, {ScopeToken, token}} {
		if key.name == "" {
			continue
		}
		if limiter := r.limiter(key, now); limiter != nil {
			out = append(out, tokenBucket{limiter, key})
		}
	}
	return out
}

// limiter returns the limiter of the key, or nil if no rule applies.
func (r *RateLimits) limiter(key limitKey, now time.Time) *rate.Limiter {
	rule := cmp.Or(r.byName[key], r.byName[limitKey{key.scope, EachOne}])
	if rule == nil {
		return nil
	}
	limiter := r.limiters[key]
	if limiter == nil {
		r.makeRoom(now)
		limiter = rate.NewLimiter(rate.Limit(rule.GetWritesPerSecond()), int(min(rule.GetBurst(), math.MaxInt32)))
		r.limiters[key] = limiter
	}
	return limiter
}

// makeRoom forgets full allowances once there are too many. If none is full, it forgets
// all: more clients are active then than one node can serve.
func (r *RateLimits) makeRoom(now time.Time) {
	if len(r.limiters) < maxLimiters {
		return
	}
	maps.DeleteFunc(r.limiters, func(_ limitKey, l *rate.Limiter) bool { return l.TokensAt(now) >= float64(l.Burst()) })
	if len(r.limiters) >= maxLimiters {
		clear(r.limiters)
	}
}

// takeUse returns the writes charged since the last call. Counting begins with the first call.
func (r *RateLimits) takeUse() (all []contract.Use) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, writes := range r.used {
		all = append(all, contract.Use{Scope: key.scope, Name: key.name, Writes: writes})
	}
	r.used = map[limitKey]int{}
	return all
}

// addUse charges the writes of another shard, even if that overdraws the buckets.
func (r *RateLimits) addUse(rules []*command.RateLimit, all []contract.Use) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.update(rules)
	now := r.now()
	for _, use := range all {
		if limiter := r.limiter(limitKey{use.Scope, use.Name}, now); limiter != nil {
			reserve(limiter, now, use.Writes)
		}
	}
}

// WaitTurn retries the write of an import's line while it exceeds a rate limit. The lines of one import share turn, a
// semaphore of size 1, and wait one after the other. Otherwise each refill of the token bucket would wake all of
// them. The error is ErrGaveUp if the wait was cut short.
func WaitTurn(ctx context.Context, turn *semaphore.Weighted, write func() error) error {
	err := write()
	if OverRate(err) == 0 {
		return err
	}
	if turn.Acquire(ctx, 1) != nil {
		return ErrGaveUp
	}
	defer turn.Release(1)
	for {
		err := write()
		wait := OverRate(err)
		if wait == 0 {
			return err
		}
		if !contract.Pause(ctx, min(wait, ratePause)) {
			return ErrGaveUp
		}
	}
}

// ratePause bounds one wait for a rate limit, so that a changed limit takes effect soon.
const ratePause = time.Second

// ErrGaveUp is the error of a line whose wait ended before it was proposed.
var ErrGaveUp = errors.New("httpapi: the import ended before this line was proposed")
