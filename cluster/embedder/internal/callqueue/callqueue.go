// Package callqueue schedules the calls to a model that searches wait for.
//
// Only as many calls run as the model can work on, because calls that share it all end late. The others wait in a fair
// queue. A call that is not expected to end before its deadline is refused without being begun, and as early as that
// is known (deadline-aware load shedding).
package callqueue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
)

const (
	// maxWaiting bounds the calls that wait. Deadlines usually keep the queue far shorter.
	maxWaiting = 4096
	// maxSlots bounds the concurrent calls to a server.
	maxSlots = 1024
	// margin is the factor by which a call may take longer than expected and still end in time.
	margin = 1.25
	// slowFactor times the latency without load is the target for a server that is always slower than TargetLatency.
	// It is below 2, so that a server which serves two calls one after the other exceeds it.
	slowFactor = 1.8
	// ceilingTime is how long such a server isn't probed again with as many calls as have been too many. Its calls
	// have little time to spare, so each probe may cost some of them.
	ceilingTime = 5 * time.Minute
	// decay is the weight of the earlier calls in the estimate, after each call.
	decay = 0.6
	// probeAfter is how long an idle queue trusts its estimate. After that it begins any call, because an estimate that
	// refuses all calls would never be corrected.
	probeAfter = 5 * time.Second
)

// ErrBusy means that a call was not begun because of other calls. Like all errors of a Queue, it is written for
// clients, and "it" is the model.
var ErrBusy = errors.New("it is too busy to answer in time")

// Options configure a Queue.
type Options struct {
	// Slots is the number of CPUs of a model in the process, or the first limit of concurrent calls to a server.
	Slots int64
	// UnitTime is how long one unit of work is expected to take until calls have been measured.
	UnitTime time.Duration
	// TargetLatency is for a server, whose capacity is unknown. The number of slots then adapts so that calls take no
	// longer than that, or than slowFactor allows, but stays at least MinSlots. With 0 it is fixed.
	TargetLatency time.Duration
	MinSlots      int64
	// Eager begins every call that finds a free slot, whatever its deadline.
	Eager bool
}

// Size describes a call. It occupies Slots, at most Options.Slots, for a time that is proportional to Work.
type Size struct {
	Slots int64
	Work  float64
}

// Queue is the queue of one model. It is safe for concurrent use.
type Queue struct {
	opts  Options
	slots *fair.Semaphore

	mu sync.Mutex // guards all below; taken before the semaphore's lock
	// limit is the number of slots, with the fraction of an additive increase.
	limit float64
	// seconds and work are exponentially decaying sums over the measured calls. Their ratio is the estimate, in which a
	// small call, being mostly overhead, counts little.
	seconds, work float64
	// unloaded is the latency without load: that of the last successful call with at most MinSlots calls running.
	unloaded time.Duration
	// ceiling bounds limit until ceilingEnd.
	ceiling    float64
	ceilingEnd time.Time
	lastEnd    time.Time
	running    map[*call]struct{}
	waiting    map[fair.Owner]load
}

type call struct {
	Size
	owner fair.Owner
	began time.Time
	// concurrency is how many calls were running when it began, itself included.
	concurrency int
}

// load is the waiting calls of one owner.
type load struct {
	calls    int
	slotWork float64 // the sum of Slots × Work
}

// New returns an empty queue.
func New(o Options) *Queue {
	return &Queue{
		opts: o, slots: fair.NewSemaphore(fair.Limits{Capacity: o.Slots, Waiters: maxWaiting}),
		limit: float64(o.Slots), seconds: o.UnitTime.Seconds(), work: 1,
		running: map[*call]struct{}{}, waiting: map[fair.Owner]load{},
	}
}

// Do calls run when it is the turn of the owner of ctx, and returns its error. run must return soon after ctx ends.
// If run is not called, the error is ErrBusy, that of ctx, or says that the time is too short even on an idle model.
func (q *Queue) Do(ctx context.Context, size Size, run func() error) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	c := &call{Size: size, owner: fair.OwnerOf(ctx)}
	need, err := q.admit(ctx, c)
	if err != nil {
		return err
	}
	if c.began.IsZero() { // admit has queued it
		if err := q.wait(ctx, c, need); err != nil {
			return err
		}
	}
	defer func() { q.end(c, err == nil, ctx.Err() != nil) }()
	return run()
}

// admit begins a call, counts it as waiting, or refuses it. need is the time that must be left when it begins.
func (q *Queue) admit(ctx context.Context, c *call) (need time.Duration, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	need = q.duration(margin * c.Work)
	probe := len(q.running) == 0 && time.Since(q.lastEnd) > probeAfter
	mayBegin := q.opts.Eager || probe || hasTime(ctx, need)
	switch {
	case mayBegin && q.slots.TryAcquire(c.owner, c.Slots):
		q.begin(c)
		return need, nil
	case len(q.running) == 0 && !hasTime(ctx, need): // the model is idle, so ErrBusy would mislead
		return 0, fmt.Errorf("it would take about %v, and the search has less time left", need.Round(time.Millisecond))
	case !hasTime(ctx, q.expectedWait(c)+need):
		return 0, ErrBusy
	}
	q.countWaiting(c, 1)
	return need, nil
}

