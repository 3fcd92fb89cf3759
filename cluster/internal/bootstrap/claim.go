package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// claimTTL is how long a node that agreed to a claim agrees to no other one.
	claimTTL = 15 * time.Second
	// claimTimeout bounds the wait for a response to a claim. The other node starts Raft first,
	// which needs a few fsyncs on a disk that may be busy.
	claimTimeout = 5 * time.Second
)

// Claim asks a new node to bootstrap a cluster together with others.
type Claim struct {
	ClusterID string   `json:"cluster_id"`
	Claimer   string   `json:"claimer"`
	Expect    int      `json:"expect"`
	Servers   []Server `json:"servers"`
}

// agreement is the claim that this node has agreed to, its own or another node's. It is only
// in memory: if the claimer dies before it has stored the claim, the agreement expires, and
// another node may send a claim.
type agreement struct {
	mu      sync.Mutex
	claimer string
	cluster string
	until   time.Time
}

// agree binds this node to a claim, unless it is bound to another one.
func (a *agreement) agree(claimer, cluster string, ttl time.Duration) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cluster != "" && a.cluster != cluster && time.Now().Before(a.until) {
		return fmt.Errorf("this node agreed to a claim of %s until %s", a.claimer, a.until.Format(time.TimeOnly))
	}
	a.claimer, a.cluster, a.until = claimer, cluster, time.Now().Add(ttl)
	return nil
}

// current returns the cluster of the claim, and whether it is still binding.
func (a *agreement) current() (cluster string, valid bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.cluster, time.Now().Before(a.until)
}

// own returns the cluster of this node's own claim, "" if there is none. Every attempt uses the
// same cluster, so that nodes that agreed to an earlier one can agree again.
func (a *agreement) own(self string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.claimer != self {
		return ""
	}
	return a.cluster
}

// claim bootstraps a cluster if all others agree.
func (s *Search) claim(ctx context.Context, voters []Server) error {
	cluster := s.agreement.own(s.o.Self.ID)
	if cluster == "" {
		cluster = uuid.New().String()
	}
	if err := s.agreement.agree(s.o.Self.ID, cluster, claimTTL); err != nil {
		return err
	}
	if err := s.SendClaims(ctx, cluster, voters); err != nil {
		_ = s.agreement.agree(s.o.Self.ID, cluster, 0) // this node may now agree to another claim
		return err
	}
	s.log.Info("forming the cluster", "cluster", cluster, "voters", len(voters))
	return s.node.Bootstrap(ctx, cluster, voters)
}

// SendClaims asks all other initial voters at once, and returns nil if every one agreed.
func (s *Search) SendClaims(ctx context.Context, cluster string, voters []Server) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	claim := &Claim{ClusterID: cluster, Claimer: s.o.Self.ID, Expect: s.o.Expect, Servers: voters}
	errs := make([]error, len(voters))
	var wg sync.WaitGroup
	for i, f := range voters {
		if f.ID == s.o.Self.ID {
			continue
		}
		wg.Go(func() {
			if err := s.node.SendClaim(ctx, f, claim); err != nil {
				errs[i] = fmt.Errorf("node %s did not agree to form the cluster: %w", f.ID, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// OnClaim agrees to the claim of another node, if this node is new and sees the
// same initial voters.
func (s *Search) OnClaim(caller string, c *Claim) error {
	refuse := func(format string, args ...any) error {
		return &contract.MembershipError{Detail: fmt.Sprintf(format, args...)}
	}
	if len(c.Servers) == 0 {
		return refuse("the claim names no voters")
	}
	lowest := slices.MinFunc(c.Servers, func(a, b Server) int { return strings.Compare(a.ID, b.ID) })
	own := s.node.ClusterID()
	switch {
	case own != "" && own == c.ClusterID:
		return nil // the claim was sent again
	case own != "":
		return refuse("node %s belongs to cluster %s already", s.o.Self.ID, own)
	case caller != c.Claimer || lowest.ID != c.Claimer:
		return refuse("node %s may not form the cluster, only %s may", c.Claimer, lowest.ID)
	case s.o.Learner || s.o.Expect != c.Expect:
		return refuse("node %s was started with other flags: --bootstrap-expect %d, learner %t", s.o.Self.ID,
			s.o.Expect, s.o.Learner)
	case !slices.Contains(c.Servers, s.o.Self) || len(c.Servers) != c.Expect:
		return refuse("node %s at %s is not among the %d voters that the claim names", s.o.Self.ID,
			s.o.Self.Addr, len(c.Servers))
	}
	if err := s.agreement.agree(c.Claimer, c.ClusterID, claimTTL); err != nil {
		return refuse("%v", err)
	}
	// This comes first, so that Raft never sees any cluster but the one agreed to.
	s.agreed.Store(true)
	// From now on this node answers when the claimer asks for its vote.
	return s.node.StartRaft()
}

// AdmitCluster decides on a connection from a member of a cluster, while this node has none.
// While Raft doesn't run, every cluster may send requests. Once it runs, only the cluster that
// this node agreed to bootstrap may connect.
func (s *Search) AdmitCluster(id string, raftRuns bool) error {
	if !raftRuns && !s.agreed.Load() {
		return nil
	}
	if agreed, _ := s.agreement.current(); agreed != id {
		return fmt.Errorf("this node did not agree to join cluster %s", id)
	}
	return s.node.Pin(id)
}
