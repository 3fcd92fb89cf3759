package cluster

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
)

const fortyDays = 40 * 24 * time.Hour

func TestTheMajoritysTime(t *testing.T) {
	const reached = 5
	for name, row := range map[string]struct {
		reports []int64
		others  int
		votes   bool
		want    *clockBounds
	}{
		"a sole voter":                  {nil, 0, true, nil},
		"no reports, as in an upgrade":  {nil, 2, true, nil},
		"three voters: the median":      {[]int64{10, 30}, 2, true, &clockBounds{10, 30}},
		"two of three: the log decides": {[]int64{10}, 2, true, &clockBounds{reached, 10}},
		"two of five are too few":       {[]int64{10}, 4, true, nil},
		"five voters: the median":       {[]int64{40, 10, 30, 20}, 4, true, &clockBounds{20, 30}},
		"four voters: three must agree": {[]int64{10, 30, 20}, 3, true, &clockBounds{10, 20}},
		"a learner's clock has no say":  {[]int64{10, 30, 20}, 3, false, &clockBounds{20, 20}},
	} {
		got := boundsOf(row.reports, row.others, row.votes, reached)
		if (got == nil) != (row.want == nil) || got != nil && *got != *row.want {
			t.Errorf("%s: %+v, want %+v", name, got, row.want)
		}
	}
}

// clockedCluster has nodes whose clocks the test sets. It notes the latest time for which a leader has looked for
// expired documents.
type clockedCluster struct {
	*testCluster
	offsets   map[string]*atomic.Int64
	expiredBy atomic.Int64
	warning   *logSearch
}

func newClockedCluster(t *testing.T) *clockedCluster {
	c := &clockedCluster{
		testCluster: newTestCluster(t),
		offsets:     map[string]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}},
		warning:     &logSearch{text: "the clock of this node is far"},
	}
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.Now = func() time.Time { return time.Now().Add(time.Duration(c.offsets[id].Load())) }
		o.Logger = slog.New(slog.NewTextHandler(c.warning, nil))
	}
	c.parts = func(_ string, p *Parts) {
		p.Expired = func(_ context.Context, ms int64) (*command.Command, error) {
			c.expiredBy.Store(max(c.expiredBy.Load(), ms))
			return nil, nil
		}
	}
	return c
}

// wantNothingAhead fails the test if any command was dated, or any document expired, by a time in the future.
func (c *clockedCluster) wantNothingAhead() {
	c.t.Helper()
	var datedMs int64
	c.leader().sm.get(func(s *machineState) { datedMs = s.Clock })
	for what, ms := range map[string]int64{"a command is dated": datedMs, "documents expire": c.expiredBy.Load()} {
		if ahead := time.Until(time.UnixMilli(ms)); ahead > clockTolerance {
			c.t.Errorf("%s %v ahead", what, ahead)
		}
	}
}

func TestALeaderWhoseClockJumpsDeletesNothingEarly_Race(t *testing.T) {
	c := newClockedCluster(t)
	c.three()
	leader := c.leader()
	waitFor(t, "it knows both other clocks", func() bool {
		return len(leader.roster.progress(t.Context(), leader.replica.otherVoters())) == 2
	})
	for _, jump := range []time.Duration{fortyDays, -fortyDays} {
		c.offsets[leader.id].Store(int64(jump))
		c.write("d", "x")
		leader.leadership.removeExpired(t.Context())
		c.wantNothingAhead()
		if off := time.Until(leader.Now()).Abs(); off > clockTolerance {
			t.Errorf("after a jump of %v, the time is off by %v", jump, off)
		}
		c.wantRange(leader, min(jump, 0), max(jump, 0))
		correction := time.Duration(leader.LocalStatus().ClockCorrectionMs) * time.Millisecond
		if (correction + jump).Abs() > clockTolerance {
			t.Errorf("after a jump of %v, the status has a correction of %v", jump, correction)
		}
	}
	if !c.warning.found.Load() {
		t.Error("the wrong clock is not logged")
	}

	c.offsets[leader.id].Store(int64(clockTolerance / 2))
	if correction := leader.LocalStatus().ClockCorrectionMs; correction != 0 {
		t.Errorf("a clock that is half a minute ahead is corrected by %d ms", correction)
	}

	// If all clocks are set, the new time counts.
	for _, offset := range c.offsets {
		offset.Store(int64(fortyDays))
	}
	waitFor(t, "the leader follows", func() bool { return time.Until(leader.Now()) > fortyDays-clockTolerance })
}

// The node with the lowest id bootstraps the cluster, and is its first leader.
func TestALeaderThatStartsWithAWrongClockDeletesNothingEarly(t *testing.T) {
	c := newClockedCluster(t)
	c.offsets["n1"].Store(int64(fortyDays))
	c.three()
	c.write("d", "x")
	waitFor(t, "a check for expired documents", func() bool { return c.expiredBy.Load() != 0 })
	c.wantNothingAhead()
}

func TestASoleVoterTrustsItsClock(t *testing.T) {
	c := newClockedCluster(t)
	c.offsets["n1"].Store(int64(fortyDays))
	c.start("n1", 1)
	waitFor(t, "documents expire by that clock", func() bool {
		return time.Until(time.UnixMilli(c.expiredBy.Load())) > fortyDays-time.Hour
	})
}

