package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// single is a write of one document.
func single(collection, token string) contract.Write {
	return contract.Write{Collection: collection, Token: token, Operations: 1}
}

func TestRateLimits(t *testing.T) {
	now := time.Unix(1_000, 0)
	r := NewRateLimits(func() time.Time { return now })
	rules := []*command.RateLimit{
		{Scope: "collection", Name: "c", WritesPerSecond: 2, Burst: 2},
		{Scope: "token", Name: "*", WritesPerSecond: 1, Burst: 1},
	}
	check := func(collection, token string, ok bool) {
		t.Helper()
		// A new slice each time: it must not reset the allowances.
		err := r.admit(append([]*command.RateLimit{}, rules...), single(collection, token), true)
		if (err == nil) != ok {
			t.Errorf("%s %s: %v", collection, token, err)
		}
	}
	check("c", "", true)
	check("c", "", true)
	check("c", "", false)
	check("other", "", true)
	check("other", "t1", true)
	check("other", "t1", false)
	check("other", "t2", true) // each token has its own limit
	now = now.Add(time.Second)
	check("c", "t1", true)
	check("c", "t1", false) // refused because of the token; this does not use the collection's allowance
	check("c", "", true)
	check("c", "", false)
	rules = rules[1:]
	check("c", "", true)
}

// Waiting lines of an aborted import leave the allowance to others.
func TestCanceledWaitersUseNoAllowance(t *testing.T) {
	now := time.Unix(1_000, 0)
	r := NewRateLimits(func() time.Time { return now })
	rules := []*command.RateLimit{
		{Scope: "collection", Name: "c", WritesPerSecond: 1, Burst: 1},
		{Scope: "token", Name: "*", WritesPerSecond: 1000, Burst: 1},
	}
	if err := r.admit(rules, single("c", "t"), true); err != nil {
		t.Fatal(err)
	}
	ctx, abort := context.WithCancel(t.Context())
	var lines, looked sync.WaitGroup
	looked.Add(1)
	first := sync.OnceFunc(looked.Done)
	turn := semaphore.NewWeighted(1)
	for range 64 {
		lines.Go(func() {
			err := WaitTurn(ctx, turn, func() error {
				first()
				return r.admit(rules, line("c", "t"), true)
			})
			if !errors.Is(err, ErrGaveUp) {
				t.Errorf("the wait ends with %v", err)
			}
		})
	}
	looked.Wait()
	abort()
	lines.Wait()
	now = now.Add(time.Second)
	if err := r.admit(rules, single("c", "t"), true); err != nil {
		t.Errorf("a second later: %v", err)
	}
	if err := r.admit(rules, single("c", "t"), true); err == nil {
		t.Error("two writes in a second are accepted")
	}
}

// Each shard's leader has allowances of its own, and learns ten times a second what the others have used.
func TestShardsShareRateLimits(t *testing.T) {
	rules := []*command.RateLimit{{Scope: "token", Name: "*", WritesPerSecond: 50, Burst: 50}}
	for what, shares := range map[string][2]int{"both": {1, 1}, "one": {1, 0}, "one more than the other": {1, 5}} {
		now := time.Unix(1_000, 0)
		leaders := [2]*RateLimits{}
		for i := range leaders {
			leaders[i] = NewRateLimits(func() time.Time { return now })
			leaders[i].used = map[limitKey]int{}
		}
		written := 0
		const seconds = 60
		for range seconds * 10 {
			now = now.Add(time.Second / 10)
			for i, r := range leaders {
				for range 20 * shares[i] { // far more than the limit
					// The copy of the rules on other shards' nodes is often replaced.
					copied := []*command.RateLimit{proto.CloneOf(rules[0])}
					if r.Take(copied, single("c", "t"), true) == 0 {
						written++
					}
				}
			}
			for i, r := range leaders {
				leaders[1-i].addUse(rules, r.takeUse())
			}
		}
		if least, most := 50*(seconds-1), 50*(seconds+2); written < least || written > most {
			t.Errorf("%s: %d writes in %d seconds at 50 a second", what, written, seconds)
		}
	}
}

