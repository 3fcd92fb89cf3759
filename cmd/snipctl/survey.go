package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// surveyTimeout limits a survey. All nodes are asked in parallel, so dead ones delay it by no more
// than that.
const surveyTimeout = 900 * time.Millisecond

// view is the cluster as one endpoint sees it.
type view struct {
	endpoint string
	status   *wire.Status
	node     string // who answered
	err      error
	sent     time.Time
	rtt      time.Duration
}

// survey asks every endpoint for the cluster's status, in parallel, so that the result doesn't
// depend on a single node.
func (a *app) survey(ctx context.Context) []view {
	return a.surveyWithin(ctx, a.endpoints, surveyTimeout)
}

func (a *app) surveyWithin(ctx context.Context, endpoints []string, limit time.Duration) []view {
	views := make([]view, len(endpoints))
	var wait sync.WaitGroup
	for i, endpoint := range endpoints {
		wait.Go(func() { views[i] = a.ask(ctx, endpoint, limit) })
	}
	wait.Wait()
	return views
}

func (a *app) ask(ctx context.Context, endpoint string, limit time.Duration) view {
	v := view{endpoint: endpoint}
	v.err = a.onceWithin(ctx, endpoint, limit, func(ctx context.Context, cl *client.Client) error {
		v.sent = time.Now()
		status, meta, err := cl.Status(ctx)
		v.rtt = time.Since(v.sent)
		v.status = status
		v.node = meta.Node
		return err
	})
	return v
}

// once calls one endpoint without retries, which would delay the whole table.
func (a *app) once(ctx context.Context, endpoint string, call func(context.Context, *client.Client) error) error {
	return a.onceWithin(ctx, endpoint, surveyTimeout, call)
}

func (a *app) onceWithin(
	ctx context.Context, endpoint string, limit time.Duration, call func(context.Context, *client.Client) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, min(a.timeout, limit))
	defer cancel()
	o := a.clientOptions()
	var first error
	o.OnRetry = func(e client.RetryEvent) {
		first = e.Err
		cancel()
	}
	cl, err := client.New([]string{endpoint}, o)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := call(ctx, cl); err != nil {
		return cmp.Or(first, err)
	}
	return nil
}

// merge combines several views into one status. Of a cluster with shards, its nodes are those of all.
//
//   - An endpoint that didn't answer and that no view knows becomes a node without an id.
//   - The view of another cluster's node is ignored, and reported as an error of that node.
func merge(views []view) (*wire.Status, error) {
	home := homeCluster(views)
	var members, foreign, silent []view
	for _, v := range views {
		switch {
		case v.err != nil:
			silent = append(silent, v)
		case v.foreign(home):
			foreign = append(foreign, v)
		case v.original(views) != nil:
			// Skip a second node that uses a member's id. The real member's errors already mention it.
		default:
			members = append(members, v)
		}
	}
	out := combine(members)
	if len(out.Nodes) == 0 {
		var lastErr error
		if len(silent) > 0 {
			lastErr = silent[len(silent)-1].err
		}
		return nil, fmt.Errorf("no endpoint returned the cluster's status: %w", lastErr)
	}
	shards := combineShards(members)
	if outside := outsiders(members, shards); len(shards) > 1 || len(shards) == 1 && len(outside) > 0 {
		out.Shards, out.Leader, out.Term, out.Nodes = shards, shards[0].Leader, shards[0].Term, outside
		for _, s := range shards {
			out.Nodes = append(out.Nodes, s.Nodes...)
		}
	}
	for _, v := range silent {
		if !knownEndpoint(out.Nodes, v.endpoint) {
			out.Nodes = append(out.Nodes,
				wire.NodeStatus{ID: "?", HTTPAddr: v.endpoint, Role: "unknown", Errors: []string{remote.Cause(v.err)}})
		}
	}
	for _, v := range foreign {
		addForeign(out, v, home)
	}
	slices.SortStableFunc(out.Nodes, func(x, y wire.NodeStatus) int { return strings.Compare(x.ID, y.ID) })
	return out, nil
}

// combine combines the views of one cluster, or of one shard:
//
//   - For a node, its own view comes first, then any view in which it is reachable.
//   - The leader is that of the highest term, because an old leader behind a partition still
//     considers itself the leader.
//   - The leader's view says which nodes are voters. A node that got an empty disk doesn't know yet that it lost its
//     vote.
func combine(views []view) *wire.Status {
	out := &wire.Status{Nodes: []wire.NodeStatus{}}
	known := map[string]int{}
	own := map[string]bool{}
	for _, v := range views {
		if out.ClusterID == "" || v.status.Term > out.Term || v.status.Term == out.Term && out.Leader == "" {
			out.ClusterID = v.status.ClusterID
			out.Leader = v.status.Leader
			out.Term = v.status.Term
			out.BackupNode = v.status.BackupNode
		}
		out.FormatLevel = max(out.FormatLevel, v.status.FormatLevel)
		for _, node := range v.status.Nodes {
			at, ok := known[node.ID]
			if !ok {
				at = len(out.Nodes)
				known[node.ID] = at
				out.Nodes = append(out.Nodes, wire.NodeStatus{ID: node.ID})
			}
			self := node.ID == v.node
			if self || !own[node.ID] && (!ok || !out.Nodes[at].Reachable) {
				out.Nodes[at] = node
				own[node.ID] = own[node.ID] || self
			}
		}
	}
	for _, v := range views {
		if v.node != out.Leader || v.status.Term != out.Term {
			continue
		}
		for _, node := range v.status.Nodes {
			n := &out.Nodes[known[node.ID]]
			n.Voter, n.AwaitsVote = node.Voter, node.AwaitsVote
		}
	}
	setLag(out)
	return out
}

