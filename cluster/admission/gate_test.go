package admission

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// gateInputs holds the measurements that a test feeds to a gate.
type gateInputs struct {
	pressure    float64
	stopped     bool
	jammed      bool
	low         bool
	free, total uint64
	pending     uint64
	gap         uint64
	dice        float64
}

func defaults() Options { return Options{MaxCommands: 4096, Logger: slog.New(slog.DiscardHandler)} }

func newTestGate(o Options) (*Gate, *gateInputs) {
	s := &gateInputs{free: 1 << 40, total: 2 << 40, dice: 0.999}
	o.MemoryLow = func() (bool, string) { return s.low, "the budget is used up" }
	o.DiskFree = func() (uint64, uint64, error) { return s.free, s.total, nil }
	g := NewGate(o, GroupOptions{
		Pressure:  func() (float64, string) { return s.pressure, "L0 has many files" },
		Stopped:   func() bool { return s.stopped },
		Jammed:    func() bool { return s.jammed },
		Unflushed: func() uint64 { return s.pending },
		ApplyGap:  func() uint64 { return s.gap },
	})
	g.random = func() float64 { return s.dice }
	g.poll(time.Now())
	return g, s
}

func reasonOf(err error) contract.OverloadReason {
	var e *contract.OverloadError
	if errors.As(err, &e) && e.RetryAfter > 0 && e.Detail != "" {
		return e.Reason
	}
	return ""
}

func TestABusyOwnerLeavesRoomForOthers(t *testing.T) {
	for _, size := range []int64{1, 2 << 20} { // it reaches the limit of commands, or that of bytes
		g, _ := newTestGate(defaults())
		admitted := 0
		for g.AcquireFor("busy", size, false) == nil {
			admitted++
		}
		if want := min(4096, int(maxBytes/size)); admitted != want {
			t.Errorf("an owner who is alone has %d writes of %d bytes in flight, want %d", admitted, size, want)
		}
		must(t, g.CheckFor("other", size, false))
		must(t, g.AcquireFor("other", size, false))
		g.ReleaseFor("other", size)
		if len(g.owners) != 1 {
			t.Errorf("the gate still knows %v", g.owners)
		}
	}
}

func TestPressureRefusesTheBusyOwnerFirst(t *testing.T) {
	g, s := newTestGate(defaults())
	for range 100 {
		must(t, g.AcquireFor("busy", 1000, false))
	}
	s.pressure, s.dice = 0.9, 0.5
	g.poll(time.Now())
	if got := reasonOf(g.AcquireFor("busy", 1000, false)); got != contract.StorageStalled {
		t.Errorf("the busy owner: %q", got)
	}
	must(t, g.AcquireFor("other", 1000, false))
}

func TestDeletionsPassOnlyThePressureOfAJam(t *testing.T) {
	for _, jammed := range []bool{false, true} {
		g, s := newTestGate(defaults())
		s.pressure, s.jammed = 1.5, jammed
		g.poll(time.Now())
		if err := g.AcquireFor("", 1<<20, true); (err == nil) != jammed {
			t.Errorf("jammed: %v, a deletion: %v", jammed, err)
		}
		if got := reasonOf(g.AcquireFor("", 1<<20, false)); got != contract.StorageStalled {
			t.Errorf("jammed: %v, another write: %q", jammed, got)
		}
	}
}

func TestAnIdleNodeWatchesADiskNearItsThreshold(t *testing.T) {
	o := defaults()
	o.DiskLowBytes = 4000
	g, s := newTestGate(o)
	for free, want := range map[uint64]bool{16_000: false, 15_999: true, 100: true} {
		s.free = free
		g.poll(time.Now())
		if g.isStrained() != want {
			t.Errorf("with %d bytes free, the disk is watched: %v", free, !want)
		}
	}
}

func TestWritesInFlightAreLimited(t *testing.T) {
	o := defaults()
	o.MaxCommands = 3
	g, _ := newTestGate(o)
	const large = maxBytes / 5 * 2
	for range 2 {
		must(t, g.AcquireFor("", large, false))
	}
	if got := reasonOf(g.AcquireFor("", large, false)); got != contract.QueueFull {
		t.Errorf("bytes: %q", got)
	}
	if err := g.AcquireFor("", 10, false); err != nil {
		t.Errorf("a small one: %v", err)
	}
	if got := reasonOf(g.AcquireFor("", 10, false)); got != contract.QueueFull {
		t.Errorf("count: %q", got)
	}
	g.ReleaseFor("", large)
	if n, b := g.commands, g.bytes; n != 2 || b != large+10 {
		t.Errorf("%d commands, %d bytes", n, b)
	}
	g.ReleaseFor("", large)
	g.ReleaseFor("", 10)
	if err := g.AcquireFor("", 2*maxBytes, false); err != nil {
		t.Errorf("a single write larger than the limit: %v", err)
	}
}

