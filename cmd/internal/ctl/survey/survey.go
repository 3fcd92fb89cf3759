// Package survey merges what the nodes say about their cluster into one status. cli.Session.Survey asks them.
package survey

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// View is the cluster as one endpoint sees it.
type View struct {
	Endpoint string
	Status   *wire.Status
	Node     string // who answered
	Err      error
	Sent     time.Time
	RTT      time.Duration
}

// Merge combines several views into one status. Of a cluster with shards, its nodes are those of all.
//
//   - An endpoint that didn't answer and that no view knows becomes a node without an id.
//   - The view of another cluster's node is ignored, and reported as an error of that node.
func Merge(views []View) (*wire.Status, error) {
	home := HomeCluster(views)
	var members, foreign, silent []View
	for _, v := range views {
		switch {
		case v.Err != nil:
			silent = append(silent, v)
		case v.foreign(home):
			foreign = append(foreign, v)
		case v.Original(views) != nil:
			// Skip a second node that uses a member's id. The real member's errors already mention it.
		default:
			members = append(members, v)
		}
	}
	out := combine(members)
	if len(out.Nodes) == 0 {
		var lastErr error
		if len(silent) > 0 {
			lastErr = silent[len(silent)-1].Err
		}
		return nil, fmt.Errorf("no endpoint returned the cluster's status: %w", lastErr)
	}
	shards := CombineShards(members)
	if outside := outsiders(members, shards); len(shards) > 1 || len(shards) == 1 && len(outside) > 0 {
		out.Shards, out.Leader, out.Term, out.Nodes = shards, shards[0].Leader, shards[0].Term, outside
		for _, s := range shards {
			out.Nodes = append(out.Nodes, s.Nodes...)
		}
	}
	for _, v := range silent {
		if !knownEndpoint(out.Nodes, v.Endpoint) {
			out.Nodes = append(out.Nodes,
				wire.NodeStatus{ID: "?", HTTPAddr: v.Endpoint, Role: "unknown", Errors: []string{remote.Cause(v.Err)}})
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
func combine(views []View) *wire.Status {
	out := &wire.Status{Nodes: []wire.NodeStatus{}}
	known := map[string]int{}
	own := map[string]bool{}
	for _, v := range views {
		if out.ClusterID == "" || v.Status.Term > out.Term || v.Status.Term == out.Term && out.Leader == "" {
			out.ClusterID = v.Status.ClusterID
			out.Leader = v.Status.Leader
			out.Term = v.Status.Term
			out.BackupNode = v.Status.BackupNode
		}
		out.FormatLevel = max(out.FormatLevel, v.Status.FormatLevel)
		for _, node := range v.Status.Nodes {
			at, ok := known[node.ID]
			if !ok {
				at = len(out.Nodes)
				known[node.ID] = at
				out.Nodes = append(out.Nodes, wire.NodeStatus{ID: node.ID})
			}
			self := node.ID == v.Node
			if self || !own[node.ID] && (!ok || !out.Nodes[at].Reachable) {
				out.Nodes[at] = node
				own[node.ID] = own[node.ID] || self
			}
		}
	}
	for _, v := range views {
		if v.Node != out.Leader || v.Status.Term != out.Term {
			continue
		}
		for _, node := range v.Status.Nodes {
			n := &out.Nodes[known[node.ID]]
			n.Voter, n.AwaitsVote = node.Voter, node.AwaitsVote
		}
	}
	setLag(out)
	return out
}

// HomeCluster returns the cluster that most endpoints belong to; in a tie, the first. A cluster
// that was replaced by a recovery is the last choice. It returns "" if no node has a cluster.
func HomeCluster(views []View) string {
	count, home := map[string]int{}, ""
	for _, v := range views {
		if v.Err != nil || v.Status.ClusterID == "" {
			continue
		}
		if replacedBy(views, v.Status.ClusterID) == "" {
			count[v.Status.ClusterID] += len(views)
		}
		count[v.Status.ClusterID]++
	}
	for _, v := range views {
		if v.Err == nil && count[v.Status.ClusterID] > count[home] {
			home = v.Status.ClusterID
		}
	}
	return home
}

// replacedBy returns the recovered cluster that has replaced this one, or "".
func replacedBy(views []View, cluster string) string {
	for _, v := range views {
		if v.Err == nil && slices.Index(v.Status.Lineage, cluster) > 0 {
			return v.Status.Lineage[0]
		}
	}
	return ""
}

// foreign reports whether the view is of another cluster's node. A new node has no cluster and
// isn't foreign.
func (v View) foreign(home string) bool {
	return v.Err == nil && v.Status.ClusterID != "" && v.Status.ClusterID != home
}

// Original detects a node that uses another member's id. If the other nodes reach a member with the id of v's node at a
// different address, it returns that member. Otherwise it returns nil.
func (v View) Original(views []View) *wire.NodeStatus {
	own := v.statusOf(v.Node)
	if own == nil {
		return nil
	}
	for _, other := range views {
		n := other.statusOf(v.Node)
		if n == nil || other.Node == v.Node || !n.Reachable || n.RaftAddr == own.RaftAddr {
			continue
		}
		sameGroup := other.Status.ClusterID == v.Status.ClusterID && other.Status.Shard == v.Status.Shard
		if sameGroup || v.Status.ClusterID == "" {
			return n
		}
	}
	return nil
}

// statusOf returns what the view says about a node of its shard, or nil.
func (v View) statusOf(id string) *wire.NodeStatus {
	if v.Err != nil {
		return nil
	}
	at := slices.IndexFunc(v.Status.Nodes, func(n wire.NodeStatus) bool { return n.ID == id })
	if at < 0 {
		return nil
	}
	return &v.Status.Nodes[at]
}

// addForeign adds a node of another cluster, or replaces the member with the same id.
func addForeign(out *wire.Status, v View, home string) {
	line := wire.NodeStatus{ID: v.Node, HTTPAddr: v.Endpoint, Role: "unknown"}
	if own := v.statusOf(v.Node); own != nil {
		line = *own
	}
	line.Lag = 0 // behind another leader
	line.Errors = append([]string{fmt.Sprintf("it belongs to cluster %s, not to %s", v.Status.ClusterID, home)},
		line.Errors...)
	if at := slices.IndexFunc(out.Nodes, func(n wire.NodeStatus) bool { return n.ID == line.ID }); at >= 0 {
		out.Nodes[at] = line
		return
	}
	out.Nodes = append(out.Nodes, line)
}

// OneCluster returns an error if the endpoints belong to different clusters or to one that was
// replaced.
func OneCluster(views []View) error {
	home := HomeCluster(views)
	if next := replacedBy(views, home); next != "" {
		return fmt.Errorf("cluster %s was replaced by %s, which was recovered from it: use the new cluster's nodes as "+
			"endpoints, and start the other nodes with empty data directories to join it", home, next)
	}
	var foreign []string
	for _, v := range views {
		if v.foreign(home) {
			foreign = append(foreign, fmt.Sprintf("%s at %s belongs to %s", v.Node, v.Endpoint, v.Status.ClusterID))
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	return fmt.Errorf("the endpoints belong to different clusters: this is %s, but %s",
		home, strings.Join(foreign, ", "))
}

// Newest returns the view with the leader of the highest term, in the cluster of most endpoints.
func Newest(views []View) (View, error) {
	if _, err := Merge(views); err != nil {
		return View{}, err
	}
	home := HomeCluster(views)
	best := View{}
	for _, v := range views {
		if v.Err != nil || v.foreign(home) {
			continue
		}
		if best.Status == nil ||
			v.Status.Leader != "" && (best.Status.Leader == "" || v.Status.Term > best.Status.Term) {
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
	return slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool { return SameAddress(n.HTTPAddr, endpoint) })
}

// Unasked returns the addresses of the nodes in the status that were not surveyed.
func Unasked(s *wire.Status, views []View) []string {
	var out []string
	for _, n := range s.Nodes {
		asked := slices.ContainsFunc(views, func(v View) bool {
			return SameAddress(v.Endpoint, n.HTTPAddr) || v.Err == nil && v.Node == n.ID && v.Original(views) == nil
		})
		if n.HTTPAddr != "" && !asked {
			out = append(out, n.HTTPAddr)
		}
	}
	return out
}

// SameAddress reports whether two base URLs name the same host and port.
func SameAddress(a, b string) bool {
	plain := func(s string) string {
		s = strings.TrimRight(s, "/")
		if _, rest, ok := strings.Cut(s, "://"); ok {
			return rest
		}
		return s
	}
	return plain(a) == plain(b)
}

// IsOfMember reports whether v is a response from a member of the cluster. It is false for a node of another cluster,
// and for a second node that uses a member's id.
func (v View) IsOfMember(views []View) bool {
	return v.Err == nil && !v.foreign(HomeCluster(views)) && v.Original(views) == nil
}

// MemberViews returns one view of each node of the cluster that has responded.
func MemberViews(views []View) (members []View) {
	for _, v := range views {
		known := slices.ContainsFunc(members, func(m View) bool { return m.Node == v.Node })
		if !known && v.IsOfMember(views) {
			members = append(members, v)
		}
	}
	return members
}

// EndpointOf returns the address of a node; "" if it isn't known.
func EndpointOf(views []View, status *wire.Status, node string) string {
	for _, v := range views { // an endpoint is reachable from here, an advertised address may not be
		if v.Err == nil && v.Node == node {
			return v.Endpoint
		}
	}
	for _, n := range status.Nodes {
		if n.ID == node {
			return n.HTTPAddr
		}
	}
	return ""
}

// IDs returns the ids of the nodes that meet a condition.
func IDs(nodes []wire.NodeStatus, meets func(wire.NodeStatus) bool) (ids []string) {
	for _, n := range nodes {
		if meets(n) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Reachable counts the nodes that are reachable.
func Reachable(nodes []wire.NodeStatus) int {
	return len(IDs(nodes, func(n wire.NodeStatus) bool { return n.Reachable }))
}
