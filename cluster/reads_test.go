package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/storage/testenv"
)

var linearizable = contract.Consistency{Level: contract.Linearizable}

// A follower may have an entry without knowing that it is committed. It must learn that from the
// read itself: here, everything else that would tell it is switched off.
func TestReadsWaitForNoTimer(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.useDefaultTimers()
		o.tuning.commitTimeout, o.tuning.pollInterval, o.TickInterval = time.Hour, time.Hour, time.Hour
	}
	c.startOfThree("n1", "n2", "n3")
	for _, n := range c.running() {
		eventually(t, n.id+" reads", func() error {
			c.write("d", "") // with it, the others learn that the entries before are committed
			_, err := n.ReadIndex(t.Context(), linearizable)
			return err
		})
	}
	for i := range 20 {
		title := string(rune('a' + i))
		res := c.write("d", title)
		for _, n := range c.running() {
			want := linearizable
			if i%2 == 1 {
				want = contract.Consistency{Level: contract.Session, MinIndex: res.GetIndex()}
			}
			stamp, err := n.ReadIndex(t.Context(), want)
			if err != nil {
				t.Fatalf("node %s, %s: %v", n.id, want.Level, err)
			}
			if stamp.Index < res.GetIndex() || want == linearizable && stamp.Term == 0 {
				t.Errorf("node %s, %s: index %d of term %d, the write was at %d", n.id, want.Level, stamp.Index, stamp.Term,
					res.GetIndex())
			}
			n.wantTitle(t, title)
		}
	}
}

// Otherwise bounded reads would find no state that is new enough.
func TestAPollFollowsEachRoundAfterItsInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Group{o: DefaultOptions(), replica: &replica{}, fencing: &fencingState{}}
		b.fencing.closing.Store(true) // each round fails at once
		g, interval := b.newReads(), b.o.tuning.pollInterval
		began := func(want uint64) {
			t.Helper()
			synctest.Wait()
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.rounds != want {
				t.Errorf("%d rounds have begun, want %d", g.rounds, want)
			}
		}
		go g.run(t.Context())
		time.Sleep(interval)
		began(1)
		time.Sleep(time.Millisecond)
		_, _ = g.join(t.Context()) // a read
		began(2)
		time.Sleep(interval - time.Millisecond)
		began(2)
		time.Sleep(time.Millisecond)
		began(3)
	})
}

func TestOnlyBoundedReadsKeepAHealthyNodePollingOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := (&Group{o: DefaultOptions()}).newReads()
		check := func(when string, last *round, want bool) {
			t.Helper()
			if got := g.mayPollSlowly(last); got != want {
				t.Errorf("%s, the node may poll slowly: %t", when, got)
			}
		}
		check("before it has caught up", &round{}, false)
		poll := func() {
			r := &round{sent: time.Now(), answered: time.Now()}
			g.catchUp.roundAnswered(r)
			g.catchUp.roundApplied(r)
		}
		poll()
		check("after it has caught up", &round{}, true)
		check("after a failed round", &round{err: contract.ErrNoLeader}, false)
		g.boundedAt.Store(new(time.Now()))
		check("after a bounded read", &round{}, false)
		time.Sleep(boundedMemory)
		poll()
		check("long after a bounded read", &round{}, true)
	})
}

// This would be the classic stale read: the old leader doesn't know yet that there is a new one.
func TestACutOffLeaderServesNoLinearizableRead(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.write("d", "old")
	old := c.leader()
	c.net.isolate(old.id, true)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 50 {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
				if stamp, err := old.ReadIndex(ctx, linearizable); err == nil {
					t.Errorf("a leader that is cut off answered with index %d", stamp.Index)
				}
				cancel()
			}
		})
	}
	wg.Wait()
	c.leader(old.id)
	c.write("d", "new")
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := old.ReadIndex(ctx, linearizable); !errors.Is(err, contract.ErrNoLeader) &&
		!errors.Is(err, contract.ErrNotReady) {
		t.Errorf("the old leader: %v", err)
	}
	if err := old.readAt(t.Context(), contract.Local); err != nil {
		t.Errorf("a local read: %v", err)
	}
	c.net.isolate(old.id, false)
	eventually(t, "the old leader reads again", func() error {
		_, err := old.ReadIndex(t.Context(), linearizable)
		return err
	})
	old.wantTitle(t, "new")
}

