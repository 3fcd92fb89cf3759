package admission

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// runningGate is a gate whose Run is running, with readings that a test may change meanwhile.
type runningGate struct {
	*Gate
	diskFull, memoryFull, stalled atomic.Bool
	polls                         atomic.Int64
}

// startGate returns a gate that has had no write for a second. Call it inside synctest.Test.
func startGate(t *testing.T) *runningGate {
	g := &runningGate{}
	o := defaults()
	o.MemoryLow = func() (bool, string) { return g.memoryFull.Load(), "the budget is used up" }
	o.DiskFree = func() (free, total uint64, err error) {
		if g.diskFull.Load() {
			return 0, 1 << 40, nil
		}
		return 1 << 40, 1 << 40, nil
	}
	g.Gate = NewGate(o, GroupOptions{
		ApplyGap: func() uint64 { return 0 },
		Pressure: func() (float64, string) {
			g.polls.Add(1)
			if g.stalled.Load() {
				return 1, "L0 has many files"
			}
			return 0, ""
		},
	})
	go g.Run(t.Context())
	time.Sleep(time.Second)
	return g
}

func TestAnIdleGateSeldomPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startGate(t)
		time.Sleep(time.Minute)
		if polls := g.polls.Load(); polls > 7 {
			t.Errorf("%d polls in a minute without writes", polls)
		}
	})
}

func TestAnIdleGateAnswersFromNewReadings(t *testing.T) {
	for name, notices := range map[string]func(*runningGate) bool{
		"write":     func(g *runningGate) bool { return reasonOf(g.AcquireFor("", 1, false)) == contract.DiskLow },
		"dry run":   func(g *runningGate) bool { return reasonOf(g.CheckFor("", 1, false)) == contract.DiskLow },
		"entries":   func(g *runningGate) bool { return !g.TakeEntries(1) },
		"status":    func(g *runningGate) bool { return g.Disk().Full },
		"metric":    func(g *runningGate) bool { return g.Refusing(contract.DiskLow) == 1 },
		"hand-over": func(g *runningGate) bool { return !g.MayLead() },
	} {
		synctest.Test(t, func(t *testing.T) {
			g := startGate(t)
			g.diskFull.Store(true)
			if !notices(g) {
				t.Errorf("%s: the full disk was not noticed", name)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) {
		g := startGate(t)
		g.memoryFull.Store(true)
		if reason := reasonOf(g.CheckFor("", 1, false)); reason != contract.MemoryLow {
			t.Errorf("without memory, the reason is %q", reason)
		}
	})
}

func TestAWriteWakesAnIdleGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startGate(t)
		must(t, g.CheckFor("", 1, false))
		for _, stalled := range []bool{true, false} {
			g.stalled.Store(stalled)
			time.Sleep(pollInterval)
			synctest.Wait()
			if refuses := g.Refusing(contract.StorageStalled) == 1; refuses != stalled {
				t.Errorf("the storage is stalled: %t; the gate refuses writes: %t", stalled, refuses)
			}
		}
	})
}

func TestAWriteWaitsForTheReadingThatAnotherHasBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startGate(t)
		second := make(chan error)
		g.pollMu.Lock()
		g.o.DiskFree = func() (free, total uint64, err error) {
			go func() { second <- g.CheckFor("", 1, false) }()
			for range 100 { // synctest.Wait would not return while a goroutine waits for a mutex
				runtime.Gosched()
			}
			return 0, 1 << 40, nil
		}
		g.pollMu.Unlock()
		for _, err := range []error{g.CheckFor("", 1, false), <-second} {
			if reasonOf(err) != contract.DiskLow {
				t.Errorf("a write on a full disk: %v", err)
			}
		}
	})
}
