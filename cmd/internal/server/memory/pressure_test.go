package memory

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage"
)

// process stands for a node with a limit of 1,000 MiB, whose caches are always full. Its sizes are in MiB.
type process struct {
	other, required, garbage, memtables, caches, indexes int64

	// backlogUntil is when the text index has flushed its backlog of 500 MiB.
	backlogUntil time.Time

	limits storage.MemoryLimits
	disk   chan struct{} // if not nil, a flush waits for it
	log    strings.Builder
}

func (p *process) SetMemoryLimits(l storage.MemoryLimits) error {
	p.limits = l
	return nil
}

func (p *process) MemoryUse() storage.MemoryUse {
	cached := p.limits.CacheShare*float64(p.caches) + p.limits.IndexShare*float64(p.indexes)
	return storage.MemoryUse{Caches: int64(cached * mebibyte), Required: p.required * mebibyte}
}

func (p *process) IndexBacklog() int64 {
	if time.Now().Before(p.backlogUntil) {
		return 500 * mebibyte
	}
	return 0
}

func (p *process) Unflushed() uint64 { return uint64(p.memtables * mebibyte) }

func (p *process) Flush() error {
	if p.disk != nil {
		<-p.disk
	}
	p.memtables = 0
	return nil
}

func (p *process) used() int64 {
	return (p.other+p.required+p.garbage+p.memtables)*mebibyte + p.MemoryUse().Caches
}

func (p *process) shares() [2]float64 { return [2]float64{p.limits.CacheShare, p.limits.IndexShare} }

// governorOf returns a governor that acts only when it is called.
func governorOf(t *testing.T, p *process) *Governor {
	g := &Governor{
		limit:   1000 * mebibyte,
		store:   p,
		log:     slog.New(slog.NewTextHandler(&p.log, nil)),
		used:    p.used,
		release: func() { p.garbage = 0 },
		flushes: make(chan chan struct{}, 1),
	}
	g.SetBudget(Budget{Reserved: 200 * mebibyte})
	g.loops.Go(func() { g.keepFlushing(t.Context()) })
	t.Cleanup(g.loops.Wait)
	return g
}

// reviewLater reviews as if reviewInterval had passed.
func (g *Governor) reviewLater() {
	g.shrunk = g.shrunk.Add(-reviewInterval)
	g.review()
}

func TestMemoryIsGivenUpInTheOrderOfLeastHarm(t *testing.T) {
	for name, row := range map[string]struct {
		other, garbage, request int64
		shares                  [2]float64
		flushed, refused        bool
	}{
		"nothing below the high watermark": {other: 190, shares: [2]float64{1, 1}},
		"garbage":                          {other: 50, garbage: 240, shares: [2]float64{1, 1}},
		"some caches":                      {other: 260, shares: [2]float64{0.5, 1}},
		"the same for a request":           {other: 60, request: 200, shares: [2]float64{0.5, 1}},
		"memtables":                        {other: 740, shares: [2]float64{0, 1}, flushed: true},
		"some indexes":                     {other: 800, shares: [2]float64{0, 0.5}, flushed: true},
		"all indexes for a request":        {other: 100, request: 800, flushed: true},
		"no indexes in vain": {
			other: 100, request: 900, shares: [2]float64{0, 1}, flushed: true, refused: true,
		},
		"writes last": {other: 960, flushed: true, refused: true},
	} {
		p := &process{other: row.other, garbage: row.garbage, memtables: 100, caches: 400, indexes: 200}
		refused := !governorOf(t, p).MakeRoom(row.request * mebibyte)
		if refused != row.refused || p.shares() != row.shares || (p.memtables == 0) != row.flushed {
			t.Errorf("%s: refused: %v, shares %v, memtables %d", name, refused, p.shares(), p.memtables)
		}
	}
}

func TestCachesReturnAsFarAsTheyFit(t *testing.T) {
	p := &process{other: 960, caches: 400, indexes: 200}
	g := governorOf(t, p)
	g.exhausted.Store(!g.MakeRoom(0))
	if low, detail := g.Low(); !low || detail == "" {
		t.Fatalf("low: %v, %q", low, detail)
	}
	for _, step := range []struct {
		other  int64
		shares [2]float64
	}{{940, [2]float64{0, 0}}, {650, [2]float64{0, 1}}, {350, [2]float64{0.5, 1}}, {100, [2]float64{1, 1}}} {
		p.other = step.other
		g.reviewLater()
		if low, _ := g.Low(); low || p.shares() != step.shares {
			t.Errorf("beside %d MiB: low: %v, shares %v, want %v", step.other, low, p.shares(), step.shares)
		}
	}
}

