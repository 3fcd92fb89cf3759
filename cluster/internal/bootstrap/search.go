package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/poll"
	"github.com/snipdb/snipdb/cluster/status"
)

const (
	// pollInterval is how often a new node asks its join addresses, with jitter.
	pollInterval = 300 * time.Millisecond
	// identifyTimeout bounds how long an address may take to answer.
	identifyTimeout = time.Second
	// logEvery bounds how often the log says that the search goes on.
	logEvery = 10 * time.Second
)

// Server is one of the cluster's initial voters.
type Server struct {
	ID   string `json:"id"`
	Addr string `json:"addr"`
}

// Node is what the search needs of the node that it runs for.
type Node interface {
	// ClusterID is the cluster that the node belongs to, or empty.
	ClusterID() string
	// Settled is true when the search is over: the node runs Raft as part of its cluster, or
	// its cluster was replaced.
	Settled() bool
	// Identify fetches the identity of the node at a join address. If that node has the same id as this one, the
	// error is a *contract.MembershipError. The identity's Shard is set if the node belongs to another shard, which
	// was bootstrapped after this node's shard. The identity is empty for a node that doesn't count.
	Identify(ctx context.Context, url string) (status.Identity, error)
	// Join asks a member to add this node to the cluster, and starts Raft.
	Join(ctx context.Context, member status.Identity) error
	// SendClaim sends a claim to another new node.
	SendClaim(ctx context.Context, to Server, c *Claim) error
	// StartRaft starts Raft, so that this node can vote for the one that bootstraps the cluster.
	StartRaft() error
	// Pin makes the node a member of the cluster that it agreed to bootstrap.
	Pin(cluster string) error
	// Bootstrap stores the claim and bootstraps the cluster.
	Bootstrap(ctx context.Context, cluster string, voters []Server) error
}

// Options configure a Search.
type Options struct {
	Self Server
	// Learner nodes can't bootstrap a cluster, only join one.
	Learner bool
	// Expect is how many new nodes form a cluster. 0: only join one.
	Expect int
	// Join are the addresses to ask. This node's own may be among them.
	Join   []string
	Logger *slog.Logger
}

// Search finds a cluster for a new node.
type Search struct {
	o         Options
	node      Node
	log       *slog.Logger
	state     atomic.Pointer[state]
	agreement agreement
	// agreed is true once this node has agreed to another node's claim.
	agreed atomic.Bool
}

type state struct {
	stage string
	err   error
}

// New returns a Search that does nothing until Run.
func New(node Node, o Options) *Search {
	s := &Search{o: o, node: node, log: o.Logger}
	s.state.Store(&state{stage: "starting"})
	return s
}

// Stage says what the node waits for. The error says what prevents it, and may quote other
// nodes.
func (s *Search) Stage() (stage string, err error) {
	now := s.state.Load()
	return now.stage, now.err
}

// Run searches until the node is settled or the context ends.
func (s *Search) Run(ctx context.Context) {
	var logged time.Time
	for {
		stage, err := s.step(ctx)
		if s.node.Settled() {
			return
		}
		s.state.Store(&state{stage: stage, err: err})
		if time.Since(logged) >= logEvery {
			logged = time.Now()
			s.logState(stage, err)
		}
		if !contract.Pause(ctx, pollInterval/2+rand.N(pollInterval)) {
			return
		}
	}
}

// logState logs a refusal as an error, because an operator must act on it. Everything else may
// solve itself.
func (s *Search) logState(stage string, err error) {
	var refused *contract.MembershipError
	switch {
	case err == nil:
		s.log.Info("looking for the cluster", "state", stage)
	case errors.As(err, &refused):
		s.log.Error("this node can't join the cluster", "state", stage, "error", err)
	default:
		s.log.Info("looking for the cluster", "state", stage, "error", err)
	}
}

// pollResult is what the join addresses answered.
type pollResult struct {
	members  []status.Identity // nodes that belong to a cluster
	clusters []string          // their clusters
	voters   []Server          // new nodes that may bootstrap a cluster, this one included
	newer    string            // a cluster that replaced the one of some nodes
	shard    string            // another shard, whose existence proves that the cluster exists
	silent   error             // why some addresses did not answer
}

