package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
)

// transferPoll is how often a leader asks how far its successor is, and how often it checks for the new leader.
const transferPoll = 25 * time.Millisecond

// successors returns the voters that may get the leadership: the one named, or all others if to is "".
func (m *membership) successors(to string) ([]raft.Server, error) {
	if to == "" {
		voters := m.replica.otherVoters()
		if len(voters) == 0 {
			return nil, refused("there is no other voter that could lead")
		}
		return voters, nil
	}
	s, member := m.replica.server(to)
	if !member {
		return nil, notMember(to)
	}
	if s.Suffrage != raft.Voter {
		return nil, refused("node %s has no vote, so it can't lead: promote it first", to)
	}
	return []raft.Server{s}, nil
}

// noSuccessor returns the refusal of a transfer for which none of these voters is available.
func noSuccessor(voters []raft.Server) error {
	if len(voters) == 1 {
		return refused("node %s doesn't answer, or can't lead now: the leadership stays here", voters[0].ID)
	}
	return refused("no other voter answers: the leadership stays here")
}

// transferWhenCaughtUp is transfer for an operator's request, which can wait. The library only checks that the
// successor has the log, but a leader takes no writes until it has also applied it.
func (m *membership) transferWhenCaughtUp(ctx context.Context, to string) error {
	if to == m.roster.self.ID {
		return nil
	}
	voters, err := m.successors(to)
	if err != nil {
		return err
	}
	if err := m.awaitCatchUp(ctx, voters); err != nil {
		return err
	}
	return m.transfer(ctx, to)
}

// awaitCatchUp waits until one of the voters has caught up. It works in rounds, because under steady writes no follower
// ever has the newest entry (Raft dissertation 4.2.1): a voter has caught up once it applies, within an election
// timeout, all that this node had applied when the round began. ctx must have a deadline.
func (m *membership) awaitCatchUp(ctx context.Context, voters []raft.Server) error {
	// Leave time for the transfer itself, and for the refusal to reach the operator.
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(-min(time.Until(deadline)/2, m.o.ElectionTimeout)))
	defer cancel()
	var behind error
	var roundBegan time.Time
	var target uint64
	// Usually the first voter to answer has caught up. Only if it hasn't is a slow or silent one worth waiting for.
	for enough := 1; ; enough = len(voters) {
		if time.Since(roundBegan) > m.o.ElectionTimeout {
			roundBegan = time.Now()
			target, _ = m.state.Applied()
		}
		for id, p := range m.roster.progressOfSome(ctx, voters, enough) {
			if p.Diverged {
				continue
			}
			if p.Applied >= target && !p.Restoring {
				return nil
			}
			behind = refused("node %s is behind, and writes would stop until it has caught up: it has applied entry %d "+
				"of %d. The leadership stays here. Try again later, or allow the request more time", id, p.Applied, target)
		}
		if behind == nil && enough < len(voters) { // the first to answer may have diverged, so ask all before refusing
			continue
		}
		// Wait only if a voter has answered at all. One that is behind may be too busy to answer each time.
		if behind == nil {
			return noSuccessor(voters)
		}
		if !contract.Pause(ctx, transferPoll) {
			return behind
		}
		if err := m.ready(); err != nil {
			return err
		}
	}
}

// transfer gives the leadership to a voter, or to the best one if to is "". The library might
// choose a dead node, and a transfer must not fail (hashicorp/raft #696).
func (m *membership) transfer(ctx context.Context, to string) error {
	voters, err := m.successors(to)
	if err != nil {
		return err
	}
	progress := m.roster.progress(ctx, voters)
	var best *raft.Server
	for i, s := range voters {
		p, ok := progress[s.ID]
		if !ok || p.Restoring || p.Diverged {
			continue
		}
		if best == nil || p.leadsBetter(progress[best.ID]) {
			best = &voters[i]
		}
	}
	if best == nil {
		return noSuccessor(voters)
	}
	transfer := m.replica.raft.Load().LeadershipTransferToServer(best.ID, best.Address)
	if err := m.replica.wait(ctx, transfer); err != nil {
		if ctx.Err() != nil {
			return &contract.OutcomeUnknownError{Cause: err} // it may still be under way
		}
		return fmt.Errorf("%w: transfer to %s: %w", contract.ErrNotReady, best.ID, err)
	}
	return nil
}

// handOverAtStop transfers the leadership, and waits until the new leader has been heard from. The library reports
// success as soon as this node has stepped down. But the successor may still need this node's vote, and the other
// followers may still forward writes to this node, whose outcome a closed connection would make unknown.
func (l *leadership) handOverAtStop(ctx context.Context) {
	if !l.replica.leads() {
		return
	}
	l.transferLeadership(ctx)
	ctx, cancel := context.WithTimeout(ctx, l.o.ElectionTimeout)
	defer cancel()
	for {
		if leader, _ := l.replica.leader(); leader != "" || !contract.Pause(ctx, transferPoll) {
			return
		}
	}
}