func TestWhyWritesAreRefused(t *testing.T) {
	for _, row := range []struct {
		name    string
		change  func(*gateInputs)
		deletes bool
		want    contract.OverloadReason
	}{
		{"nothing is wrong", func(*gateInputs) {}, false, ""},
		{"the state machine is behind", func(s *gateInputs) { s.gap = 5001 }, false, contract.ApplyLag},
		{"memory", func(s *gateInputs) { s.low = true }, false, contract.MemoryLow},
		{"memory, a deletion", func(s *gateInputs) { s.low = true }, true, ""},
		{"disk", func(s *gateInputs) { s.free = 1 << 30 }, false, contract.DiskLow},
		{"disk, a deletion", func(s *gateInputs) { s.free = 1 << 30 }, true, ""},
		{"no space left, a deletion", func(s *gateInputs) { s.free = 1 << 20 }, true, contract.DiskLow},
		{"the free space is needed for the memtables",
			func(s *gateInputs) { s.free, s.pending = 4<<30, 3<<30 }, false, contract.DiskLow},
		{"memtables need some space", func(s *gateInputs) { s.free, s.pending = 4<<30, 1<<30 }, false, ""},
		{"pressure 0.5 refuses nothing", func(s *gateInputs) { s.pressure = 0.5; s.dice = 0 }, false, ""},
		{"pressure 0.75 refuses half of the writes",
			func(s *gateInputs) { s.pressure = 0.75; s.dice = 0.49 }, false, contract.StorageStalled},
		{"pressure 0.75 admits half of the writes", func(s *gateInputs) { s.pressure = 0.75; s.dice = 0.51 }, false, ""},
		{"pressure 1 refuses all", func(s *gateInputs) { s.pressure = 1 }, false, contract.StorageStalled},
	} {
		t.Run(row.name, func(t *testing.T) {
			g, s := newTestGate(defaults())
			row.change(s)
			g.poll(time.Now())
			// A write isn't refused by chance before its body is read.
			early := row.want
			if s.pressure < 1 && early == contract.StorageStalled {
				early = ""
			}
			if got := reasonOf(g.CheckFor("", 10, row.deletes)); got != early {
				t.Errorf("early: got %q, want %q", got, early)
			}
			if got := reasonOf(g.AcquireFor("", 10, row.deletes)); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

func TestWritesAreAdmittedAgainWithSomeMoreSpace(t *testing.T) {
	o := defaults()
	o.DiskLowBytes = 1000
	g, s := newTestGate(o)
	for _, step := range []struct {
		free uint64
		open bool
	}{{1100, true}, {999, false}, {1100, false}, {1200, true}, {1010, true}} {
		s.free = step.free
		g.poll(time.Now())
		if open := g.CheckFor("", 1, false) == nil; open != step.open {
			t.Errorf("free %d: open %v", step.free, open)
		}
	}
}

// The default is a share of the disk, but at least the floor, unless the disk is small.
func TestDefaultOfTheLowDiskThreshold(t *testing.T) {
	for _, row := range []struct{ floor, total, want uint64 }{
		{0, 100 << 20, 64 << 20},
		{0, 10 << 30, 512 << 20},
		{0, 1 << 40, 2 << 30},
		{300 << 20, 4 << 30, 300 << 20},
		{300 << 20, 1 << 30, 256 << 20},
		{300 << 20, 100 << 20, 64 << 20},
		{3 << 30, 1 << 40, 3 << 30},
	} {
		o := defaults()
		o.DiskLowFloor = row.floor
		if got := o.Threshold(row.total); got != row.want {
			t.Errorf("floor %d MiB, disk %d MiB: %d MiB, want %d", row.floor>>20, row.total>>20, got>>20, row.want>>20)
		}
	}
}

func TestSpaceStaysScarceForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := defaults()
		o.DiskLowBytes = 4000
		g, s := newTestGate(o)
		for i, step := range []struct {
			after  time.Duration
			free   uint64
			scarce bool
		}{
			{0, 3000, false}, {0, 2999, true}, {0, 4799, true}, {0, 4800, false}, {0, 3000, false},
			{0, 2999, true}, {time.Hour, 2999, true},
			{scarceHold - time.Second, 3000, true}, {time.Second, 3000, false},
		} {
			time.Sleep(step.after)
			s.free = step.free
			g.poll(time.Now())
			if scarce := g.Disk().Scarce; scarce != step.scarce {
				t.Errorf("step %d, free %d: scarce is %v", i, step.free, scarce)
			}
		}
	})
}

// A follower also counts the entries that it has accepted since it last read the free space.
func TestEntriesAreRefusedBeforeTheDiskIsFull(t *testing.T) {
	o := defaults()
	o.DiskLowBytes = 4000
	var room uint64
	o.DiskRoom = func(bytes uint64) { room = bytes }
	g, s := newTestGate(o)
	for _, step := range []struct {
		free    uint64
		bytes   int64
		takes   bool
		compact uint64
	}{
		{5000, 10, true, 3000},
		{5000, 9000, true, 3000},
		{3999, 9000, false, 1999},
		{3999, 999, true, 1999},
		{3999, 1000, false, 1999},
		{1400, 133, true, 0},
		{1400, 134, false, 0},
		{999, 1, false, 0},
		{1999, 1, false, 0},
		{2000, 1, true, 0},
		{2500, 100, true, 500},
	} {
		s.free = step.free
		g.poll(time.Now())
		if takes := g.TakeEntries(step.bytes); takes != step.takes || room != step.compact {
			t.Errorf("free %d, %d bytes: taken %v, %d for compactions", step.free, step.bytes, takes, room)
		}
	}
	s.free = 4000 // enough for one request of any size
	g.poll(time.Now())
	if !g.TakeEntries(9000) || g.TakeEntries(1) {
		t.Error("want one large request to be accepted, and no other")
	}
	s.free = 2000 // 1000 bytes to use, and an entry needs three times its size
	g.poll(time.Now())
	taken := 0
	for g.TakeEntries(10) {
		taken += 10
	}
	if taken != 330 {
		t.Errorf("%d bytes of entries were accepted, want 330", taken)
	}
}

// The free space is read only now and then. Writes in between are counted as if they were on the
// disk.
func TestWritesInFlightCountAsUsedSpace(t *testing.T) {
	o := defaults()
	o.DiskLowBytes = 1 << 20
	g, s := newTestGate(o)
	s.free = 2 << 20 // 1 MiB above the threshold
	g.poll(time.Now())
	const weight = 10 << 10
	for _, row := range []struct {
		what  string
		after func()
	}{
		{"in flight", func() {}},
		{"finished", func() { g.ReleaseFor("", weight) }},
	} {
		taken := 0
		for ; taken < 1000; taken++ {
			err := g.AcquireFor("", weight, false)
			if reasonOf(err) == contract.DiskLow {
				break
			}
			must(t, err)
			row.after()
		}
		if at := taken * weight * writeFactor; taken == 0 || at > 1<<20 {
			t.Errorf("%s: %d writes were admitted, which need %d bytes; there are %d", row.what, taken, at, 1<<20)
		}
		if err := g.AcquireFor("", weight, true); err != nil {
			t.Errorf("a deletion: %v", err)
		}
		for n := g.commands; n > 0; n-- {
			g.ReleaseFor("", weight)
		}
	}
	g.poll(time.Now())
	if err := g.CheckFor("", weight, false); err != nil {
		t.Errorf("after reading the free space again: %v", err)
	}
}

func TestRetryAfterIsTheTimeUntilHalfOfTheWritesAreDone(t *testing.T) {
	o := defaults()
	o.MaxCommands = 100
	g, _ := newTestGate(o)
	now := g.polledAt
	for range 10 { // 100 a second
		for range 100 {
			must(t, g.AcquireFor("", 1, false))
			g.ReleaseFor("", 1)
		}
		now = now.Add(time.Second)
		g.poll(now)
	}
	for range 100 {
		must(t, g.AcquireFor("", 1, false))
	}
	var e *contract.OverloadError
	if err := g.CheckFor("", 1, false); !errors.As(err, &e) || e.RetryAfter < 400*time.Millisecond ||
		e.RetryAfter > 700*time.Millisecond {
		t.Errorf("with 100 waiting and 100 done per second, clients are told to wait for %v", e.RetryAfter)
	}
}

func TestRefusingNeedsNoTraffic(t *testing.T) {
	o := defaults()
	o.MaxCommands = 1
	g, s := newTestGate(o)
	want := func(when string, shares map[contract.OverloadReason]float64) {
		t.Helper()
		for _, reason := range Reasons {
			if got := g.Refusing(reason); got != shares[reason] {
				t.Errorf("%s: %s refuses %v of the writes, want %v", when, reason, got, shares[reason])
			}
		}
	}
	want("idle", nil)
	s.pressure, s.low, s.free, s.gap = 0.75, true, 0, maxApplyGap+1
	g.poll(time.Now())
	want("everything at once", map[contract.OverloadReason]float64{
		contract.StorageStalled: 0.5, contract.MemoryLow: 1, contract.DiskLow: 1, contract.ApplyLag: 1,
	})
	s.pressure, s.low, s.free, s.gap = 3, false, s.total, 0
	g.poll(time.Now())
	if err := g.AcquireFor("", 1, false); err == nil {
		t.Error("a write was admitted in a stall")
	}
	want("a stall", map[contract.OverloadReason]float64{contract.StorageStalled: 1})
	s.pressure = 0
	g.poll(time.Now())
	must(t, g.AcquireFor("", 1, false))
	want("full", map[contract.OverloadReason]float64{contract.QueueFull: 1})
}

// Deleting can't help a small database on a disk that others have filled, but a lower threshold can.
func TestARefusalForSpaceNamesTheSetting(t *testing.T) {
	for name, change := range map[string]func(*Gate, *gateInputs){
		"low":       func(_ *Gate, s *gateInputs) { s.free = 1 << 30 },
		"full":      func(_ *Gate, s *gateInputs) { s.free = 400 << 20 },
		"scarce":    func(g *Gate, _ *gateInputs) { g.SetScarce(true) },
		"no quorum": func(g *Gate, _ *gateInputs) { g.SetVoters(true, false) },
	} {
		g, s := newTestGate(defaults())
		change(g, s)
		g.poll(time.Now())
		if err := g.CheckFor("", 10, false); err == nil || !strings.Contains(err.Error(), "--disk-low-bytes") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
