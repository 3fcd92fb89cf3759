package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
)

// Succession starts an election as soon as a majority of the voters has lost the leader. On its own, hashicorp/raft
// takes about twice as long as the leader's lease, even if the leader's process is gone: each follower checks its timer
// only every one to two heartbeat timeouts, and refuses its vote until then. The technique here is a pre-vote of our
// own, followed by the last step of a leadership transfer. Every voting follower runs these steps (look):
//
//  1. Detect. The leader counts as lost after a silence that is clearly longer than the recent gaps between its
//     heartbeats (silenceLimit). If a Raft connection closes and the leader's port then refuses a new one, the process
//     is gone, and the leader counts as lost at once.
//  2. Publish. The follower waits until its log is stored, and records a candidacy: its last log position, and a
//     handicap such as a low disk. Any further request from the leader withdraws the candidacy.
//  3. Choose. The follower polls the other voters' candidacies. It is the successor if a majority has lost the leader
//     of the same term, no other voter already stands, and its own candidacy is the best. The most recent log wins,
//     then the lowest handicap, then the lowest id. A fenced node never stands.
//  4. Announce. Unless all other voters have reported the loss, a better one may notice it at this very moment. So the
//     successor marks its candidacy as standing, and polls once more. As in Dekker's algorithm, either it sees the
//     other candidacy, or the other voter sees the announcement.
//  5. Stand. The successor sends TimeoutNow to its own Raft. The voters treat the election as a leadership transfer,
//     and so vote although their timers haven't expired. Meanwhile forwarder holds the clients' writes.
//
// Succession decides only when an election starts. Raft's rules still decide who wins, so a mistake here costs an
// election, and never an entry. A follower that is cut off finds no majority in step 3, and can't depose a healthy
// leader. A node stands at most once in a term. If that election fails, for example because two distant voters both
// stood, the library's timers take over (succession_timers.go).
//
// Shorter timeouts in the library would be simpler. But they would shorten the leader's lease too, and so depose a
// leader whose followers merely respond late, as they do with slow disks.

// successionPoll is how often a follower that has lost its leader asks the other voters.
const successionPoll = 25 * time.Millisecond

// busyPause is how long a busy machine may pause a healthy leader, whatever the heartbeat timeout is.
const busyPause = 500 * time.Millisecond

// succession watches the leader on behalf of one follower.
type succession struct {
	o       Options
	log     *slog.Logger
	replica *replica
	roster  *roster
	fencing *fencingState
	gate    *admission.Gate
	disk    *timedStore

	// stoodIn is the last term whose leader this node has tried to succeed. Only run uses it.
	stoodIn uint64
}

// candidacy is what a follower that has lost its leader tells the other voters.
type candidacy struct {
	// Term is that of the lost leader.
	Term uint64 `json:"term"`
	// LastTerm and LastIndex are the position of the follower's last entry.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Handicap is 0 for a follower that could take writes at once, and higher for one that would make a worse leader.
	Handicap int `json:"handicap,omitempty"`
	// Stands means that the follower starts the election. With five voters, a better one may notice the loss only
	// afterwards, and must not split the vote.
	Stands bool `json:"stands,omitempty"`
}

// The handicaps of a candidacy. Nodes only compare these numbers, so releases may differ in what each one means.
const (
	handicapBacklog = iota + 1 // it has much of its log still to apply
	handicapDiskLow
	handicapMayFillDisk // its disk is low, and its backlog is heavy
	handicapFenced      // it must not lead
)

// compare is positive if c's node should stand rather than other's. The log comes first, as in Raft's rule for votes,
// because a voter refuses a candidate whose log is behind its own.
func (c *candidacy) compare(other *candidacy) int {
	return cmp.Or(
		cmp.Compare(c.LastTerm, other.LastTerm),
		cmp.Compare(c.LastIndex, other.LastIndex),
		cmp.Compare(other.Handicap, c.Handicap),
	)
}

// leastSilence is the lower bound of silenceLimit. The library sends a heartbeat a tenth to a fifth of the heartbeat
// timeout after the response to the previous one, so a near and healthy leader is never silent for a third of it.
func (o Options) leastSilence() time.Duration {
	return min(max(busyPause, o.HeartbeatTimeout/3), o.leaderLease())
}

// silenceLimit returns after how long a silence a follower has lost its leader.
//
// Distance, packet loss and a lack of CPU time lengthen the gaps between heartbeats, so the limit keeps the margin of
// leastSilence over the longest gap that was measured. The lease is the upper bound, because a leader that hasn't
// reached a majority for that long steps down anyway.
func (o Options) silenceLimit(longestGap time.Duration) time.Duration {
	return min(max(o.leastSilence(), longestGap*5/3), o.leaderLease())
}

// run watches the leader until the context ends. While the leader is well, it wakes about twice a second.
func (s *succession) run(ctx context.Context) {
	for {
		s.replica.waitIfAlone(ctx)
		pause := s.look(ctx)
		select {
		case <-ctx.Done():
			return
		case <-s.replica.silence.streamClosed:
		case <-time.After(pause):
		}
	}
}

