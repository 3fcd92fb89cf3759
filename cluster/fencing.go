package cluster

import (
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/bootstrap"
	"github.com/snipdb/snipdb/cluster/internal/statecheck"
	"github.com/snipdb/snipdb/cluster/status"
)

// fencingState holds the reasons for which this node is fenced off, which means that it must not serve: it is
// closing, its state has diverged, it was removed, its cluster was replaced, or its join addresses belong to another
// cluster.
type fencingState struct {
	identity *identity
	state    StateMachine
	search   *bootstrap.Search
	check    *statecheck.Check
	log      *slog.Logger
	uptime   leaderUptime

	closing atomic.Bool
	// successor is the cluster that replaced this node's, or nil.
	successor atomic.Pointer[successor]
	// challenger is a cluster that was recovered from this cluster's data and may have replaced it, or nil.
	challenger atomic.Pointer[challenger]
	// winningLineage is set once this node has met a copy of its cluster that lost to it. The lineage names the copy
	// as replaced, so that the copy's nodes stop when they see it in a handshake.
	winningLineage atomic.Pointer[contract.Lineage]
	// replacedOld is true once this node has met the old cluster from which its own was recovered, and its own has won.
	replacedOld atomic.Bool
	// notMember is why this node is not a member, or nil.
	notMember atomic.Pointer[error]
	// joinVerdict is the result of asking the join addresses, or nil before the first time.
	joinVerdict atomic.Pointer[joinVerdict]
}

// Split-brain protection after a recovery.
//
// A recovery or a restored backup creates a new cluster of one node (Recover). The members of the old cluster may
// come back, or may never have been gone, in which case the new cluster is only a copy. Two clusters must not accept
// writes for the same data, so the cluster with the longer leader uptime (leaderUptime) wins:
//
//   - If the old cluster has had a leader since before the recovery, the old cluster wins.
//   - Otherwise the new cluster has replaced the old one.
//
// A node learns the other cluster's uptime and time of recovery from the identities that it polls at its join
// addresses and its members' addresses. A node whose cluster loses is fenced for good (invariant M4): it records that
// on disk, and stops Raft.
//
// A cluster's lineage names the clusters that it replaces. The lineage is in every handshake, so nodes that can't
// poll the other cluster learn of it too. A new cluster leaves its lineage out of handshakes until it has met the old
// cluster and won.

// successor is the cluster that replaced this node's. It is in identity.json.
type successor struct {
	Lineage contract.Lineage `json:"lineage"`
	Node    string           `json:"node"` // from which this node knows it
	// HTTPAddr is the API of Node. It is empty if the lineage came from a handshake.
	HTTPAddr string `json:"http_addr,omitempty"`
}

// challenger is a recovered cluster that this node has met while it knew no leader. It is the successor unless this
// node's cluster turns out to have had a leader since before recoveredAt.
type challenger struct {
	successor
	recoveredAt time.Time
}

// clusterIdentity returns the fields of this node's identity that decide a conflict with another cluster.
func (s *fencingState) clusterIdentity() status.Identity {
	return status.Identity{
		ClusterID:   s.identity.clusterID(),
		Lineage:     s.lineage(),
		LedMs:       s.uptime.duration().Milliseconds(),
		RecoveredMs: s.sinceRecovery().Milliseconds(),
	}
}

// lineage returns the newest lineage that this node knows.
func (s *fencingState) lineage() contract.Lineage {
	if next := s.successor.Load(); next != nil {
		return next.Lineage
	}
	if l := s.winningLineage.Load(); l != nil {
		return *l
	}
	own := s.identity.clusterID()
	older := s.state.Replaces()
	if own == "" || len(older) == 0 {
		return nil
	}
	return append(contract.Lineage{own}, older...)
}

// sinceRecovery returns how long ago this cluster was recovered from the next one in its lineage. It returns 0 if the
// time is unknown or the conflict is already decided. To other nodes, 0 means that the lineage is final.
func (s *fencingState) sinceRecovery() time.Duration {
	at := s.identity.record().RecoveredAt
	if at.IsZero() || s.successor.Load() != nil || s.winningLineage.Load() != nil {
		return 0
	}
	return max(time.Since(at), time.Millisecond) // the clock may have been set back
}

// shownLineage returns the lineage for handshakes. A node that finds its cluster replaced there stops without further
// checks, so the lineage is withheld while the old cluster might still win.
func (s *fencingState) shownLineage() contract.Lineage {
	if s.sinceRecovery() != 0 && !s.replacedOld.Load() {
		return nil
	}
	return s.lineage()
}

