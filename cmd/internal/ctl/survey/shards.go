package survey

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// CombineShards merges the nodes' reports about the cluster's shards, using combine for each shard. Drained shards that
// no longer respond are left out.
func CombineShards(views []View) []wire.ShardStatus {
	var all []wire.ShardStatus
	reports := map[string][]View{} // by shard
	for _, v := range views {
		for _, s := range v.Status.Shards {
			at := slices.IndexFunc(all, func(other wire.ShardStatus) bool { return other.Name == s.Name })
			if at < 0 {
				at = len(all)
				all = append(all, s)
			}
			if all[at].Error != "" && s.Error == "" { // prefer the report of a node that can reach the shard
				all[at] = s
			}
			// For the node's own shard, its full status has more detail. For another shard, it only passes on what it
			// has heard, so the report doesn't count as that of a member.
			report := v
			if s.Name != v.Status.Shard {
				report.Node = ""
				report.Status = &wire.Status{
					ClusterID: v.Status.ClusterID, Leader: s.Leader, Term: s.Term, Nodes: s.Nodes,
				}
			}
			reports[s.Name] = append(reports[s.Name], report)
		}
	}
	for i := range all {
		s := &all[i]
		combined := combine(reports[s.Name])
		s.Leader = combined.Leader
		s.Term = combined.Term
		s.Nodes = combined.Nodes
	}
	return all
}

// ShardStatuses returns the status of each shard, or just s if the cluster has one shard.
func ShardStatuses(s *wire.Status) []*wire.Status {
	if len(s.Shards) == 0 {
		return []*wire.Status{s}
	}
	var all []*wire.Status
	for _, shard := range s.Shards {
		all = append(all, &wire.Status{Shard: shard.Name, Leader: shard.Leader, Term: shard.Term, Nodes: shard.Nodes})
	}
	for _, n := range s.Nodes {
		if n.ID == "?" { // an endpoint that didn't respond, and whose shard is unknown
			all[0].Nodes = append(all[0].Nodes, n)
		}
	}
	return all
}

// Leaders returns the leader of each shard that has one.
func Leaders(s *wire.Status) []string {
	var ids []string
	for _, part := range ShardStatuses(s) {
		if part.Leader != "" {
			ids = append(ids, part.Leader)
		}
	}
	return ids
}

// CheckLeaders returns an error unless the cluster, or each of its shards, has a leader.
func CheckLeaders(s *wire.Status) error {
	if len(s.Shards) == 0 && s.Leader == "" {
		return errors.New("there is no leader")
	}
	var errs []error
	for _, shard := range s.Shards {
		if shard.Error != "" || shard.Leader == "" {
			reason := cmp.Or(shard.Error, "it has no leader")
			errs = append(errs, fmt.Errorf("shard %s can't serve: %s", shard.Name, reason))
		}
	}
	return errors.Join(errs...)
}

// CheckCatalogs returns an error if a node's copy of the catalog is stale.
func CheckCatalogs(s *wire.Status) error {
	stale := IDs(s.Nodes, func(n wire.NodeStatus) bool { return n.StaleCatalog })
	if len(stale) == 0 {
		return nil
	}
	return fmt.Errorf("the catalog is stale on %s: shard default can't be reached from there, and revoked tokens "+
		"still work", strings.Join(stale, ", "))
}

// outsiders returns the nodes that were asked and whose shard is not one of these, because it was removed or has not
// joined yet.
func outsiders(views []View, shards []wire.ShardStatus) (nodes []wire.NodeStatus) {
	for _, v := range views {
		listed := slices.ContainsFunc(shards, func(s wire.ShardStatus) bool { return s.Name == v.Status.Shard })
		outside := v.Status.Shard != "" && !listed
		if own := v.statusOf(v.Node); outside && own != nil {
			nodes = append(nodes, *own)
		}
	}
	return nodes
}

// ShardOf returns the shard of a node; "" if it has none.
func ShardOf(s *wire.Status, node string) string {
	for _, shard := range s.Shards {
		if slices.ContainsFunc(shard.Nodes, func(n wire.NodeStatus) bool { return n.ID == node }) {
			return shard.Name
		}
	}
	return ""
}
