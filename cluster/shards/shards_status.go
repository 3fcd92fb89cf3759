package shards

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// statusTimeout bounds the status RPCs to all nodes. A node that doesn't respond in time is reported as
	// unreachable. A new TLS connection and its first RPC take four round trips, which may be 300 ms each.
	statusTimeout = 1500 * time.Millisecond
	// collectionsPage is how many collections countDocuments reads at once.
	collectionsPage = 1000
)

// statusResponse is a node's report on itself and its shard. Only a leader reports the progress of a migration.
type statusResponse struct {
	Node       status.NodeStatus `json:"node"`
	Members    []contract.Member `json:"members"` // of the shard
	Documents  uint64            `json:"documents"`
	Moved      uint64            `json:"moved,omitempty"`
	ToMove     uint64            `json:"to_move,omitempty"`
	MovedBytes uint64            `json:"moved_bytes,omitempty"`
	Closed     bool              `json:"closed,omitempty"` // see State.Closed
}

// shardStatuses returns the status of all shards. It queries all their nodes in parallel.
func (s *Shards) shardStatuses(ctx context.Context) ([]status.ShardStatus, error) {
	g, err := s.startedGroup()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	c := s.catalog.orInitial(g)
	all := make([]status.ShardStatus, len(c.GetShards()))
	var wait sync.WaitGroup
	for i, shard := range c.GetShards() {
		wait.Go(func() { all[i] = s.statusOf(ctx, shard) })
	}
	wait.Wait()
	// Leave out drained shards whose nodes have been stopped.
	return slices.DeleteFunc(all, func(s status.ShardStatus) bool {
		return s.State == status.ShardDrained && s.Term == 0
	}), nil
}

// statusOf queries all nodes of a shard and merges their reports.
func (s *Shards) statusOf(ctx context.Context, shard *command.Shard) status.ShardStatus {
	responses := make([]statusResponse, len(shard.GetNodes()))
	var wait sync.WaitGroup
	for i, n := range shard.GetNodes() {
		wait.Go(func() { responses[i] = s.fetchStatus(ctx, n) })
	}
	wait.Wait()
	out := s.catalog.countSlots(shard.GetName())
	out.Name = shard.GetName()
	out.ClusterID = shard.GetClusterId()
	out.State = strings.ToLower(shard.GetState().String())
	var best *statusResponse // the leader's report, or else the one with the highest term
	for i := range responses {
		report := &responses[i]
		if report.Node.Reachable && report.outranks(best) {
			best = report
		}
	}
	if best == nil {
		best = &statusResponse{}
		out.Error = "none of its nodes answers"
	} else if best.Node.Leader == "" {
		out.Error = "it has no leader"
	} else if best.Closed {
		out.Error = "it was recovered or restored, and is comparing its documents with those of the other shards"
	}
	out.Leader = best.Node.Leader
	out.Term = best.Node.Term
	out.Bytes = best.Node.DBBytes
	out.Documents = best.Documents
	out.Moved = best.Moved
	out.ToMove = best.ToMove
	out.MovedBytes = best.MovedBytes
	for _, report := range responses {
		n := report.Node
		if n.Reachable && n.AppliedIndex < best.Node.CommitIndex {
			n.Lag = best.Node.CommitIndex - n.AppliedIndex
		}
		// The catalog may lag. The best report knows which nodes were removed, and which have lost their vote along
		// with their disk.
		if len(best.Members) > 0 {
			at := slices.IndexFunc(best.Members, func(m contract.Member) bool { return m.ID == n.ID })
			if at < 0 {
				continue
			}
			member := best.Members[at]
			n.Voter = member.Voter
			n.AwaitsVote = !member.Voter && !member.Learner
		}
		out.Nodes = append(out.Nodes, n)
	}
	return out
}

func (r *statusResponse) leads() bool { return r.Node.Leader == r.Node.ID && r.Node.ID != "" }

// outranks reports whether r is a better source for the shard's status than other, which may be nil.
func (r *statusResponse) outranks(other *statusResponse) bool {
	if other == nil {
		return true
	}
	if r.leads() != other.leads() {
		return r.leads()
	}
	return r.Node.Term > other.Node.Term
}

// fetchStatus returns the report of a node of any shard, which may be this node. For an unreachable node, it returns
// what the catalog knows, with the error.
func (s *Shards) fetchStatus(ctx context.Context, n *command.Member) statusResponse {
	var out *statusResponse
	var err error
	if n.GetNodeId() == s.o.NodeID {
		out, err = s.onStatus(ctx, nil)
	} else {
		out = new(statusResponse)
		err = s.o.Endpoint.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), routeStatus, &empty{}, out)
	}
	if err == nil {
		return *out
	}
	return statusResponse{Node: status.NodeStatus{
		ID:       n.GetNodeId(),
		RaftAddr: n.GetRaftAddr(),
		HTTPAddr: n.GetHttpAddr(),
		Voter:    !n.GetLearner(),
		Role:     string(contract.Unknown),
		State:    status.StateStatus{Verdict: status.StateUnchecked},
		Storage:  status.StorageStatus{Stall: "none"},
		Errors:   []string{err.Error()},
	}}
}

// onStatus serves routeStatus. It also responds while the shard is excluded, so that the operator learns the reason.
func (s *Shards) onStatus(ctx context.Context, _ *empty) (*statusResponse, error) {
	g, err := s.startedGroup()
	if err != nil {
		return nil, err
	}
	out := &statusResponse{Node: g.LocalStatus(), Members: g.Members(), Closed: s.o.State.Closed()}
	out.Node.Storage.Options = nil
	out.Node.Errors = append([]string{}, out.Node.Errors...) // clients expect [] and not null
	s.addShardProblems(&out.Node)
	if out.leads() {
		out.Moved, out.ToMove, out.MovedBytes = s.migration.progress()
	}
	out.Documents, err = countDocuments(ctx, g)
	if err != nil {
		out.Node.Errors = append(out.Node.Errors, err.Error())
	}
	return out, nil
}

// countDocuments returns the number of documents in the local replica of this node's shard.
func countDocuments(ctx context.Context, g Group) (documents uint64, err error) {
	v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Local})
	if err != nil {
		return 0, err
	}
	defer v.Close()
	after := ""
	for {
		page, err := v.Collections(after, collectionsPage)
		if err != nil || len(page) == 0 {
			return documents, err
		}
		for _, c := range page {
			documents += c.Documents
		}
		after = page[len(page)-1].Name
	}
}

// addShardProblems adds to this node's status what its Raft group doesn't know: that its shard is excluded, that its
// copy of the catalog is stale, or that its migration waits for the operator.
func (s *Shards) addShardProblems(n *status.NodeStatus) {
	if err := s.catalog.excluded(); err != nil {
		n.Errors = append(n.Errors, err.Error())
	} else if age, stale := s.catalog.age(s.o.staleAfter); stale {
		n.StaleCatalog = true
		n.Errors = append(n.Errors, fmt.Sprintf("it has not reached shard %s for %v, so its copy of the catalog and "+
			"the tokens is stale", Default, age.Round(time.Second)))
	}
	if err := s.migration.blocked(); err != nil {
		n.Errors = append(n.Errors, err.Error())
	}
}