// compareCluster decides the conflict, if there is one, between this node's cluster and that of another node. next is
// the cluster that replaces this node's, or nil. notify is true if the other node must be told that its cluster was
// replaced.
func (s *fencingState) compareCluster(other status.Identity) (next *successor, notify bool) {
	self := s.clusterIdentity()
	own := contract.Lineage(self.Lineage)
	theirs := contract.Lineage(other.Lineage)
	winner := successor{Lineage: theirs, Node: other.NodeID, HTTPAddr: other.HTTPAddr}
	if s.successor.Load() != nil {
		return nil, false // this node is fenced already
	}

	// The other cluster was recovered from this one, and this node can't show a leader since before the recovery.
	if bootstrap.Replaces(other, self) {
		lineageIsFinal := other.RecoveredMs == 0
		knowsLeader := self.LedMs >= 0
		if lineageIsFinal || knowsLeader {
			return &winner, false
		}
		// This node knows no leader now, but other members may know that there has been one all along.
		recoveredAt := time.Now().Add(-time.Duration(other.RecoveredMs) * time.Millisecond)
		s.challenger.Store(&challenger{successor: winner, recoveredAt: recoveredAt})
		return nil, false
	}
	// The other cluster was recovered from this one, which has had a leader all along. So the other is only a copy.
	if theirs.Replaces(self.ClusterID) {
		lineage := theirs.WithNewest(self.ClusterID)
		s.winningLineage.Store(&lineage)
		return nil, false
	}

	// There is no conflict if this cluster wasn't recovered from the other, or if the other node knows already that its
	// cluster was replaced.
	if !own.Replaces(other.ClusterID) || theirs.Replaces(other.ClusterID) {
		return nil, false
	}
	// This cluster was recovered from the other, which has had a leader all along. So this one is the copy.
	if !bootstrap.Replaces(self, other) {
		winner.Lineage = own.WithNewest(other.ClusterID)
		return &winner, false
	}
	// The old cluster has a leader now, but can't show one since before the recovery, so it loses. A node that knows no
	// leader proves nothing, because other members may know more.
	if other.LedMs >= 0 {
		s.replacedOld.Store(true)
		return nil, true
	}
	return nil, false
}

// replaced returns an error if this node's cluster was replaced.
func (s *fencingState) replaced() error {
	if next := s.successor.Load(); next != nil {
		return s.replacedBy(next)
	}
	return nil
}

// challenged returns an error while it is undecided whether a recovered cluster has replaced this node's.
func (s *fencingState) challenged() error {
	c := s.challenger.Load()
	if c == nil {
		return nil
	}
	// This node has learned that its cluster has had a leader since before the recovery, so the challenger is a copy.
	if s.uptime.duration() > time.Since(c.recoveredAt) {
		s.challenger.CompareAndSwap(c, nil)
		return nil
	}
	return s.replacedBy(&c.successor)
}

func (s *fencingState) replacedBy(next *successor) error {
	own := s.identity.clusterID()
	other := next.Lineage[0]
	why := fmt.Sprintf("a recovery replaced cluster %s with %s", own, other)
	if slices.Contains(s.state.Replaces(), other) {
		why = fmt.Sprintf("cluster %s, of whose data this node has a copy, has had a leader all the time", other)
	}
	return fmt.Errorf("%w: node %s says that %s: to join cluster %s, stop this node, move its data directory "+
		"away, and start it again with --join; to go on with this node's data instead, stop all nodes of cluster "+
		"%s and run `snipdb recover` on this one",
		contract.ErrReplaced, next.Node, why, other, other)
}

// removed returns an error if this node is not a member: its cluster was replaced, it was removed,
// or another node has its id.
func (s *fencingState) removed() error {
	if err := s.replaced(); err != nil {
		return err
	}
	if why := s.notMember.Load(); why != nil {
		return *why
	}
	return nil
}

func (s *fencingState) setNotMember(why error) {
	if why == nil {
		s.notMember.Store(nil)
		return
	}
	if before := s.notMember.Swap(&why); before == nil || (*before).Error() != why.Error() {
		s.log.Error("this node is not a member of its cluster", "reason", why)
	}
}

// checkServing returns an error if this node must not serve anything, not even local reads.
func (s *fencingState) checkServing() error {
	if s.closing.Load() {
		return contract.ErrShutdown
	}
	if err := s.replaced(); err != nil {
		return err
	}
	if err := s.challenged(); err != nil {
		return err
	}
	return s.check.Diverged()
}

// checkMember returns an error if this node must not serve writes, or reads other than local ones.
func (s *fencingState) checkMember() error {
	if err := s.checkServing(); err != nil {
		return err
	}
	if err := s.removed(); err != nil {
		return err
	}
	if v := s.joinVerdict.Load(); v != nil && v.stops != "" {
		return fmt.Errorf("%w: %s", contract.ErrForeign, v.stops)
	}
	return nil
}

// notRunning returns the error for everything that needs Raft while Raft doesn't run. Other nodes
// get it too, so it must not quote another node: if two nodes wait for each other, the texts would
// grow forever.
func (s *fencingState) notRunning() error {
	if s.closing.Load() {
		return contract.ErrShutdown
	}
	if err := s.replaced(); err != nil {
		return err
	}
	stage, _ := s.search.Stage()
	return fmt.Errorf("%w: %s", contract.ErrNotReady, stage)
}
