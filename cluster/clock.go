package cluster

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
)

// clockTolerance is how far a node's clock may be from the majority's before it is corrected.
const clockTolerance = time.Minute

// majorityClock dates this node's commands. It is the node's own wall clock, unless that is far from the latest time
// that a majority of the voters' clocks have reached. So the wrong clocks of a minority delete nothing early (invariant
// G10). The majority's time can be wrong too, so expiry is decided by timeRange.
//
// A voter's report is carried forward by this node's monotonic clock. That way a jump of this node's wall clock is
// corrected from the first moment, without an RPC, and a voter that has died still counts.
type majorityClock struct {
	wall    func() time.Time
	replica *replica
	log     *slog.Logger
	origin  time.Time // for monotonic readings

	// bounds is nil while too few voters have reported their clocks, and for a sole voter.
	bounds atomic.Pointer[clockBounds]
	// compared is set for good once a majority of the voters has been asked for its clocks. Until then this node dates
	// no commands, because a clock is most often wrong after a start.
	compared atomic.Bool
	// corrected says what the log was last told.
	corrected atomic.Bool

	mu sync.Mutex // guards the fields below
	// atOrigin has what the other voters' clocks showed at origin, in Unix milliseconds.
	atOrigin map[raft.ServerID]int64
	// reachedMs is a time that the cluster had already reached, carried back to origin: the last one on which a
	// majority has agreed with this node, or the log's last timestamp.
	reachedMs int64
}

// clockBounds are the earliest and the latest majority time that this node's own clock can bring about, as of origin.
type clockBounds struct{ earliestMs, latestMs int64 }

// majorityMs returns the majority's time if this node's own clock shows ownMs.
func (b *clockBounds) majorityMs(ownMs int64) int64 { return min(max(ownMs, b.earliestMs), b.latestMs) }

func newMajorityClock(wall func() time.Time, r *replica, log *slog.Logger) *majorityClock {
	return &majorityClock{wall: wall, replica: r, log: log, origin: time.Now(), atOrigin: map[raft.ServerID]int64{}}
}

// backToOrigin returns what a clock that shows ms now has shown at origin.
func (c *majorityClock) backToOrigin(ms int64) int64 { return ms - time.Since(c.origin).Milliseconds() }

// now returns the corrected time.
func (c *majorityClock) now() time.Time { return c.correct(c.wall()) }

// timeRange returns this node's time and the majority's, the earlier one first.
func (c *majorityClock) timeRange() (earlier, later time.Time) {
	own := c.wall()
	majority := c.correct(own)
	if majority.Before(own) {
		return majority, own
	}
	return own, majority
}

// correct returns the majority's time for a reading of this node's wall clock.
func (c *majorityClock) correct(own time.Time) time.Time {
	correction := c.correction(own)
	if correction == 0 {
		return own
	}
	return own.Round(0).Add(correction) // Round strips the monotonic reading, which needs no correction
}

// correction returns what must be added to a reading of this node's wall clock. It logs when that begins and ends.
func (c *majorityClock) correction(own time.Time) time.Duration {
	var correction time.Duration
	if b := c.bounds.Load(); b != nil {
		ownMs := c.backToOrigin(own.UnixMilli())
		correction = time.UnixMilli(b.majorityMs(ownMs)).Sub(time.UnixMilli(ownMs))
	}
	wrong := correction.Abs() > clockTolerance
	changed := c.corrected.CompareAndSwap(!wrong, wrong)
	switch {
	case changed && wrong:
		c.log.Warn("the clock of this node is far from the other voters'; it dates writes by theirs, and expired data "+
			"may stay longer: check the time on all machines", "ahead", (-correction).Round(time.Second).String())
	case changed:
		c.log.Info("the clock of this node agrees with the majority's again")
	}
	if !wrong {
		return 0
	}
	return correction
}

// report notes what another node's clock has just shown. ms is 0 if the node's release doesn't say.
func (c *majorityClock) report(id raft.ServerID, ms int64) {
	if ms == 0 {
		return
	}
	c.mu.Lock()
	c.atOrigin[id] = c.backToOrigin(ms)
	c.mu.Unlock()
	c.updateBounds()
}