// The leader knows only one other clock, so it can't tell which of the two is wrong.
func TestATieOfTwoClocksDatesNothingBack(t *testing.T) {
	c := newClockedCluster(t)
	c.start("n1", 2, "n1", "n2")
	c.start("n2", 2, "n1", "n2")
	c.allReady()
	leader, follower := c.leader(), c.follower()
	for _, wrong := range []struct {
		node   *testNode
		offset time.Duration
	}{{follower, -fortyDays}, {follower, fortyDays}, {leader, -fortyDays}, {leader, fortyDays}} {
		c.offsets[wrong.node.id].Store(int64(wrong.offset))
		waitFor(t, "the follower reports", func() bool {
			return len(leader.roster.progress(t.Context(), leader.replica.otherVoters())) == 1
		})
		if off := time.Until(leader.Now()); off.Abs() > clockTolerance {
			t.Errorf("with the clock of %s wrong, the time is off by %v", wrong.node.id, off)
		}
		c.offsets[wrong.node.id].Store(0)
	}
}

// The second leader knows the others' clocks before it is elected, and loses them with the voters.
func TestALeaderThatBecomesTheSoleVoterKeepsWriting(t *testing.T) {
	c := newClockedCluster(t)
	c.three()
	next := c.follower()
	next.roster.progress(t.Context(), next.replica.otherVoters())
	must(t, c.leader().TransferLeadership(t.Context(), next.id))
	waitFor(t, "it leads", next.replica.leads)
	for _, id := range c.others(next.id) {
		c.remove(id)
		c.stop(id)
	}
	next.clock.updateBounds()
	c.write("d", "x")
}

// The follower has never seen the other clock agree with its own, so only its log can break the tie.
func TestARestartedFollowerDoesNotAdoptASlowClock(t *testing.T) {
	c := newClockedCluster(t)
	c.start("n1", 2, "n1", "n2")
	c.start("n2", 2, "n1", "n2")
	c.allReady()
	slow, follower := c.leader(), c.follower()
	c.stop(follower.id)
	c.offsets[slow.id].Store(int64(-fortyDays))
	follower = c.start(follower.id, 2, "n1", "n2")
	waitFor(t, "it has compared the clocks", follower.clock.compared.Load)
	if off := time.Until(follower.Now()); off.Abs() > clockTolerance {
		t.Errorf("the follower's time is off by %v", off)
	}
}

// wantRange fails the test unless a node ends lifetimes, and begins them, at these distances from the true time.
func (c *clockedCluster) wantRange(n *testNode, wantEarlier, wantLater time.Duration) {
	c.t.Helper()
	earlier, later := n.TimeRange()
	gotEarlier, gotLater := time.Until(earlier.Round(0)), time.Until(later.Round(0))
	if (gotEarlier-wantEarlier).Abs() > clockTolerance || (gotLater-wantLater).Abs() > clockTolerance {
		c.t.Errorf("%s: the range is from %v to %v, want %v to %v", n.id, gotEarlier, gotLater, wantEarlier, wantLater)
	}
}

// compare waits until a node has fresh reports from that many voters.
func (c *clockedCluster) compare(n *testNode, voters int) {
	c.t.Helper()
	waitFor(c.t, n.id+" knows the other clocks", func() bool {
		return len(n.roster.progress(c.t.Context(), n.replica.otherVoters())) == voters
	})
}

// All wall clocks step forward, and the monotonic ones don't. So the reports are three days old until they are renewed.
func TestLifetimesCountFromThePresentAfterASleep(t *testing.T) {
	const sleep = 3 * 24 * time.Hour
	c := newClockedCluster(t)
	c.three()
	follower := c.follower()
	c.compare(follower, 2)
	c.net.isolate(follower.id, true)
	for _, offset := range c.offsets {
		offset.Store(int64(sleep))
	}
	if _, later := follower.TimeRange(); time.Until(later.Round(0)) < sleep-clockTolerance {
		t.Errorf("a lifetime counts from %v before the present", sleep-time.Until(later.Round(0)))
	}
}

// After ten days off, one voter stays away, and one returns with a reset clock. The log's last time breaks the tie.
func TestLifetimesCountFromARightClockInATie(t *testing.T) {
	const off = 10 * 24 * time.Hour
	c := newClockedCluster(t)
	c.three()
	c.write("d", "x")
	for id := range c.offsets {
		c.stop(id)
	}
	c.offsets["n1"].Store(int64(off))
	c.offsets["n2"].Store(int64(-fortyDays))
	c.startOfThree("n1", "n2")
	c.allReady()
	c.compare(c.nodes["n1"], 1)
	c.wantRange(c.nodes["n1"], 0, off)
}

func TestTwoFastFollowersMakeARightLeaderDeleteNothing(t *testing.T) {
	c := newClockedCluster(t)
	c.three()
	leader := c.leader()
	for _, id := range c.others(leader.id) {
		c.offsets[id].Store(int64(fortyDays))
	}
	c.compare(leader, 2)
	c.wantRange(leader, 0, fortyDays)
	leader.leadership.removeExpired(t.Context())
	if ahead := time.Until(time.UnixMilli(c.expiredBy.Load())); ahead.Abs() > clockTolerance {
		t.Errorf("documents expire %v ahead", ahead)
	}
}

func TestAJoiningNodeHasReachedNoTime(t *testing.T) {
	ahead := func() time.Time { return time.Now().Add(fortyDays) }
	clock := newMajorityClock(ahead, &replica{}, slog.New(slog.DiscardHandler))
	clock.updateBounds()
	if clock.reachedMs != 0 {
		t.Errorf("its own clock counts as the cluster's: %v", time.UnixMilli(clock.reachedMs))
	}
}
