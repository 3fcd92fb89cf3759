package fair

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// requests runs calls of Acquire in a synctest bubble, and records how they end.
type requests struct {
	*Semaphore
	ctx context.Context

	mu    sync.Mutex
	ended []string
}

func inBubble(t *testing.T, l Limits, test func(t *testing.T, r *requests)) {
	synctest.Test(t, func(t *testing.T) { test(t, &requests{Semaphore: NewSemaphore(l), ctx: t.Context()}) })
}

// ask starts a request for n units for each name, in order. The first letter of a name is the owner.
func (r *requests) ask(names string, n int64) {
	for name := range strings.FieldsSeq(names) {
		go func(ctx context.Context) {
			err := r.Acquire(ctx, Owner(name[:1]), n)
			switch {
			case errors.Is(err, ErrQueueFull):
				name += ":full"
			case errors.Is(err, ErrShed):
				name += ":shed"
			case err != nil:
				return
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.ended = append(r.ended, name)
		}(r.ctx)
		synctest.Wait()
	}
}

// want checks which requests have ended since the last call.
func (r *requests) want(t *testing.T, want string) {
	t.Helper()
	synctest.Wait()
	if got := strings.Join(r.ended, " "); got != want {
		t.Fatalf("ended: %q, want %q", got, want)
	}
	r.ended = nil
}

func TestAFreeUnitGoesToTheOwnerWhoHoldsLeast(t *testing.T) {
	inBubble(t, Limits{Capacity: 4}, func(t *testing.T, r *requests) {
		r.ask("a1 a2 a3 a4 a5 a6 b1 b2 b3", 1)
		r.want(t, "a1 a2 a3 a4")
		for _, next := range []string{"b1", "b2", "a5", "a6", "b3"} {
			r.Release("a", 1)
			r.want(t, next)
		}
	})
}

func TestOwnersWhoHoldTheSameTakeTurns(t *testing.T) {
	inBubble(t, Limits{Capacity: 1}, func(t *testing.T, r *requests) {
		r.ask("a1 a2 a3 a4 b1 b2 c1", 1)
		for _, next := range []string{"a1", "b1", "c1", "a2", "b2", "a3", "a4"} {
			r.want(t, next)
			r.Release(Owner(next[:1]), 1)
		}
	})
}

func TestAFullQueueDropsFromTheOwnerWithMostWaiters(t *testing.T) {
	inBubble(t, Limits{Capacity: 1, Waiters: 4}, func(t *testing.T, r *requests) {
		r.ask("a1 a2 a3 a4 a5 a6", 1)
		r.want(t, "a1 a6:full")
		r.ask("b1 b2 b3", 1)
		r.want(t, "a5:full a4:full b3:full")
	})
}

func TestTheReserveIsForOwnersWhoHoldLittle(t *testing.T) {
	inBubble(t, Limits{Capacity: 4, Reserve: 4}, func(t *testing.T, r *requests) {
		r.ask("a1 a2 a3 a4 a5", 1)
		r.want(t, "a1 a2 a3 a4")
		r.ask("b1 b2 c1 d1 e1 f1", 1)
		r.want(t, "b1 c1 d1 e1")
		r.Release("a", 1)
		r.want(t, "f1")
	})
}

func TestSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	inBubble(t, Limits{Capacity: 3}, func(t *testing.T, r *requests) {
		r.ask("a1 a2", 1)
		r.ask("b1", 3)
		r.ask("a3", 1)
		r.want(t, "a1 a2")
		r.Release("a", 2)
		r.want(t, "b1")
	})
}

func TestALargeRequestDoesNotHoldUpOwnersWhoHoldLittle(t *testing.T) {
	inBubble(t, Limits{Capacity: 1024, Reserve: 256}, func(t *testing.T, r *requests) {
		r.ask("a1 b1", 1024)
		r.ask("c1 c2 c3", 2)
		r.want(t, "a1 c1 c2")
	})
}

func TestAWaiterWhoLeavesLetsTheNextOneIn(t *testing.T) {
	inBubble(t, Limits{Capacity: 3}, func(t *testing.T, r *requests) {
		r.ask("a1 a2", 1)
		ctx, cancel := context.WithCancel(r.ctx)
		r.ctx = ctx
		r.ask("b1", 3)
		r.ctx = t.Context()
		r.ask("a3", 1)
		r.want(t, "a1 a2")
		cancel()
		r.want(t, "a3")
	})
}