func TestNumberOfRateLimitersIsBounded(t *testing.T) {
	now := time.Unix(1_000, 0)
	r := NewRateLimits(func() time.Time { return now })
	rules := []*command.RateLimit{{Scope: "token", Name: "*", WritesPerSecond: 1, Burst: 1}}
	for i := range maxLimiters + 500 {
		r.Take(rules, single("c", fmt.Sprint("t", i)), true)
	}
	if len(r.limiters) > maxLimiters {
		t.Errorf("%d limiters", len(r.limiters))
	}
}

// line is a line of an import.
func line(collection, token string) contract.Write {
	return contract.Write{Collection: collection, Token: token, Operations: 1, Line: true}
}

// lines simulates an import with n concurrent lines until the test ends, and counts the lines that pass.
func lines(t *testing.T, r *RateLimits, rules []*command.RateLimit, collection, token string, n int) *atomic.Int64 {
	var passed atomic.Int64
	turn := semaphore.NewWeighted(1)
	for range n {
		go func() {
			write := func() error { return r.admit(rules, line(collection, token), true) }
			for WaitTurn(t.Context(), turn, write) == nil {
				passed.Add(1)
			}
		}()
	}
	return &passed
}

// An import leaves half of the burst for single writes, however many lines are waiting.
func TestSingleWritesDuringAnImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRateLimits(time.Now)
		rules := []*command.RateLimit{{Scope: "collection", Name: "c", WritesPerSecond: 50, Burst: 50}}
		passed := lines(t, r, rules, "c", "", 64)
		for i := range 100 {
			time.Sleep(100 * time.Millisecond)
			if err := r.admit(rules, single("c", ""), true); err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
		}
		if n := passed.Load(); n < 390 || n > 450 { // 500 in ten seconds, without the 100 writes, and half of a burst
			t.Errorf("%d lines passed", n)
		}
	})
}

func TestImportUsesTheWholeRate(t *testing.T) {
	for _, limit := range []struct {
		rate  float64
		burst uint32
	}{{50, 50}, {5000, 5000}, {2, 1}, {10, 2}} {
		synctest.Test(t, func(t *testing.T) {
			r := NewRateLimits(time.Now)
			rules := []*command.RateLimit{{Scope: "token", Name: "*", WritesPerSecond: limit.rate, Burst: limit.burst}}
			passed := lines(t, r, rules, "c", "t", 64)
			time.Sleep(10*time.Second + time.Millisecond)
			least, most := int64(10*limit.rate), int64(10*limit.rate)+int64(limit.burst)+5
			if n := passed.Load(); n < least || n > most {
				t.Errorf("%g:%d: %d lines passed, want %d to %d", limit.rate, limit.burst, n, least, most)
			}
		})
	}
}

// Waiting lines notice new rules.
func TestImportNoticesNewLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRateLimits(time.Now)
		var mu sync.Mutex
		rules := []*command.RateLimit{{Scope: "collection", Name: "c", WritesPerSecond: 0.001, Burst: 1}}
		now := func() []*command.RateLimit {
			mu.Lock()
			defer mu.Unlock()
			return rules
		}
		var passed atomic.Int64
		turn := semaphore.NewWeighted(1)
		for range 8 {
			go func() {
				if WaitTurn(t.Context(), turn, func() error { return r.admit(now(), line("c", ""), true) }) == nil {
					passed.Add(1)
				}
			}()
		}
		synctest.Wait()
		if passed.Load() != 1 {
			t.Fatalf("%d lines passed", passed.Load())
		}
		mu.Lock()
		rules = nil
		mu.Unlock()
		time.Sleep(2 * ratePause)
		if passed.Load() != 8 {
			t.Errorf("%d lines passed", passed.Load())
		}
	})
}

func TestLowestRatePrefersANamedRuleToTheDefault(t *testing.T) {
	rules := []*command.RateLimit{
		{Scope: ScopeCollection, Name: EachOne, WritesPerSecond: 1},
		{Scope: ScopeCollection, Name: "fast", WritesPerSecond: 5000},
		{Scope: ScopeToken, Name: EachOne, WritesPerSecond: 20},
	}
	for want, w := range map[float64]contract.Write{
		1:    {Collection: "other", Token: "t"},
		20:   {Collection: "fast", Token: "t"},
		5000: {Collection: "fast"},
	} {
		if got := LowestRate(rules, w); got != want {
			t.Errorf("%+v: got %v, want %v", w, got, want)
		}
	}
}
