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
	"github.com/snipdb/snipdb/httpapi/wire"
)

// standing knows the reasons for which this node must not serve.
type standing struct {
	identity *identity
	state    StateMachine
	search   *bootstrap.Search
	check    *statecheck.Check
	log      *slog.Logger
	tenure   tenure

	closing atomic.Bool
	// successor is the cluster that replaced this node's, or nil.
	successor atomic.Pointer[successor]
	// claim is a cluster that was made from the data of this node's, and may have replaced it.
	claim atomic.Pointer[claim]
	// copied is a lineage by which this node's cluster replaces a copy of it, or nil.
	copied atomic.Pointer[contract.Lineage]
	// prevails is true once this node has met the cluster that its own one replaces.
	prevails atomic.Bool
	// notMember is why this node is not a member, or nil.
	notMember atomic.Pointer[error]
	// joinVerdict is the result of asking the join addresses, or nil before the first time.
	joinVerdict atomic.Pointer[joinVerdict]
}

// A recovery or a restored backup makes a new cluster of one node (Recover). The members of the old
// cluster may come back, or may never have been gone: then the new one is a copy. Two clusters must not
// accept writes for the same data. The one that has had a leader for longer goes on:
//
//   - If the old cluster has had a leader since before the recovery, it goes on.
//   - Otherwise the new one has replaced it.
//
// A node learns the other cluster's times from its identity, at the join addresses and those of the
// members. A node whose cluster doesn't go on stops serving for good (invariant M4): it records that on
// disk, and stops Raft.
//
// The lineage of a cluster names those that it replaces. It is in every handshake, so that nodes learn
// it that can't ask. A new cluster doesn't show it there before it has met the old one.

// successor is the cluster that replaced this node's. It is in identity.json.
type successor struct {
	Lineage contract.Lineage `json:"lineage"`
	Node    string           `json:"node"` // from which this node knows it
	// HTTPAddr is that node's API, if this node has asked it.
	HTTPAddr string `json:"http_addr,omitempty"`
}

// claim is a successor if this node's cluster had no leader yet at that time.
type claim struct {
	successor
	made time.Time
}

// identityNow returns what decides between this node's cluster and another one.
func (s *standing) identityNow() wire.Identity {
	return wire.Identity{
		ClusterID:   s.identity.clusterID(),
		Lineage:     s.lineage(),
		LedMs:       s.tenure.length().Milliseconds(),
		RecoveredMs: s.recoveredFor().Milliseconds(),
	}
}

// lineage returns the newest lineage that this node knows.
func (s *standing) lineage() contract.Lineage {
	if next := s.successor.Load(); next != nil {
		return next.Lineage
	}
	if l := s.copied.Load(); l != nil {
		return *l
	}
	own, older := s.identity.clusterID(), s.state.Replaces()
	if own == "" || len(older) == 0 {
		return nil
	}
	return append(contract.Lineage{own}, older...)
}

// recoveredFor is how long ago the cluster was made from the data of the next one in its lineage. 0 if that isn't
// known: then it is certain that it replaced the others.
func (s *standing) recoveredFor() time.Duration {
	at := s.identity.record().RecoveredAt
	if at.IsZero() || s.successor.Load() != nil || s.copied.Load() != nil {
		return 0
	}
	return max(time.Since(at), time.Millisecond) // the clock may have been set back
}

// shownLineage is what handshakes have. Whoever reads it there stops without asking.
func (s *standing) shownLineage() contract.Lineage {
	if s.recoveredFor() != 0 && !s.prevails.Load() {
		return nil
	}
	return s.lineage()
}

// met compares this node's cluster with that of another node. It returns the cluster that replaces this
// one, or nil. tell is true if the other node must learn that its cluster was replaced.
func (s *standing) met(other wire.Identity) (next *successor, tell bool) {
	self := s.identityNow()
	own, theirs := contract.Lineage(self.Lineage), contract.Lineage(other.Lineage)
	found := successor{Lineage: theirs, Node: other.NodeID, HTTPAddr: other.HTTPAddr}
	switch {
	case s.successor.Load() != nil:
	case bootstrap.Replaces(other, self) && other.RecoveredMs != 0 && self.LedMs < 0:
		// The others may know of a leader that was there all the time.
		made := time.Now().Add(-time.Duration(other.RecoveredMs) * time.Millisecond)
		s.claim.Store(&claim{successor: found, made: made})
	case bootstrap.Replaces(other, self):
		return &found, false
	case theirs.Replaces(self.ClusterID):
		lineage := theirs.WithNewest(self.ClusterID)
		s.copied.Store(&lineage)
	case !own.Replaces(other.ClusterID), theirs.Replaces(other.ClusterID):
	case !bootstrap.Replaces(self, other):
		found.Lineage = own.WithNewest(other.ClusterID)
		return &found, false
	case other.LedMs >= 0:
		s.prevails.Store(true)
		return nil, true
	}
	return nil, false
}

// replaced returns an error if this node's cluster was replaced.
func (s *standing) replaced() error {
	if next := s.successor.Load(); next != nil {
		return s.replacedBy(next)
	}
	return nil
}

// claimed returns an error while a new cluster may have replaced this one.
func (s *standing) claimed() error {
	c := s.claim.Load()
	if c == nil {
		return nil
	}
	if s.tenure.length() > time.Since(c.made) {
		s.claim.CompareAndSwap(c, nil)
		return nil
	}
	return s.replacedBy(&c.successor)
}

func (s *standing) replacedBy(next *successor) error {
	own, other := s.identity.clusterID(), next.Lineage[0]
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
func (s *standing) removed() error {
	if err := s.replaced(); err != nil {
		return err
	}
	if why := s.notMember.Load(); why != nil {
		return *why
	}
	return nil
}

func (s *standing) setNotMember(why error) {
	if why == nil {
		s.notMember.Store(nil)
		return
	}
	if before := s.notMember.Swap(&why); before == nil || (*before).Error() != why.Error() {
		s.log.Error("this node is not a member of its cluster", "reason", why)
	}
}

// serves returns an error if this node must not serve anything.
func (s *standing) serves() error {
	if s.closing.Load() {
		return contract.ErrShutdown
	}
	if err := s.replaced(); err != nil {
		return err
	}
	if err := s.claimed(); err != nil {
		return err
	}
	return s.check.Diverged()
}

// represents returns an error if this node must not serve writes, or reads other than local ones.
func (s *standing) represents() error {
	if err := s.serves(); err != nil {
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
func (s *standing) notRunning() error {
	if s.closing.Load() {
		return contract.ErrShutdown
	}
	if err := s.replaced(); err != nil {
		return err
	}
	stage, _ := s.search.Stage()
	return fmt.Errorf("%w: %s", contract.ErrNotReady, stage)
}
