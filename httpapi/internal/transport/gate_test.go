package transport

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// testGate returns a gate of class write.
func testGate(tb testing.TB, permits, room int, wait time.Duration) *Gate {
	tb.Helper()
	return NewGate("write", permits, room, wait, NewMetrics(nil))
}

// enterMany lets n requests queue in order, and returns a channel with the result of each.
func enterMany(tb testing.TB, g *Gate, n int) []chan error {
	tb.Helper()
	_, before := g.Load()
	var out []chan error
	for i := range n {
		result := make(chan error, 1)
		go func() {
			leave, err := g.Enter(context.Background())
			if err == nil {
				leave()
			}
			result <- err
		}()
		waitFor(tb, "one more waiting", func() bool { _, waiting := g.Load(); return waiting == before+i+1 })
		out = append(out, result)
	}
	return out
}

func mustEnter(tb testing.TB, g *Gate) (leave func()) {
	tb.Helper()
	leave, err := g.Enter(context.Background())
	if err != nil {
		tb.Fatal(err)
	}
	return leave
}

func TestFullQueueRefusesAtOnce(t *testing.T) {
	g := testGate(t, 1, 2, time.Minute)
	leave := mustEnter(t, g)
	waiters := enterMany(t, g, 2)
	var overload *contract.OverloadError
	if _, err := g.Enter(context.Background()); !errors.As(err, &overload) || overload.Reason != contract.Concurrency {
		t.Errorf("got %v", err)
	}
	leave()
	for i, w := range waiters {
		if err := <-w; err != nil {
			t.Errorf("waiter %d: %v", i, err)
		}
	}
	if served, waiting := g.Load(); served != 0 || waiting != 0 {
		t.Errorf("%d served, %d waiting", served, waiting)
	}
}

// When a request ends, one waiting request starts, and one that has waited too long is refused.
func TestRefusalsFollowTheServiceRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := testGate(t, 1, 10, time.Minute)
		leave := mustEnter(t, g)
		waiters := enterMany(t, g, 3)
		time.Sleep(2 * g.wait) // too long, by the bubble's clock
		if _, waiting := g.Load(); waiting != 3 {
			t.Fatalf("%d requests wait, want 3", waiting)
		}
		leave() // the first starts and the second is refused; when the first ends, the third starts
		var got []error
		for _, w := range waiters {
			got = append(got, <-w)
		}
		var overload *contract.OverloadError
		if got[0] != nil || !errors.As(got[1], &overload) || got[2] != nil {
			t.Errorf("got %v", got)
		}
	})
}

// Waiting requests are refused even if no other request ends.
func TestRefusalsWithoutService(t *testing.T) {
	g := testGate(t, 1, 10, 5*time.Millisecond)
	leave := mustEnter(t, g)
	defer leave()
	start := time.Now()
	_, err := g.Enter(context.Background())
	var overload *contract.OverloadError
	if !errors.As(err, &overload) || time.Since(start) < holdFactor*g.wait {
		t.Errorf("%v after %v", err, time.Since(start))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	if _, err := g.Enter(ctx); !errors.Is(err, contract.ErrExpired) {
		t.Errorf("with a short deadline: %v", err)
	}
}

func TestRetryAfterDependsOnTheQueue(t *testing.T) {
	g := testGate(t, 4, 1, time.Millisecond)
	for range 4 {
		mustEnter(t, g)
	}
	g.avgHeld = 8 * time.Second // four requests of 8 s each: one ends every 2 s
	_, err := g.Enter(context.Background())
	var overload *contract.OverloadError
	if !errors.As(err, &overload) || overload.RetryAfter != 8*time.Second {
		t.Errorf("%v", err)
	}
}

func TestGateLimitAdapts(t *testing.T) {
	g := testGate(t, 1000, 10, time.Minute)
	g.target = 100 * time.Millisecond
	for _, c := range []struct {
		served int
		mean   time.Duration
		want   int
	}{
		{1000, 50 * time.Millisecond, 1000},
		{1000, 200 * time.Millisecond, 500},
		{500, 125 * time.Millisecond, 400},
		{400, 10 * time.Second, minPermits},
		{900, 90 * time.Millisecond, 1000},
		{5, 40 * time.Millisecond, 1000},
	} {
		g.avgInFlight, g.avgHeld = float64(c.served), c.mean
		g.adaptLocked()
		if g.limit != c.want {
			t.Errorf("%d requests of %v each: limit %d, want %d", c.served, c.mean, g.limit, c.want)
		}
	}
}

// If 500 requests per second are served, the queue is never empty and the target is one second, the limit
// must settle at 500 concurrent requests.
func TestGateLimitSettles(t *testing.T) {
	g := testGate(t, 1024, 10, time.Minute)
	g.target = time.Second
	type served struct {
		at    time.Duration
		crowd int
	}
	var inside []served
	for now := time.Duration(0); now < 20*time.Second; now += 2 * time.Millisecond {
		for len(inside) < g.limit {
			inside = append(inside, served{now, len(inside) + 1})
		}
		g.learnLocked(now-inside[0].at, inside[0].crowd)
		inside = inside[1:]
		if now > 10*time.Second && (g.limit < 480 || g.limit > 520) {
			t.Fatalf("limit %d after %v, want about 500", g.limit, now)
		}
	}
}

// waitFor polls until the condition holds.
func waitFor(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for !condition() {
		if time.Now().After(deadline) {
			tb.Fatalf("waited too long for: %s", what)
		}
		time.Sleep(time.Millisecond)
	}
}
