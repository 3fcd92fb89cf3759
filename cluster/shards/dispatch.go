package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file chooses between the path for a cluster of one shard, which goes straight to the local Raft group, and the
// path for several shards. ProposeFor makes the same choice for writes. Callers never need to know which applies.

const (
	// readyTimeout bounds the look at the local state in Ready.
	readyTimeout = time.Second
	// newAddressTimeout is how long after its start a node is not ready while the catalog has its former address. It is
	// bounded because an outage of the default shard must not stop the others.
	newAddressTimeout = 5 * time.Second
)

// Ready returns nil if this node can serve clients, or the reason why it can't: its Raft group is not ready, or its
// shard is excluded, still joining, or drained, or the other shards don't know its new address yet.
func (s *Shards) Ready() error {
	g, err := s.servingGroup()
	if err != nil {
		return err
	}
	ready := g.Ready()
	if ready != nil && !errors.Is(ready, contract.ErrNoVote) || s.o.Name == Default {
		return ready
	}
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	own, err := s.servingView(ctx, g, contract.Consistency{Level: contract.Local})
	if err != nil {
		return err
	}
	own.Close()
	if time.Since(s.opened) < newAddressTimeout && s.hasNewAddress(g) {
		return fmt.Errorf("%w: the catalog doesn't have this node's new address yet", contract.ErrNotReady)
	}
	return ready
}

// hasNewAddress reports whether the catalog lists this node at another address than its Raft group does.
func (s *Shards) hasNewAddress(g Group) bool {
	listed, _ := findMember(s.catalog(), s.o.NodeID)
	return listed != nil && slices.ContainsFunc(g.Members(), func(m contract.Member) bool {
		return m.ID == s.o.NodeID && m.RaftAddr != listed.GetRaftAddr()
	})
}

// AdmitWrite is the admission check before a write's body is read. With several shards it admits every write, because
// only the body says which shard's leader has to decide.
func (s *Shards) AdmitWrite(w contract.Write, bytes int64, deletes bool) error {
	if s.Several() {
		return nil
	}
	g, err := s.startedGroup()
	if err != nil {
		return err
	}
	return g.AdmitWrite(w, bytes, deletes)
}

// View waits until this node may serve a read with consistency c, and returns a view of the whole cluster. Its position
// is that of this node's shard. The caller closes the view.
func (s *Shards) View(ctx context.Context, c contract.Consistency) (View, error) {
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	if !s.Several() {
		v, err := g.ReadView(ctx, c)
		if err != nil || !s.Several() {
			return v, err
		}
		v.Close() // a second shard joined during the wait, and documents may have moved there already
	}
	own, err := s.servingView(ctx, g, c)
	if err != nil {
		return nil, err
	}
	return s.clusterView(ctx, c, own), nil
}

// Search waits like View, and searches a collection in the whole cluster. q is normalized. The result is nil if the
// collection doesn't exist. index and term are the position of this node's shard.
//
// The errors are those of packages contract and snippet. During a rolling upgrade, contract.ErrOldRelease means that no
// node of some shard knows an option of the search yet.
func (s *Shards) Search(
	ctx context.Context, c contract.Consistency, collection string, q *snippet.Search,
) (result *snippet.SearchResult, index, term uint64, err error) {
	g, err := s.servingGroup()
	if err != nil {
		return nil, 0, 0, err
	}
	if !s.Several() {
		result, index, term, err = g.Search(ctx, c, collection, q)
		if err != nil || !s.Several() {
			return result, index, term, err
		}
		// A second shard joined during the search, and documents may have moved there already.
	}
	return s.distributedSearch(ctx, g, c, collection, q)
}

// servingView opens a view of this node's shard for a client's read. Every shard that may serve has all collections.
func (s *Shards) servingView(ctx context.Context, g Group, c contract.Consistency) (View, error) {
	own, err := g.ReadView(ctx, s.localConsistency(c))
	if err != nil {
		return nil, err
	}
	if err := s.checkServing(own); err != nil {
		own.Close()
		return nil, err
	}
	return own, nil
}

// Status returns the status of this node's Raft group, which groupStatus collects. With several shards, it adds the
// status of all shards, which it collects in parallel.
func (s *Shards) Status(
	ctx context.Context, groupStatus func(context.Context) (*wire.Status, error),
) (*wire.Status, error) {
	if !s.Several() {
		return groupStatus(ctx)
	}
	var (
		all       []wire.ShardStatus
		shardsErr error
		wait      sync.WaitGroup
	)
	wait.Go(func() { all, shardsErr = s.shardStatuses(ctx) }) // which has a timeout of its own
	status, err := groupStatus(ctx)
	wait.Wait()
	if err = errors.Join(err, shardsErr); err != nil {
		return nil, err
	}
	status.ClusterID, status.Shard, status.Shards = s.ClusterID(), s.o.Name, all
	s.addOwnShardProblems(status)
	return status, nil
}

// addOwnShardProblems completes the nodes that the Raft group has reported, like addShardProblems. For the other nodes
// it uses their reports in status.Shards.
func (s *Shards) addOwnShardProblems(status *wire.Status) {
	var reports []wire.NodeStatus
	for _, shard := range status.Shards {
		if shard.Name == s.o.Name {
			reports = shard.Nodes
		}
	}
	for i := range status.Nodes {
		n := &status.Nodes[i]
		at := slices.IndexFunc(reports, func(report wire.NodeStatus) bool { return report.ID == n.ID })
		if n.ID == s.o.NodeID {
			s.addShardProblems(n)
		} else if at >= 0 && reports[at].Reachable && n.Reachable {
			n.StaleCatalog, n.Errors = reports[at].StaleCatalog, reports[at].Errors
		}
	}
}
