package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// maxHops is how many leader hints to follow without a delay. During an election,
	// two nodes may each name the other.
	maxHops = 2
	// electionBackoff bounds the delay between attempts while there is no leader or
	// no node is ready. It is short because such refusals are cheap for the nodes,
	// and writes should resume soon after the election.
	electionBackoff = 500 * time.Millisecond
)

// retryState is the state of one call across its attempts.
type retryState struct {
	c *core
	r *request
	// attempts counts the requests sent. spent counts the failures that were not free
	// to retry; the call fails when it reaches maxSpent.
	attempts, spent, maxSpent int
	// tried and hops are the nodes tried and the leader hints followed since the last
	// delay.
	tried map[*endpoint]bool
	hops  int
	// begun is the start of the call.
	begun time.Time
	// leaves counts the attempts that watch has abandoned to switch nodes. watch abandons no attempt before the time
	// begun + stayUntil.
	leaves    int
	stayUntil atomic.Int64
	// delays counts the delays so far, for the exponential backoff.
	delays int
	// untrusted are the nodes with which TLS can't succeed.
	untrusted map[*endpoint]bool
	// lost is set after the first lost connection or unknown outcome. Retrying that
	// one is free: if a leader fails, all its calls fail at the same time.
	lost bool
	// maybe is set once an attempt may have been applied.
	maybe bool
	// gaveUp is the Error.GaveUp of the call.
	gaveUp string
	// answered is the last failure with a response from a node.
	answered *failure
}

func newRetryState(c *core, r *request) *retryState {
	c.budget.call()
	return &retryState{c: c, r: r, begun: time.Now(), maxSpent: c.opts.MaxAttempts, tried: map[*endpoint]bool{}}
}

// backoff returns a random delay between zero and a bound that starts at BaseBackoff and doubles up
// to limit.
func (t *retryState) backoff(limit time.Duration) time.Duration {
	base := t.c.opts.BaseBackoff
	bound := min(base<<min(t.delays, 10), max(limit, base))
	t.delays++
	return rand.N(bound + 1)
}

func (t *retryState) pick() (*endpoint, error) {
	if t.r.pin != "" {
		return t.c.pool.pinned(t.r.pin)
	}
	ep, due := t.c.pool.pick(t.r.kind == kindWrite, t.tried)
	t.c.startProbes(due, t.r)
	return ep, nil
}

// succeeded updates the pool from the header of a successful response.
func (t *retryState) succeeded(ep *endpoint, h http.Header) {
	p, node := t.c.pool, h.Get(wire.HeaderNode)
	follower := h.Get(wire.HeaderForwardedBy)
	p.identify(ep, cmp.Or(follower, node))
	switch {
	case t.r.kind != kindWrite:
	case follower == "":
		p.leads(ep)
	case !p.leaderIs(node):
		p.hint(h.Get(wire.HeaderLeader))
	}
}

// verdict says how to proceed after a failed attempt.
type verdict struct {
	again     bool // the request may be retried
	free      bool // the retry takes nothing from the budget
	elsewhere bool // another node may succeed, so try it without delay
	election  bool // no leader or not ready: temporary, so use the short delay
	maybe     bool // the request may have been applied
	down      bool // avoid the node until it passes a probe
}

// judge decides whether and how a failed attempt is retried.
func (t *retryState) judge(f *failure) verdict {
	r, e := t.r, f.err
	if e.Status == 0 {
		return t.judgeLost(f)
	}
	maybe := t.mayBeApplied(f)
	again := !maybe || r.repeatable()
	code := e.Problem.Code
	switch wire.RetryOf(code, e.Status) {
	case wire.RetryNode:
		refused := code != "" // by the node; a proxy may have kept the request for long
		return verdict{
			again: again, maybe: maybe, elsewhere: true,
			free: refused, election: refused, down: r.kind == kindRead || code == wire.CodeDiverged,
		}
	case wire.RetryPause:
		free := code == wire.CodeOutcomeUnknown && t.firstLoss()
		return verdict{again: again, maybe: maybe, free: free, elsewhere: r.kind != kindWrite}
	}
	return verdict{maybe: maybe}
}