// step asks the join addresses, and then joins or bootstraps a cluster if it can. It returns what
// the node waits for.
func (s *Search) step(ctx context.Context) (stage string, err error) {
	found, err := s.poll(ctx)
	if err != nil {
		return "looking for the cluster", err
	}
	own := s.node.ClusterID()
	agreed, valid := s.agreement.current()
	switch {
	case len(found.clusters) > 1:
		return "looking for the cluster", fmt.Errorf("the join addresses belong to %d different clusters",
			len(found.clusters))
	case len(found.clusters) == 1:
		return s.joinCluster(ctx, found.clusters[0], found.members)
	case found.newer != "":
		return "waiting for a member of cluster " + found.newer, found.silent
	case own != "":
		return "waiting for a member of cluster " + own, found.silent
	case found.shard != "":
		return "waiting for a member of the default shard", errors.Join(&contract.MembershipError{Detail: fmt.Sprintf(
			"the join addresses have a node of shard %s, so the cluster is there already: start this node with "+
				"--shard %[1]s, or name a running node of the default shard in --join. If all of those have lost "+
				"their data, restore that shard from a backup", found.shard)}, found.silent)
	case s.o.Expect == 0 || s.o.Learner:
		return "waiting for a member of a cluster at the join addresses", found.silent
	case agreed != "" && valid:
		return "forming the cluster", nil
	case len(found.voters) > s.o.Expect:
		return "forming the cluster", fmt.Errorf("%d new nodes are at the join addresses, "+
			"--bootstrap-expect is %d: the two must agree on all nodes. "+
			"Stop the nodes that only join until the others have formed the cluster",
			len(found.voters), s.o.Expect)
	case len(found.voters) < s.o.Expect:
		return fmt.Sprintf("waiting for %d nodes to form the cluster, %d are here", s.o.Expect,
			len(found.voters)), found.silent
	}
	slices.SortFunc(found.voters, func(a, b Server) int { return strings.Compare(a.ID, b.ID) })
	if lowest := found.voters[0].ID; lowest != s.o.Self.ID {
		return "waiting for node " + lowest + " to form the cluster", nil
	}
	return "forming the cluster", s.claim(ctx, found.voters)
}

func (s *Search) joinCluster(
	ctx context.Context, cluster string, members []status.Identity,
) (stage string, err error) {
	own := s.node.ClusterID()
	agreed, _ := s.agreement.current()
	if own != "" && own != cluster {
		return "joining", fmt.Errorf("this node belongs to cluster %s, the join addresses to %s: correct "+
			"--join, or empty the data directory", own, cluster)
	}
	if agreed == cluster {
		// This node agreed to bootstrap this cluster, so it has a vote there. It would lose that if
		// it joined like a new node.
		return "forming the cluster", s.node.Pin(cluster)
	}
	var errs []error
	for _, m := range members {
		err := s.node.Join(ctx, m)
		if err == nil {
			return "joining cluster " + cluster, nil
		}
		errs = append(errs, fmt.Errorf("join by node %s: %w", m.NodeID, err))
	}
	return "joining cluster " + cluster, errors.Join(errs...)
}

// poll asks all join addresses at once who they are.
func (s *Search) poll(ctx context.Context) (pollResult, error) {
	ctx, cancel := poll.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	type answer struct {
		id  status.Identity
		err error
	}
	answers := make(chan answer, len(s.o.Join))
	for _, url := range s.o.Join {
		go func() {
			id, err := s.node.Identify(ctx, url)
			answers <- answer{id, err}
		}()
	}
	var nodes []status.Identity
	var silent []string
	for range s.o.Join {
		a := <-answers
		var refused *contract.MembershipError
		known := func(o status.Identity) bool { return o.NodeID == a.id.NodeID }
		switch {
		case errors.As(a.err, &refused):
			return pollResult{}, a.err
		case a.err != nil:
			silent = append(silent, a.err.Error())
		case a.id.NodeID != "" && a.id.NodeID != s.o.Self.ID && !slices.ContainsFunc(nodes, known):
			nodes = append(nodes, a.id)
		}
	}
	found := s.classify(nodes)
	if len(silent) > 0 {
		slices.Sort(silent) // so that the text is the same every time
		found.silent = errors.New(strings.Join(silent, "; "))
	}
	if s.o.Expect == 1 && len(nodes) == 0 && found.silent != nil {
		// This node would form a cluster alone, so it must know who is at each address.
		return pollResult{}, found.silent
	}
	return found, nil
}

// Replaces reports whether the cluster of node has replaced the cluster of old. It has if it was recovered from old's
// data, unless old's cluster has had a leader ever since before that recovery: then node's cluster is only a copy.
func Replaces(node, old status.Identity) bool {
	return contract.Lineage(node.Lineage).Replaces(old.ClusterID) &&
		(node.RecoveredMs == 0 || old.LedMs <= node.RecoveredMs)
}

// classify sorts the nodes into members of clusters and possible initial voters.
func (s *Search) classify(nodes []status.Identity) pollResult {
	found := pollResult{voters: []Server{s.o.Self}}
	for _, n := range nodes {
		replaces := func(o status.Identity) bool { return Replaces(o, n) }
		switch at := slices.IndexFunc(nodes, replaces); {
		case at >= 0:
			found.newer = nodes[at].Lineage[0]
		case n.ClusterID != "":
			found.members = append(found.members, n)
			if !slices.Contains(found.clusters, n.ClusterID) {
				found.clusters = append(found.clusters, n.ClusterID)
			}
		case n.Shard != "":
			found.shard = max(found.shard, n.Shard) // max, so that the choice is deterministic
		case !n.Learner:
			found.voters = append(found.voters, Server{ID: n.NodeID, Addr: n.RaftAddr})
		}
	}
	return found
}