func TestShedEndsTheLongestWait(t *testing.T) {
	inBubble(t, Limits{Capacity: 1}, func(t *testing.T, r *requests) {
		r.ask("a1 a2 b1", 1)
		r.Shed(time.Second)
		r.want(t, "a1")
		time.Sleep(2 * time.Second) // the bubble's clock
		r.Shed(time.Second)
		r.want(t, "a2:shed")
		r.SetCapacity(2)
		r.want(t, "b1")
	})
}

func TestRandomRequestsStayWithinTheBoundAndLeaveNothing(t *testing.T) {
	inBubble(t, Limits{Capacity: 10, Reserve: 5, Waiters: 8}, func(t *testing.T, r *requests) {
		var all sync.WaitGroup
		for seed := range uint64(30) {
			all.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 200 {
					o, n := Owner(rune('a'+random.IntN(5))), 1+random.Int64N(10)
					ctx, cancel := context.WithTimeout(r.ctx, time.Duration(random.IntN(20)))
					if r.Acquire(ctx, o, n) == nil {
						if held, waiting := r.Load(); held > 15 || waiting > 8 {
							t.Errorf("%d units are held, and %d requests wait", held, waiting)
						}
						time.Sleep(time.Duration(random.IntN(5)))
						r.Release(o, n)
					}
					cancel()
				}
			})
		}
		all.Wait()
		if r.used != 0 || len(r.held)+len(r.queues)+len(r.next)+r.waiters.Len() != 0 {
			t.Errorf("left: %d units of %v, and the queues %v", r.used, r.held, r.queues)
		}
	})
}

func TestAnUncontendedSemaphoreAllocatesNothing(t *testing.T) {
	s, ctx := NewSemaphore(Limits{Capacity: 1}), t.Context()
	if n := testing.AllocsPerRun(100, func() { _ = s.Acquire(ctx, "a", 1); s.Release("a", 1) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestAQueueServesOwnersInTurnAndDropsFromTheLongest(t *testing.T) {
	var q Queue[string]
	for name := range strings.FieldsSeq("a1 a2 a3 a4 b1 b2 c1") {
		q.Push(Owner(name[:1]), name)
	}
	if item, ok := q.DropFor("a"); ok {
		t.Errorf("dropped %s for the owner who has most", item)
	}
	if item, _ := q.DropFor("b"); item != "a4" {
		t.Errorf("dropped %q, want a4", item)
	}
	if item, ok := q.DropFor("b"); ok {
		t.Errorf("dropped %s for an owner who would then have more", item)
	}
	var order []string
	for q.Len() > 0 {
		item, _ := q.Pop()
		order = append(order, item)
	}
	if got := strings.Join(order, " "); got != "a1 b1 c1 a2 b2 a3" {
		t.Errorf("order: %s", got)
	}
}

func TestAnOwnerWhoIsPassedOverComesFirstInTheNextBatch(t *testing.T) {
	var q Queue[string]
	for name := range strings.FieldsSeq("a1 A2 a3 b1 b2 b3 b4 c1") {
		q.Push(Owner(strings.ToLower(name[:1])), name)
	}
	for _, want := range []string{"a1 b1 c1 b2", "A2 b3 a3 b4"} {
		var batch []string
		q.Fill(func(item string) (accepted, full bool) {
			if accepted = item != "A2" || len(batch) == 0; accepted {
				batch = append(batch, item)
			}
			return accepted, len(batch) == 4
		})
		if got := strings.Join(batch, " "); got != want {
			t.Errorf("batch: %s, want %s", got, want)
		}
	}
}

func TestPushFrontUndoesPop(t *testing.T) {
	const items = "a1 b1 c1 a2 b2 a3"
	for popped := range 7 {
		var q Queue[string]
		for item := range strings.FieldsSeq(items) {
			q.Push(Owner(item[:1]), item)
		}
		var taken []string
		for range popped {
			item, _ := q.Pop()
			taken = append(taken, item)
		}
		for _, item := range slices.Backward(taken) {
			q.PushFront(Owner(item[:1]), item)
		}
		q.Push("d", "d1")
		var got []string
		for item, ok := q.Pop(); ok; item, ok = q.Pop() {
			got = append(got, item)
		}
		if got, want := strings.Join(got, " "), "a1 b1 c1 d1 a2 b2 a3"; got != want {
			t.Errorf("after %d items were put back: %s, want %s", popped, got, want)
		}
	}
}