func TestANodeSaysWhatItNeedsBeforeWritesFail(t *testing.T) {
	for name, p := range map[string]*process{
		"counted":  {required: 800},
		"measured": {other: 700, caches: 400, indexes: 200},
	} {
		g := governorOf(t, p)
		low := !g.MakeRoom(0)
		g.reviewLater()
		g.reviewLater()
		needed := g.Needed()
		if low || needed <= g.limit || strings.Count(p.log.String(), "needed="+inMiB(needed)) != 1 {
			t.Errorf("%s: low: %v, it needs %d, and says %q", name, low, needed, p.log.String())
		}
		g.limit = needed
		g.reviewLater()
		if g.Needed() > needed {
			t.Errorf("%s: with the %d bytes that it has asked for, it needs %d", name, needed, g.Needed())
		}
	}
}

func TestTheWaitForAFlushEndsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &process{other: 900, memtables: 100, disk: make(chan struct{})}
		g := governorOf(t, p)
		if g.MakeRoom(0) {
			t.Error("the gate is open before the flush")
		}
		close(p.disk)
		synctest.Wait()
		if low, _ := g.Low(); low {
			t.Error("the gate is closed after the flush")
		}
	})
}

func TestAnUnknownLimitRefusesNothing(t *testing.T) {
	g := Start(0, &process{}, Budget{}, slog.New(slog.DiscardHandler))
	defer g.Close()
	if !g.MakeRoom(1 << 50) {
		t.Error("there is a gate, but no limit")
	}
}

func TestAFullNodeGetsItsCachesBackAfterASpike(t *testing.T) {
	p := &process{other: 240, caches: 400, indexes: 200}
	g := governorOf(t, p)
	g.MakeRoom(200 * mebibyte)
	shrunk := g.CacheShare()
	for range calmTime / reviewInterval {
		g.reviewLater()
	}
	if shrunk == 1 || g.CacheShare() != 1 {
		t.Errorf("the share was %v, and is %v", shrunk, g.CacheShare())
	}
}

func TestTheGateWaitsBrieflyForMemoryToBeFreed(t *testing.T) {
	for _, row := range []struct {
		used    int64
		freedIn time.Duration
		low     bool
	}{{960, graceTime / 2, false}, {960, 2 * graceTime, true}, {990, graceTime / 2, true}} {
		synctest.Test(t, func(t *testing.T) {
			g := governorOf(t, &process{})
			start := time.Now()
			g.used = func() int64 {
				if time.Since(start) >= row.freedIn {
					return 0
				}
				return row.used * mebibyte
			}
			if low, _ := g.Low(); low != row.low {
				t.Errorf("%+v: low: %v", row, low)
			}
		})
	}
}

func TestHowLongACommittedEntryWaitsForRoom(t *testing.T) {
	for name, row := range map[string]struct {
		used, needed  int64 // in MiB
		backlog, want time.Duration
	}{
		"it has room":                        {300, 100, time.Hour, 0},
		"the backlog takes the room":         {600, 1, 5 * time.Second, 5 * time.Second},
		"the backlog stays":                  {600, 1, time.Hour, backlogWait},
		"a large entry on a full node":       {900, 300, 0, roomWait},
		"a small entry on a node that is so": {990, 1, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			g := governorOf(t, &process{other: row.used, backlogUntil: began.Add(row.backlog)})
			for range 2 { // after a wait in vain, the next entry doesn't wait
				g.AwaitRoom(row.needed*mebibyte, true)
				if waited := time.Since(began); waited != row.want {
					t.Errorf("%s: waited %v, want %v", name, waited, row.want)
				}
			}
		})
	}
}

func TestOnlyASmallChildMayPassTheLowWatermark(t *testing.T) {
	for used, want := range map[int64]int64{300: 500, 790: 50, 900: 50, 940: 10} {
		g := governorOf(t, &process{})
		g.used = func() int64 { return used * mebibyte }
		if got := g.Free(0) / mebibyte; got != want {
			t.Errorf("beside %d of 1000 MiB, children get %d, want %d", used, got, want)
		}
	}
}