// noteLogTime notes the timestamp of the log's last command. It also takes account of changed voters.
func (c *majorityClock) noteLogTime(ms int64) {
	c.mu.Lock()
	c.reachedMs = max(c.reachedMs, c.backToOrigin(ms))
	c.mu.Unlock()
	c.updateBounds()
}

// updateBounds derives the bounds from the reports of the current voters.
func (c *majorityClock) updateBounds() {
	others := c.replica.otherVoters()
	votes := c.replica.isVoter()
	c.mu.Lock()
	defer c.mu.Unlock()
	reports := c.reportsOf(others)
	if ownMs := c.backToOrigin(c.wall().UnixMilli()); majorityAgrees(ownMs, reports, len(others)) {
		c.reachedMs = ownMs
	}
	bounds := boundsOf(reports, len(others), votes, c.reachedMs)
	c.bounds.Store(bounds)
	if bounds != nil {
		c.compared.Store(true)
	}
}

// reportsOf returns the clocks of those voters that have reported. c.mu must be held.
func (c *majorityClock) reportsOf(voters []raft.Server) (reports []int64) {
	for _, s := range voters {
		if ms, reported := c.atOrigin[s.ID]; reported {
			reports = append(reports, ms)
		}
	}
	return reports
}

// majorityAgrees reports whether this node's clock and those near it are a majority.
func majorityAgrees(ownMs int64, reports []int64, others int) bool {
	if others == 0 { // a node that is joining knows no other voters yet
		return false
	}
	agreeing := 1
	for _, ms := range reports {
		if max(ms-ownMs, ownMs-ms) <= clockTolerance.Milliseconds() {
			agreeing++
		}
	}
	return agreeing > (others+1)/2
}

// boundsOf returns the bounds that follow from the reports of some of the other voters, or nil if these don't make a
// majority. votes says whether this node's own clock counts.
func boundsOf(reports []int64, others int, votes bool, reachedMs int64) *clockBounds {
	majority := others/2 + 1
	needed := majority // reports, besides this node's own clock
	if votes {
		majority = (others+1)/2 + 1
		needed = majority - 1
	}
	if needed == 0 || len(reports) < needed {
		return nil
	}
	slices.Sort(reports)
	slices.Reverse(reports)
	latestMs := reports[needed-1]
	if len(reports) >= majority { // the others have reached the earliest time even without this node
		return &clockBounds{earliestMs: reports[majority-1], latestMs: latestMs}
	}
	// With so few reports, any single clock that is behind would decide. It must not date writes before those that the
	// cluster has made already, so the time that was reached counts as a further clock.
	return &clockBounds{earliestMs: min(latestMs, reachedMs), latestMs: max(latestMs, reachedMs)}
}

// compareClocks asks the voters for their clocks once in a tick. A follower needs the reports for its backups and its
// checks of expiry, and for the moment at which it is elected. A leader gets further reports from diskRole's questions.
func (g *Group) compareClocks(ctx context.Context) {
	for {
		last, _ := g.entries.LastIndex()
		g.clock.noteLogTime(g.ProposedMs(last))
		g.roster.progress(ctx, g.replica.otherVoters())
		g.clock.now() // logs a wrong clock
		if !contract.Pause(ctx, g.o.TickInterval) {
			return
		}
		g.replica.waitIfAlone(ctx)
	}
}

// Now returns the time by this node's clock. If that is more than a minute from the latest time that a majority of the
// voters' clocks have reached, it returns the majority's time. Commands are dated with it.
func (g *Group) Now() time.Time { return g.clock.now() }

// TimeRange returns the time by this node's clock and the result of Now, the earlier one first. They are equal unless a
// clock is wrong, or the other voters' reports are from before a sleep of the machine. Either may be the right one. So
// check expiry against the earlier, and count a new lifetime from the later: then nothing ends early.
func (g *Group) TimeRange() (earlier, later time.Time) { return g.clock.timeRange() }