// A frozen leader closes no connection, and the round's own timeout is longer than an election.
func TestAReadDoesNotWaitForAReplacedLeader(t *testing.T) {
	c, old := steadyCluster(t)
	follower := c.nodes["n2"]
	old.fencing.uptime.mu.Lock() // its responses to read rounds hang
	defer old.fencing.uptime.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := follower.ReadIndex(ctx, linearizable); err == nil {
		t.Fatal("the leader has responded")
	}
	must(t, old.TransferLeadership(t.Context(), "n3"))
	follower.mustRead(t, linearizable)
}

func TestWithoutAMajorityAReadEndsBeforeItsDeadline_Timed(t *testing.T) {
	testenv.Timed(t)
	c := newTestCluster(t)
	c.three()
	f := c.follower()
	c.net.isolate(f.id, true)
	defer c.net.isolate(f.id, false)
	for who, read := range map[string]struct {
		caller string
		limit  time.Duration
	}{
		"a client, in a long outage":              {"", waitLimit},
		"a node of another shard, which asks why": {"b1", 3 * time.Second},
	} {
		ctx, cancel := context.WithTimeout(peers.WithCaller(t.Context(), read.caller), read.limit)
		_, err := f.ReadIndex(ctx, linearizable)
		if !errors.Is(err, contract.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			t.Errorf("%s: %v; the context: %v", who, err, ctx.Err())
		}
		cancel()
	}
}

func TestOnlyALoneVoterReadsWithoutARound(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	written := c.write("d", "x").GetIndex()
	n.mustRead(t, linearizable)
	if stamp, ok := n.reads.commitAlone(); !ok || stamp.Index < written {
		t.Errorf("alone: index %d after a write at %d, %t", stamp.Index, written, ok)
	}
	c.start("n2", 0, "n1")
	c.voters("n1,n2", "")
	if _, ok := n.reads.commitAlone(); ok {
		t.Error("one of two voters has confirmed its own term")
	}
}

// TestReadersJoinOnlyRoundsThatBeginAfterThem checks invariant G6.
func TestReadersJoinOnlyRoundsThatBeginAfterThem(t *testing.T) {
	g := &reads{wake: make(chan struct{}, 1)}
	first, err := g.enter(1)
	must(t, err)
	if again, _ := g.enter(1); again != first {
		t.Error("two waiting readers don't share a round")
	}
	g.mu.Lock() // run starts the round
	started := g.next
	g.next = nil
	g.mu.Unlock()
	late, err := g.enter(1)
	must(t, err)
	if late == started {
		t.Error("a reader joined a round that had started")
	}
	if started.readers != 2 || late.readers != 1 {
		t.Errorf("readers: %d and %d, want 2 and 1", started.readers, late.readers)
	}
}

func TestManyReadersShareFewRounds_Race(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	for _, n := range c.running() {
		before := n.roundsRun()
		const readers = 400
		var wg sync.WaitGroup
		gate := make(chan struct{})
		for range readers {
			wg.Go(func() {
				<-gate
				if _, err := n.ReadIndex(t.Context(), linearizable); err != nil {
					t.Error(err)
				}
			})
		}
		close(gate)
		wg.Wait()
		if rounds := n.roundsRun() - before; rounds > readers/2 {
			t.Errorf("node %s: %d readers took %d rounds", n.id, readers, rounds)
		}
	}
}

func (n *testNode) roundsRun() uint64 {
	n.reads.mu.Lock()
	defer n.reads.mu.Unlock()
	return n.reads.rounds
}

func TestSessionReadsWaitForTheIndex(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	f := c.follower()
	release := f.sm.setHold()
	defer release()
	res := c.write("d", "x")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	session := contract.Consistency{Level: contract.Session, MinIndex: res.GetIndex()}
	if _, err := f.ReadIndex(ctx, session); !errors.Is(err, contract.ErrBehind) {
		t.Fatalf("a node that is behind: %v", err)
	}
	release()
	f.mustRead(t, session)
	f.wantTitle(t, "x")
}