// look checks whether this node has lost its leader, and stands for election if it is the successor. It returns the
// time until the next check.
func (s *succession) look(ctx context.Context) (pause time.Duration) {
	term := s.replica.term()
	leader, at := s.replica.otherLeader()
	if leader == "" || term == s.stoodIn || !s.replica.isVoter() {
		return s.o.leastSilence()
	}
	silence := s.replica.silence.read()
	left := s.o.silenceLimit(silence.longestGap) - silence.length
	if left > 0 && s.replica.silence.lossIn(term) == nil {
		if !silence.hungUp {
			return min(left, s.o.leastSilence()) // the limit may fall meanwhile
		}
		// A leader whose port refuses connections has no process any more, so there is nothing to wait for.
		if !s.refusesConnections(ctx, at, left) {
			return successionPoll
		}
	}
	if s.disk.waiting() > 0 { // the leader's last entries are still being stored, so the log's end isn't known yet
		return successionPoll
	}
	own := s.ownCandidacy(term)
	if !s.replica.silence.noteLoss(silence, own) {
		return successionPoll
	}
	successor, allLost := s.isSuccessor(ctx, leader, own)
	if !successor {
		return successionPoll
	}
	standing := *own
	standing.Stands = true
	if !allLost {
		// A better voter may notice the loss at this very moment, so announce first and ask again.
		s.replica.silence.noteLoss(silence, &standing)
		successor, _ = s.isSuccessor(ctx, leader, own)
	}
	// Asking took time. Check again, because the library obeys TimeoutNow in any term, even as the leader. It forgets
	// the leader as soon as its own timer fires, or another candidate's request arrives.
	now, _ := s.replica.otherLeader()
	if !successor || now != leader || s.replica.term() != term || !s.replica.silence.noteLoss(silence, &standing) {
		s.replica.silence.noteLoss(silence, own) // withdraws the announcement
		return successionPoll
	}
	s.stoodIn = term
	processRaftMetrics().counters[lostLeaderKey].Inc()
	s.log.Warn("a majority has lost the leader: this node stands for election", "leader", leader, "term", term)
	s.replica.standForElection(ctx, s.roster.self.RaftAddr, s.o.ElectionTimeout)
	return successionPoll
}

// refusesConnections reports whether nothing listens at the leader's port. If the leader answers there, it hasn't hung
// up for good, and isn't tried again. Any other failure proves nothing.
func (s *succession) refusesConnections(ctx context.Context, leader raft.ServerAddress, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// Forget the hang-up before the attempt, so that another one during the attempt counts.
	s.replica.silence.setHungUp(false)
	id, addr := splitAddress(leader)
	err := s.roster.endpoint.Ping(ctx, addr, id)
	if err != nil {
		s.replica.silence.setHungUp(true)
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// ownCandidacy returns this node's candidacy for a term. It stays the same while the log does, so that all voters
// compare the same values, and only one of them stands.
func (s *succession) ownCandidacy(term uint64) *candidacy {
	last := s.replica.raft.Load().LastIndex()
	if known := s.replica.silence.lossIn(term); known != nil && known.LastIndex == last {
		return known
	}
	own := &candidacy{Term: term, LastIndex: last}
	applied, appliedTerm := s.replica.state.Applied()
	entry := new(raft.Log)
	if err := s.replica.entries.GetLog(last, entry); err == nil {
		own.LastTerm = entry.Term
	} else { // a snapshot has replaced the whole log
		own.LastTerm = appliedTerm
	}
	isLow := !s.gate.MayLead()
	isHeavy := s.replica.isHeavy(applied, last)
	switch {
	case s.fencing.checkMember() != nil:
		own.Handicap = handicapFenced
	case isLow && isHeavy:
		own.Handicap = handicapMayFillDisk
	case isLow:
		own.Handicap = handicapDiskLow
	case s.replica.entries.BytesSince(applied) > promoteGap || isHeavy:
		own.Handicap = handicapBacklog
	}
	return own
}

// isSuccessor asks the voters, and reports whether a majority has lost the leader and this node is the best of them.
// The lowest id breaks a tie. allLost is true if every voter besides the leader has lost it.
func (s *succession) isSuccessor(ctx context.Context, leader string, own *candidacy) (successor, allLost bool) {
	if own.Handicap == handicapFenced {
		return false, false
	}
	others := s.replica.otherVoters()
	voters := len(others) + 1
	others = slices.DeleteFunc(others, func(server raft.Server) bool { return string(server.ID) == leader })
	lost := 1
	// Another voter may be as silent as the leader. One that is left out can't outvote a majority that this node's log
	// satisfies.
	for id, p := range s.roster.progressOfSome(ctx, others, voters/2) {
		if p.Candidacy == nil || p.Candidacy.Term != own.Term {
			continue
		}
		lost++
		if p.Candidacy.Stands || cmp.Or(p.Candidacy.compare(own), cmp.Compare(s.replica.id, string(id))) > 0 {
			return false, false
		}
	}
	return lost > voters/2, lost == len(others)+1
}
