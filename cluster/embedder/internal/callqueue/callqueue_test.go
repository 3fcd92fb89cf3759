package callqueue

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
)

// outcome is that of a call. The times count from its arrival, and began is -1 if it was not begun.
type outcome struct {
	began, ended time.Duration
	err          error
}

// start makes a call of one slot and one unit of work. Its outcome is complete when the call has ended.
func start(t *testing.T, q *Queue, owner fair.Owner, takes, timeout time.Duration) *outcome {
	o, arrived := &outcome{began: -1}, time.Now()
	go func() {
		ctx, cancel := context.WithTimeout(fair.WithOwner(t.Context(), owner), timeout)
		defer cancel()
		o.err = q.Do(ctx, Size{Slots: 1, Work: 1}, func() error {
			o.began = time.Since(arrived)
			select {
			case <-time.After(takes):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		o.ended = time.Since(arrived)
	}()
	synctest.Wait()
	return o
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestWhatCannotEndInTimeIsRefusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		q := New(Options{Slots: 1, UnitTime: s})
		var calls []*outcome
		for _, owner := range []fair.Owner{"a", "a", "a", "a", "a", "b"} {
			calls = append(calls, start(t, q, owner, s, 4*s))
		}
		pass(time.Minute)
		for i, want := range []outcome{
			{0, s, nil},
			{2 * s, 3 * s, nil},
			{-1, 2750 * time.Millisecond, ErrBusy}, // b has taken its place
			{-1, 0, ErrBusy},
			{-1, 0, ErrBusy},
			{s, 2 * s, nil},
		} {
			if *calls[i] != want {
				t.Errorf("call %d: got %v, want %v", i, *calls[i], want)
			}
		}
		if held, waiting := q.slots.Load(); held != 0 || waiting+len(q.waiting)+len(q.running) != 0 {
			t.Errorf("the idle queue has %d slots in use, %v waiting and %v running", held, q.waiting, q.running)
		}
	})
}

func TestAWaitingCallIsRefusedIfTheModelTurnsOutSlower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(Options{Slots: 1, UnitTime: time.Millisecond})
		start(t, q, "a", 5*time.Second, 8*time.Second)
		second := start(t, q, "a", 5*time.Second, 8*time.Second)
		pass(time.Minute)
		if second.began >= 0 || !errors.Is(second.err, ErrBusy) {
			t.Errorf("got %v", *second)
		}
	})
}

func TestAnEstimateThatRefusesEveryCallIsCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(Options{Slots: 1, UnitTime: time.Second})
		start(t, q, "a", time.Hour, 8*time.Second)
		pass(8 * time.Second)
		if o := start(t, q, "a", time.Second, 5*time.Second); o.err == nil || !strings.Contains(o.err.Error(), "about 6.7") {
			t.Errorf("right after a call that timed out: %v", *o)
		}
		pass(probeAfter + time.Second)
		for i := range 2 {
			o := start(t, q, "a", time.Second, 5*time.Second)
			if pass(time.Second); o.began != 0 || o.err != nil {
				t.Errorf("call %d after the model has recovered: %v", i, *o)
			}
		}
	})
}

func TestAServerThatIsAlwaysSlowGetsAsManyCallsAsItTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(Options{Slots: 2, UnitTime: time.Second, TargetLatency: time.Second, MinSlots: 1})
		var last *outcome
		for range 20 {
			for range 8 {
				last = start(t, q, fair.OwnerOf(t.Context()), 3*time.Second, time.Minute)
			}
			pass(time.Minute)
		}
		if last.err != nil || last.began != 0 {
			t.Errorf("the last of eight concurrent calls: %+v", last)
		}
	})
}

// The target for a slow server may be beyond the deadline of its calls.
func TestCallsThatTimeOutOnASlowServerLowerTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(Options{Slots: 8, TargetLatency: time.Second, MinSlots: 1, Eager: true})
		start(t, q, "a", 1500*time.Millisecond, 2*time.Second)
		pass(time.Minute)
		for range 8 {
			start(t, q, "a", time.Minute, 2*time.Second)
		}
		pass(time.Minute)
		if q.limit > 4 { // the ceiling may take it lower, depending on the order in which the calls end
			t.Errorf("the limit is %v, want at most 4", q.limit)
		}
	})
}