// After a restart, a node doesn't know which writes went through it. It must catch up once, and
// then needs no leader.
func TestSessionReadsAfterARestart(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	f := c.follower()
	session := contract.Consistency{Level: contract.Session}
	restart := func() {
		c.stop(f.id)
		c.write("d", "x")
		c.startOfThree(f.id)
	}
	restart()
	f.mustRead(t, session)
	f.wantTitle(t, "x")
	c.allReady()
	c.net.isolate(f.id, true)
	if _, err := f.ReadIndex(t.Context(), session); err != nil {
		t.Errorf("cut off: %v", err)
	}
	restart()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := f.ReadIndex(ctx, session); !errors.Is(err, contract.ErrNoLeader) {
		t.Errorf("restarted and cut off: %v", err)
	}
	if err := f.readAt(t.Context(), contract.Local); err != nil {
		t.Errorf("restarted and cut off, local: %v", err)
	}
}

func TestBoundedReads(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	f := c.follower()
	loose := contract.Consistency{Level: contract.Bounded, MaxStaleness: time.Minute}
	tight := contract.Consistency{Level: contract.Bounded, MaxStaleness: 300 * time.Millisecond}
	if _, err := f.ReadIndex(t.Context(), tight); err != nil {
		t.Fatalf("a healthy follower: %v", err)
	}
	// It hears the leader, but applies nothing.
	release := f.sm.setHold()
	defer release()
	c.write("d", "x")
	eventually(t, "the state is old", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := f.ReadIndex(ctx, tight); !errors.Is(err, contract.ErrTooStale) {
			return errors.New("it still answers")
		}
		return nil
	})
	if _, err := f.ReadIndex(t.Context(), loose); err != nil {
		t.Errorf("with a bound of a minute: %v", err)
	}
	release()
	if _, err := f.ReadIndex(t.Context(), tight); err != nil {
		t.Errorf("after it caught up: %v", err)
	}
	f.wantTitle(t, "x")
	c.net.isolate(f.id, true)
	eventually(t, "the cut-off node refuses", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := f.ReadIndex(ctx, tight); !errors.Is(err, contract.ErrTooStale) {
			return errors.New("it still answers")
		}
		return nil
	})
	c.net.isolate(f.id, false)
	c.allReady()
}

func TestNoLinearizableReadWhileRestoring(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	n.sm.mu.Lock()
	n.sm.restoring = true
	n.sm.mu.Unlock()
	for _, level := range []contract.Consistency{linearizable, {Level: contract.Bounded, MaxStaleness: time.Minute}} {
		if _, err := n.ReadIndex(t.Context(), level); !errors.Is(err, contract.ErrNotReady) {
			t.Errorf("%s while restoring: %v", level.Level, err)
		}
	}
	if err := n.readAt(t.Context(), contract.Local); err != nil {
		t.Errorf("local while restoring: %v", err)
	}
}

// Until then, its commit index may be lower than that of the old leader.
func TestANewLeaderReadsNothingBeforeItsTick(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	n.sm.mu.Lock()
	n.sm.s.TickTerm-- // as if its tick was not applied yet
	n.sm.mu.Unlock()
	if _, err := n.reads.commitByQuorum(t.Context()); !errors.Is(err, contract.ErrNotReady) {
		t.Errorf("got %v", err)
	}
}

// The alert on the staleness has a fixed threshold.
func TestAnIdleNodePollsAlthoughTheHeartbeatTimeoutIsLong(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.HeartbeatTimeout = 2 * waitLimit
		o.ElectionTimeout = 2 * waitLimit
	}
	n := c.start("n1", 0)
	c.allReady()
	rounds := func() uint64 {
		n.reads.mu.Lock()
		defer n.reads.mu.Unlock()
		return n.reads.rounds
	}
	before := rounds()
	waitFor(t, "two more rounds", func() bool { return rounds() >= before+2 }) // the first may come at the fast rate
}

// A load balancer's health check is a bounded read, and must not keep an idle node busy.
func TestALooseBoundNeedsNoQuickPolls(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 1)
	n := c.leader()
	n.mustRead(t, contract.Consistency{Level: contract.Bounded, MaxStaleness: 10 * time.Second})
	if n.reads.boundedAt.Load() != nil {
		t.Error("the node polls quickly for a bound of 10 s")
	}
	n.mustRead(t, contract.Consistency{Level: contract.Bounded, MaxStaleness: 5 * time.Second})
	if n.reads.boundedAt.Load() == nil {
		t.Error("the node polls slowly for a bound of 5 s")
	}
}