// wait begins a call once it has its slots, or refuses it when too little time is left.
func (q *Queue) wait(ctx context.Context, c *call, need time.Duration) error {
	waitCtx := ctx
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithDeadline(ctx, deadline.Add(-need))
		defer cancel()
	}
	err := q.slots.Acquire(waitCtx, c.owner, c.Slots)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.countWaiting(c, -1)
	switch {
	case err == nil && hasTime(ctx, q.duration(margin*c.Work)):
		q.begin(c)
		return nil
	case err == nil: // the model has become slower meanwhile
		q.slots.Release(c.owner, c.Slots)
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	}
	return ErrBusy
}

// expectedWait estimates how long a new call would wait: for a running call to end, for its owner's waiting calls, and
// for at most as much work of each other owner, because owners take turns. It errs on the short side, since wait
// refuses a call in time anyway.
func (q *Queue) expectedWait(c *call) time.Duration {
	var firstEnd, wait time.Duration
	served := map[fair.Owner]bool{}
	for r := range q.running {
		left := max(q.duration(r.Work)-time.Since(r.began), 0)
		if len(served) == 0 || left < firstEnd {
			firstEnd = left
		}
		served[r.owner] = true
	}
	own := q.waiting[c.owner].slotWork
	for owner, other := range q.waiting {
		ahead := own
		if !served[owner] { // its turn comes before that of the new call
			ahead += float64(c.Slots) * c.Work
		}
		wait += q.duration(min(other.slotWork, ahead))
	}
	return firstEnd + wait/time.Duration(q.limit)
}

func (q *Queue) begin(c *call) {
	c.began = time.Now()
	q.running[c] = struct{}{}
	c.concurrency = len(q.running)
}

// end learns from a call, and frees its slots.
func (q *Queue) end(c *call, succeeded, interrupted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	took := time.Since(c.began)
	// An interrupted call gives only a lower bound, and one that has failed says nothing about the model's speed.
	raisesEstimate := interrupted && took > q.duration(c.Work)
	if succeeded || raisesEstimate {
		q.seconds = decay*q.seconds + took.Seconds()
		q.work = decay*q.work + c.Work
	}
	if q.opts.TargetLatency > 0 {
		q.adapt(c, took, succeeded)
	}
	q.lastEnd = time.Now()
	delete(q.running, c)
	q.slots.Release(c.owner, c.Slots)
}

// adapt sets the number of slots as TCP sets its congestion window. Per round of calls it doubles while they are fast,
// grows by one near the target, and halves above it. So calls wait here, where owners take turns, and not in the
// server. A round has as many calls as there are slots, so each call makes its share of the change.
func (q *Queue) adapt(c *call, took time.Duration, succeeded bool) {
	ranWithoutLoad := int64(max(c.concurrency, len(q.running))) <= max(q.opts.MinSlots, 1)
	if succeeded && ranWithoutLoad {
		q.unloaded = took
	}
	target := q.opts.TargetLatency
	slowServer := q.unloaded > target // even without load, so fewer calls would not make it meet the target
	if slowServer {
		target = time.Duration(slowFactor * float64(q.unloaded))
	}
	// A raised target may be beyond the deadline. Then calls time out before they exceed it, which must count too.
	failedLate := !succeeded && took > q.opts.TargetLatency
	switch {
	case took > target || failedLate:
		if slowServer && c.concurrency >= int(q.limit) {
			q.ceiling = float64(c.concurrency - 1)
			q.ceilingEnd = time.Now().Add(ceilingTime)
		}
		q.limit -= 0.5 // multiplicative decrease
	case !succeeded:
		return // a quick failure says nothing about the server's capacity
	case len(q.running) < int(q.limit):
		return // a limit that isn't reached hasn't been tested
	case took < target/2:
		q.limit++ // slow start
	default:
		q.limit += 1 / q.limit // additive increase
	}
	if slowServer && time.Now().Before(q.ceilingEnd) {
		q.limit = min(q.limit, q.ceiling)
	}
	q.limit = min(max(q.limit, float64(q.opts.MinSlots), 1), maxSlots)
	q.slots.SetCapacity(int64(q.limit))
}

// countWaiting adds a call to its owner's waiting ones, or with -1 removes it.
func (q *Queue) countWaiting(c *call, sign int) {
	l := q.waiting[c.owner]
	l.calls += sign
	l.slotWork += float64(sign) * float64(c.Slots) * c.Work
	q.waiting[c.owner] = l
	if l.calls == 0 {
		delete(q.waiting, c.owner)
	}
}

// duration returns how long some work is expected to take.
func (q *Queue) duration(work float64) time.Duration {
	return time.Duration(work * q.seconds / q.work * float64(time.Second))
}

func hasTime(ctx context.Context, need time.Duration) bool {
	deadline, ok := ctx.Deadline()
	return !ok || time.Until(deadline) >= need
}
