package cluster

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/internal/statecheck"
)

const (
	// lowDiskFactor multiplies the timeouts of a follower with a low disk, so that others stand for election first.
	lowDiskFactor = 3
	// divergedFactor does the same for a diverged voter. If it still becomes leader, it sends heartbeats every tenth to
	// fifth of its own timeout. That is within the others' timeout, but succession may replace it sooner.
	divergedFactor = 4
	// electionWrites is how many writes of the vote store an election may take. It needs four in a row: the term and
	// the vote, first on the candidate and then on a voter.
	electionWrites = 5
	// maxSlowElection bounds the election timeout that a slow disk can cause.
	maxSlowElection = 15 * time.Second
)

// timers lengthens the library's heartbeat and election timeouts on a node that should stand for election last, and
// during an election on slow disks.
type timers struct {
	o       Options
	log     *slog.Logger
	replica *replica
	gate    *admission.Gate
	check   *statecheck.Check

	mu sync.Mutex // held while the timeouts are changed; guards voteWrite
	// voteWrite is how long the last write of a term or a vote took. It is 0 while there is a leader, so that each
	// election is timed by the disk as it is then.
	voteWrite time.Duration
}

// wroteVote is called after each write of the vote store. A candidate writes before it waits for votes.
func (t *timers) wroteVote(took time.Duration) {
	t.mu.Lock()
	t.voteWrite = took
	t.mu.Unlock()
	t.update()
}

// update gives the library the timeouts that fit this node's state.
func (t *timers) update() {
	instance := t.replica.raft.Load()
	if instance == nil {
		return
	}
	factor := t.factor()
	t.mu.Lock()
	defer t.mu.Unlock()
	if leader, _ := t.replica.leader(); leader != "" {
		t.voteWrite = 0
	}
	heartbeat := factor * t.o.HeartbeatTimeout
	// With a shorter timeout than the writes take, a candidate would give up each election just before it wins.
	election := max(factor*t.o.ElectionTimeout, min(electionWrites*t.voteWrite, maxSlowElection))
	if now := instance.ReloadableConfig(); now.HeartbeatTimeout == heartbeat && now.ElectionTimeout == election {
		return
	}
	err := t.replica.reload(func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout = heartbeat
		c.ElectionTimeout = election
	})
	if err != nil {
		t.log.Warn("could not change the timers", "error", err)
	}
}

// factor returns by how much this node's timeouts are longer than those of a healthy voter.
func (t *timers) factor() time.Duration {
	switch {
	case t.check.Diverged() != nil:
		return divergedFactor
	case t.gate.Disk().Low && !t.replica.leads():
		return lowDiskFactor
	}
	return 1
}
