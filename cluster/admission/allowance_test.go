package admission

import (
	"fmt"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// newStalledGate returns a gate whose storage slows writes down.
func newStalledGate() (*Gate, *gateInputs) {
	g, s := newTestGate(defaults())
	s.pressure = 1
	g.poll(time.Now())
	return g, s
}

// writeSmall takes a short command that stores so many bytes through the gate, as if another node had forwarded it.
func writeSmall(g *Gate, client fair.Owner, stored int64) error {
	return writeSmallTo(g, "c", client, stored)
}

func writeSmallTo(g *Gate, collection string, client fair.Owner, stored int64) error {
	const node, size = "node n2", 100
	onAllowance, err := g.AcquireSmall(node, client, collection, size, false)
	if err != nil {
		return err
	}
	defer g.ReleaseFor(node, size)
	if !onAllowance {
		return nil
	}
	return g.SpendAllowance(client, collection, stored)
}

func TestFloodsOfSmallWritesLeaveOthersTheirAllowance(t *testing.T) {
	for _, flooders := range []int{1, 20} {
		g, _ := newStalledGate()
		const each = 1 << 10
		stored := 0
		for i := range 10 * allowanceBytes / each {
			err := writeSmall(g, fair.Owner(fmt.Sprint(i%flooders)), each)
			if err == nil {
				stored += each
			} else if reasonOf(err) != contract.StorageStalled {
				t.Fatal(err)
			}
		}
		if stored < allowanceBytes/2 || stored > allowanceBytes*flooders/(flooders+1)+each {
			t.Errorf("%d flooders have stored %d bytes of %d", flooders, stored, allowanceBytes)
		}
		must(t, writeSmall(g, "quiet", 8*each))

		g.poll(g.allowance.began.Add(allowanceWindow - 1))
		if writeSmall(g, "0", each) == nil {
			t.Error("the allowance is renewed within its window")
		}
		g.poll(g.allowance.began.Add(allowanceWindow))
		must(t, writeSmall(g, "0", each))
	}
}

func TestACollectionWithManyOwnersLeavesOthersTheirAllowance(t *testing.T) {
	for _, collections := range []int{1, 3} {
		g, _ := newStalledGate()
		const each = 4 << 10
		stored := 0
		for i := range 5000 {
			if writeSmallTo(g, fmt.Sprint("backfill", i%collections), fair.Owner(fmt.Sprint(i)), each) == nil {
				stored += each
			}
		}
		if stored > 640<<10 || collections == 1 && stored > allowanceBytes {
			t.Errorf("%d collections have stored %d bytes", collections, stored)
		}
		must(t, writeSmallTo(g, "other", "quiet", each))
	}
}

func TestAnOwnerWhoseWriteStoresTooMuchIsNotAdmittedAgainInItsWindow(t *testing.T) {
	g, _ := newStalledGate()
	if writeSmall(g, "a", 1<<20) == nil {
		t.Fatal("a megabyte has passed")
	}
	if _, err := g.AcquireSmall("a", "a", "c", 100, false); reasonOf(err) != contract.StorageStalled {
		t.Fatalf("the retry: %v", err)
	}
	must(t, writeSmall(g, "b", allowanceBytes/2)) // the refusal has cost the others nothing
	g.poll(g.allowance.began.Add(allowanceWindow))
	must(t, writeSmall(g, "a", 100))
}

func TestTheAllowanceLiftsOnlyTheStoragesPressure(t *testing.T) {
	g, s := newStalledGate()
	must(t, g.CheckSmall("a", 100, false))
	if got := reasonOf(g.AcquireFor("a", 100, false)); got != contract.StorageStalled {
		t.Errorf("a write that isn't small: %q", got)
	}
	if got := reasonOf(writeSmall(g, "a", 1<<20)); got != contract.StorageStalled {
		t.Errorf("a short write that stores a megabyte: %q", got)
	}
	s.low = true
	g.poll(time.Now())
	for _, err := range []error{g.CheckSmall("a", 100, false), writeSmall(g, "a", 100)} {
		if reasonOf(err) != contract.MemoryLow {
			t.Errorf("a small write while memory is low: %v", err)
		}
	}
	s.low = false
	s.pressure = 0
	g.poll(time.Now())
	must(t, writeSmall(g, "a", 1<<20))
	if commands, bytes := g.InFlight(); commands != 0 || bytes != 0 {
		t.Errorf("%d commands with %d bytes are still in flight", commands, bytes)
	}
}

func TestSmallWritesWaitOnlyForAShortStop(t *testing.T) {
	g, s := newStalledGate()
	poll := func(stopped bool, at time.Time) {
		s.stopped = stopped
		g.poll(at)
	}
	if g.InShortStop() {
		t.Error("a slowdown counts as a stop")
	}
	poll(true, time.Now().Add(-longestStop))
	poll(true, time.Now())
	if g.InShortStop() {
		t.Error("a long stop counts as short")
	}
	if got := reasonOf(writeSmall(g, "a", 100)); got != contract.StorageStalled {
		t.Errorf("a small write to a stopped storage: %q", got)
	}
	poll(false, time.Now())
	must(t, writeSmall(g, "a", 100))
	poll(true, time.Now())
	if !g.InShortStop() {
		t.Error("a new stop doesn't count as short")
	}
}

func TestTheWaitersForAStopAreBounded(t *testing.T) {
	g, s := newStalledGate()
	fill := func(deadline time.Time) (added int) {
		for i := range 2 * maxWaiters {
			if g.AddWaiter(fair.Owner(fmt.Sprint(i)), deadline) {
				added++
			}
		}
		return added
	}
	later := time.Now().Add(time.Hour)
	for range 2 { // each stop begins without waiters
		s.stopped = false
		g.poll(time.Now())
		if n := fill(later); n != 0 {
			t.Errorf("%d writes wait without a stop", n)
		}
		s.stopped = true
		g.poll(time.Now())
		fill(time.Now().Add(-time.Second)) // their places are free again
		if n := fill(later); n != maxWaiters {
			t.Errorf("%d writes wait, want %d", n, maxWaiters)
		}
	}
}

// An application with one token and a collection for each customer names no owner, so all its writes have one client.
func TestAClientHasAnAllowanceInEachCollection(t *testing.T) {
	g, _ := newStalledGate()
	if writeSmallTo(g, "greedy", "token", 1<<20) == nil {
		t.Error("a write that stores a megabyte has passed")
	}
	must(t, writeSmallTo(g, "quiet", "token", 1<<10))
}