// mayBeApplied reports whether a failed attempt may have been applied. A write that was sent may have been, unless the
// node's response or explainRefusal says that it was not.
func (t *retryState) mayBeApplied(f *failure) bool {
	p := &f.err.Problem
	switch {
	case !t.r.mutates() || !f.sent:
		return false
	case t.r.kind == kindNode && p.Code != "":
		return f.err.Status >= http.StatusInternalServerError // these routes report no outcome
	}
	return p.Outcome != OutcomeNotApplied
}

// judgeLost is judge for an attempt without a response.
func (t *retryState) judgeLost(f *failure) verdict {
	maybe := t.mayBeApplied(f)
	if errors.Is(f.err.Cause, ErrAnswerTooLarge) {
		return verdict{maybe: maybe} // the next response would be as large
	}
	v := verdict{again: !maybe || t.r.repeatable(), maybe: maybe, elsewhere: true, down: true}
	// A free retry isn't charged to the retry budget. A timeout may mean overload, so its retry is charged. The retry
	// is free after a refused connection, because the pool avoids that node from now on. It is also free if the client
	// itself chose to abandon the attempt.
	v.free = !f.timeout && (!f.sent || errors.Is(f.err.Cause, errAbandoned) || t.firstLoss())
	v.election = v.free
	return v
}

func (t *retryState) firstLoss() bool {
	first := !t.lost
	t.lost = true
	return first
}

// again records a failed attempt. It returns true, after any delay, if the request
// should be sent again.
func (t *retryState) again(ctx context.Context, ep *endpoint, f *failure) bool {
	v := t.judge(f)
	t.maybe = t.maybe || v.maybe || f.partial
	f.err.Attempts = t.attempts
	if f.err.Status != 0 {
		t.answered = f
	}
	t.learn(ctx, ep, f, v)
	if t.noneTrusted(ep, f) {
		return false
	}
	if !v.again || t.r.once || t.c.isClosed() {
		if v.maybe && !t.r.repeatable() && !t.r.once {
			t.gaveUp = GaveUpNoKey
		}
		return false
	}
	if ctx.Err() != nil {
		t.gaveUp = GaveUpDeadline
		return false
	}
	if !v.free && !t.spend(ctx, f) {
		return false
	}
	wait := t.delay(ep, f, v)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait {
		t.gaveUp = GaveUpDeadline // fail now rather than wait for nothing
		return false
	}
	if t.c.opts.OnRetry != nil {
		e := *f.err
		t.c.opts.OnRetry(
			RetryEvent{
				Method:   t.r.method,
				Path:     t.r.path,
				Endpoint: ep.url,
				Attempt:  t.attempts,
				Err:      &e,
				Wait:     wait,
				Free:     v.free,
			},
		)
	}
	if !sleep(ctx, wait) {
		t.gaveUp = GaveUpDeadline
		return false
	}
	return true
}

// noneTrusted reports whether the TLS handshake has now failed with every node, for a
// reason that waiting doesn't cure: its certificate, or that it doesn't speak TLS.
func (t *retryState) noneTrusted(ep *endpoint, f *failure) bool {
	_, certificate := errors.AsType[*tls.CertificateVerificationError](f.err.Cause)
	_, notTLS := errors.AsType[tls.RecordHeaderError](f.err.Cause)
	if !certificate && !notTLS && !errors.Is(f.err.Cause, http.ErrSchemeMismatch) {
		return false
	}
	if t.untrusted == nil {
		t.untrusted = map[*endpoint]bool{}
	}
	t.untrusted[ep] = true
	return t.r.pin != "" || len(t.untrusted) >= len(t.c.pool.urls())
}

// learn updates the pool from a failed attempt.
func (t *retryState) learn(ctx context.Context, ep *endpoint, f *failure, v verdict) {
	p := t.c.pool
	t.tried[ep] = true
	p.identify(ep, cmp.Or(f.header.Get(wire.HeaderForwardedBy), f.header.Get(wire.HeaderNode)))
	// If the caller's context ended, the node is not to blame.
	if v.down && ctx.Err() == nil {
		var wasted time.Duration
		if f.timeout && f.sent || f.err.Problem.Code == wire.CodeBehind {
			wasted = f.took
		}
		p.failed(ep, wasted)
		if f.timeout && f.sent || errors.Is(f.err.Cause, errAbandoned) {
			// A NAT may have dropped this connection silently. It has then dropped the idle connections too, and each
			// of them would cost another retry.
			t.c.http.CloseIdleConnections()
		}
	}
	if v.election {
		p.notLeader(ep)
	}
}