// homeCluster returns the cluster that most endpoints belong to; in a tie, the first. A cluster
// that was replaced by a recovery is the last choice. It returns "" if no node has a cluster.
func homeCluster(views []view) string {
	count, home := map[string]int{}, ""
	for _, v := range views {
		if v.err != nil || v.status.ClusterID == "" {
			continue
		}
		if replacedBy(views, v.status.ClusterID) == "" {
			count[v.status.ClusterID] += len(views)
		}
		count[v.status.ClusterID]++
	}
	for _, v := range views {
		if v.err == nil && count[v.status.ClusterID] > count[home] {
			home = v.status.ClusterID
		}
	}
	return home
}

// replacedBy returns the recovered cluster that has replaced this one, or "".
func replacedBy(views []view, cluster string) string {
	for _, v := range views {
		if v.err == nil && slices.Index(v.status.Lineage, cluster) > 0 {
			return v.status.Lineage[0]
		}
	}
	return ""
}

// foreign reports whether the view is of another cluster's node. A new node has no cluster and
// isn't foreign.
func (v view) foreign(home string) bool {
	return v.err == nil && v.status.ClusterID != "" && v.status.ClusterID != home
}

// original detects a node that uses another member's id. If the other nodes reach a member with the id of v's node at a
// different address, original returns that member. Otherwise it returns nil.
func (v view) original(views []view) *wire.NodeStatus {
	own := v.statusOf(v.node)
	if own == nil {
		return nil
	}
	for _, other := range views {
		n := other.statusOf(v.node)
		if n == nil || other.node == v.node || !n.Reachable || n.RaftAddr == own.RaftAddr {
			continue
		}
		sameGroup := other.status.ClusterID == v.status.ClusterID && other.status.Shard == v.status.Shard
		if sameGroup || v.status.ClusterID == "" {
			return n
		}
	}
	return nil
}

// statusOf returns what the view says about a node of its shard, or nil.
func (v view) statusOf(id string) *wire.NodeStatus {
	if v.err != nil {
		return nil
	}
	at := slices.IndexFunc(v.status.Nodes, func(n wire.NodeStatus) bool { return n.ID == id })
	if at < 0 {
		return nil
	}
	return &v.status.Nodes[at]
}

// addForeign adds a node of another cluster, or replaces the member with the same id.
func addForeign(out *wire.Status, v view, home string) {
	line := wire.NodeStatus{ID: v.node, HTTPAddr: v.endpoint, Role: "unknown"}
	for _, n := range v.status.Nodes {
		if n.ID == v.node {
			line = n
		}
	}
	line.Lag = 0 // behind another leader
	line.Errors = append([]string{fmt.Sprintf("it belongs to cluster %s, not to %s", v.status.ClusterID, home)},
		line.Errors...)
	if at := slices.IndexFunc(out.Nodes, func(n wire.NodeStatus) bool { return n.ID == line.ID }); at >= 0 {
		out.Nodes[at] = line
		return
	}
	out.Nodes = append(out.Nodes, line)
}

// oneCluster returns an error if the endpoints belong to different clusters or to one that was
// replaced.
func oneCluster(views []view) error {
	home := homeCluster(views)
	if next := replacedBy(views, home); next != "" {
		return fmt.Errorf("cluster %s was replaced by %s, which was recovered from it: use the new cluster's nodes as "+
			"endpoints, and start the other nodes with empty data directories to join it", home, next)
	}
	var foreign []string
	for _, v := range views {
		if v.foreign(home) {
			foreign = append(foreign, fmt.Sprintf("%s at %s belongs to %s", v.node, v.endpoint, v.status.ClusterID))
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	return fmt.Errorf("the endpoints belong to different clusters: this is %s, but %s",
		home, strings.Join(foreign, ", "))
}

// newest returns the view with the leader of the highest term, in the cluster of most endpoints.
func newest(views []view) (view, error) {
	if _, err := merge(views); err != nil {
		return view{}, err
	}
	home := homeCluster(views)
	best := view{}
	for _, v := range views {
		if v.err != nil || v.foreign(home) {
			continue
		}
		if best.status == nil || v.status.Leader != "" && (best.status.Leader == "" || v.status.Term > best.status.Term) {
			best = v
		}
	}
	return best, nil
}

// setLag computes the lag from the highest commit index of all nodes, because a follower's own
// may be old.
func setLag(s *wire.Status) {
	var commit uint64
	for _, n := range s.Nodes {
		if n.Reachable && n.Term == s.Term {
			commit = max(commit, n.CommitIndex)
		}
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Reachable && commit > n.AppliedIndex {
			n.Lag = commit - n.AppliedIndex
		}
	}
}

func knownEndpoint(nodes []wire.NodeStatus, endpoint string) bool {
	return slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool { return sameAddress(n.HTTPAddr, endpoint) })
}

// unasked returns the addresses of the nodes in the status that were not surveyed.
func unasked(s *wire.Status, views []view) []string {
	var out []string
	for _, n := range s.Nodes {
		asked := slices.ContainsFunc(views, func(v view) bool {
			return sameAddress(v.endpoint, n.HTTPAddr) || v.err == nil && v.node == n.ID && v.original(views) == nil
		})
		if n.HTTPAddr != "" && !asked {
			out = append(out, n.HTTPAddr)
		}
	}
	return out
}

func sameAddress(a, b string) bool {
	plain := func(s string) string {
		s = strings.TrimRight(s, "/")
		if _, rest, ok := strings.Cut(s, "://"); ok {
			return rest
		}
		return s
	}
	return plain(a) == plain(b)
}