// spend takes a token from the budget, waiting for one if necessary. It returns false
// if the call has to give up.
func (t *retryState) spend(ctx context.Context, f *failure) bool {
	t.spent++
	if t.spent >= t.maxSpent {
		t.gaveUp = GaveUpAttempts
		return false
	}
	for !t.c.budget.take() {
		if t.c.opts.Budget.FailFast {
			t.gaveUp = GaveUpBudget
			return false
		}
		wait := t.backoff(t.c.opts.MaxBackoff) + time.Millisecond
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait || !sleep(ctx, wait) {
			t.gaveUp = GaveUpBudget
			return false
		}
	}
	return true
}

// delay returns how long to wait before the next attempt.
func (t *retryState) delay(ep *endpoint, f *failure, v verdict) time.Duration {
	if t.r.pin == "" {
		if t.hops < maxHops {
			if to := t.c.pool.hint(f.err.Problem.Leader); to != nil && to != ep {
				t.hops++
				delete(t.tried, to)
				return 0
			}
		}
		// A node that doesn't respond to probes may only be busy. Try it as a last resort, once the other nodes have
		// been refusing the call for as long as one attempt may take.
		evenSilent := time.Since(t.begun) >= t.c.opts.AttemptTimeout
		if v.elsewhere && t.c.pool.untried(t.r.kind == kindWrite, t.tried, evenSilent) {
			return 0
		}
	}
	clear(t.tried)
	t.hops = 0
	limit := t.c.opts.MaxBackoff
	if v.election {
		limit = min(limit, electionBackoff)
	}
	d := t.backoff(limit)
	if after := f.err.RetryAfter; after > 0 {
		// Wait at least as long as the node asked, plus jitter, so that clients that
		// were refused together don't return together.
		d = after + rand.N(max(after/4, t.c.opts.BaseBackoff)+1)
	}
	return d
}

// final returns the error of the call after its last failure.
func (t *retryState) final(ctx context.Context, f *failure) *Error {
	if t.gaveUp == GaveUpDeadline && f.err.Status == 0 && t.answered != nil && ctx.Err() != nil {
		// The last attempt just ran out of time; an earlier response says more.
		t.answered.err.Attempts = t.attempts
		f = t.answered
	}
	e := f.err
	e.GaveUp = t.gaveUp
	if e.Cause == nil && t.gaveUp == GaveUpDeadline {
		e.Cause = ctx.Err()
	}
	if !t.r.mutates() {
		return e
	}
	// If an earlier attempt may have been applied, the outcome of the call is unknown,
	// unless the state machine itself refused the last one. It checks the idempotency
	// key first and stores the refusal under it, so the earlier attempt was not applied
	// and will get the same refusal if it arrives late.
	//
	// Refusals that are not stored under the key prove nothing: write_conflict, and
	// validation errors from before the state machine (unknown route, invalid field).
	//
	// Nor does the refusal of a divisible write. The earlier attempt may have applied its
	// first commands, which are not stored under the key.
	refused := false
	switch e.Status {
	case http.StatusNotFound, http.StatusConflict, http.StatusPreconditionFailed, http.StatusUnprocessableEntity:
		refused = e.Problem.Code != "" && !f.partial && e.Problem.Field == "" &&
			e.Problem.Code != wire.CodeWriteConflict && e.Problem.Code != wire.CodeRouteNotFound
	case http.StatusForbidden:
		refused = e.Problem.Code == wire.CodeQuotaExceeded && !f.partial
	}
	switch {
	case t.maybe && (!refused || t.r.divisible):
		e.Problem.Outcome = OutcomeUnknownToNode
	case e.Problem.Outcome == "":
		e.Problem.Outcome = OutcomeNotApplied
	}
	return e
}

// budget is the token bucket described by RetryBudget.
type budget struct {
	o RetryBudget

	mu     sync.Mutex
	tokens float64
	last   time.Time
}

func newBudget(o RetryBudget) *budget {
	return &budget{o: o, tokens: o.Burst, last: time.Now()}
}

// call adds the tokens that each new call earns.
func (b *budget) call() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tokens = min(b.tokens+b.o.Ratio, b.o.Burst)
}

// take takes a token and returns false if there is none.
func (b *budget) take() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.tokens = min(b.tokens+b.o.PerSecond*now.Sub(b.last).Seconds(), b.o.Burst)
	b.last = now
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}
