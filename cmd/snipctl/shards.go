package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) shardsCommand() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "shards",
		Short: "Show the shards of the cluster, and what moves between them",
		Long: `Shows each shard's share of the data, and the progress of moves between shards.

SLOTS  how many of the 256 hash slots the shard holds
BYTES  the size of its data on one node

The exit code is 5 if a shard has no leader or doesn't respond.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			show := func() error { return a.showShards(cmd.Context()) }
			if !watch {
				return show()
			}
			return a.watch(cmd.Context(), show)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until interrupted")
	drain := &cobra.Command{
		Use:   "drain SHARD",
		Short: "Move all data of a shard to the others",
		Long: `Moves all data of a shard to the others, in the background. Clients notice nothing. "snipctl shards"
shows the progress. When the shard is drained, stop its nodes.`,
	}
	drain.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		if _, err := cl.DrainShard(ctx, args[0]); err != nil {
			return err
		}
		return a.changed("draining", args[0])
	})
	cmd.AddCommand(drain, a.removeShardCommand())
	return cmd
}

func (a *app) removeShardCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "remove SHARD",
		Short: "Give up a dead shard and its documents",
		Long: `Gives up a shard whose nodes are gone for good. Its documents are lost, the other shards take its
slots, and its nodes serve nothing if they come back. Without --force, the command only says what
would be lost. If the shard has a backup, restore it instead. If it is running, drain it.`,
	}
	cmd.Flags().BoolVar(&force, "force", false, "remove the shard, although its documents are lost")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		var opts []client.WriteOption
		if force {
			opts = append(opts, client.Force())
		}
		if _, err := cl.RemoveShard(ctx, args[0], opts...); err != nil {
			return err
		}
		return a.changed("removed", args[0])
	})
	return cmd
}

func (a *app) showShards(ctx context.Context) error {
	views := a.survey(ctx)
	status, err := merge(views)
	if err != nil {
		return &exitError{exitUnavailable, err}
	}
	shards := status.Shards
	if len(shards) == 0 { // merge leaves out the shards if there is only one
		shards = combineShards(slices.DeleteFunc(views, func(v view) bool { return v.err != nil }))
	}
	if len(shards) == 0 {
		return errors.New("the cluster has no shards: each node has all data")
	}
	if err := a.print(shards, shardsTable(shards)); err != nil {
		return err
	}
	if err := checkLeaders(&wire.Status{Shards: shards}); err != nil {
		return &exitError{exitUnavailable, err}
	}
	return nil
}

func shardsTable(shards []wire.ShardStatus) *table {
	t := newTable("SHARD", "STATE", "NODES", "LEADER", ">SLOTS", ">DOCUMENTS", ">BYTES", "MOVING", "ERROR")
	for _, s := range shards {
		up := 0
		for _, n := range s.Nodes {
			if n.Reachable {
				up++
			}
		}
		documents := "-"
		bytes := "-"
		if up > 0 { // otherwise the sizes are unknown, and 0 would suggest that the data is lost
			documents = fmt.Sprint(s.Documents)
			bytes = display.Size(s.Bytes)
		}
		t.add(s.Name, s.State, fmt.Sprintf("%d of %d", up, len(s.Nodes)), orDash(s.Leader), s.Slots, documents, bytes,
			orDash(moving(s)), orDash(cmp.Or(s.Error, obstaclesToMoving(s))))
	}
	return t
}

// obstaclesToMoving returns the errors of the leader of a shard whose slots are leaving. The leader moves the
// documents, so only it knows what holds them up.
func obstaclesToMoving(s wire.ShardStatus) string {
	at := slices.IndexFunc(s.Nodes, func(n wire.NodeStatus) bool { return n.ID == s.Leader })
	if s.Leaving == 0 || at < 0 {
		return ""
	}
	return strings.Join(s.Nodes[at].Errors, "; ")
}

// moving describes the slots that are moving from and to a shard.
func moving(s wire.ShardStatus) string {
	var parts []string
	if s.Leaving > 0 {
		parts = append(parts, fmt.Sprintf(
			"%d slots leave: %d of about %d documents moved", s.Leaving, s.Moved, s.Moved+s.ToMove))
	}
	if s.Arriving > 0 {
		parts = append(parts, fmt.Sprintf("%d slots arrive", s.Arriving))
	}
	return strings.Join(parts, "; ")
}

// combineShards merges the nodes' reports about the cluster's shards, using combine for each shard. Drained shards that
// no longer respond are left out.
func combineShards(views []view) []wire.ShardStatus {
	var all []wire.ShardStatus
	reports := map[string][]view{} // by shard
	for _, v := range views {
		for _, s := range v.status.Shards {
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
			if s.Name != v.status.Shard {
				report.node = ""
				report.status = &wire.Status{
					ClusterID: v.status.ClusterID, Leader: s.Leader, Term: s.Term, Nodes: s.Nodes,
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

// shardStatuses returns the status of each shard, or just s if the cluster has one shard.
func shardStatuses(s *wire.Status) []*wire.Status {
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

// leaders returns the leader of each shard that has one.
func leaders(s *wire.Status) []string {
	var ids []string
	for _, part := range shardStatuses(s) {
		if part.Leader != "" {
			ids = append(ids, part.Leader)
		}
	}
	return ids
}

// checkLeaders returns an error unless the cluster, or each of its shards, has a leader.
func checkLeaders(s *wire.Status) error {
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

// checkCatalogs returns an error if a node's copy of the catalog is stale.
func checkCatalogs(s *wire.Status) error {
	var stale []string
	for _, n := range s.Nodes {
		if n.StaleCatalog {
			stale = append(stale, n.ID)
		}
	}
	if len(stale) == 0 {
		return nil
	}
	return fmt.Errorf("the catalog is stale on %s: shard default can't be reached from there, and revoked tokens "+
		"still work", strings.Join(stale, ", "))
}

// outsiders returns the nodes that were asked and whose shard is not one of these, because it was removed or has not
// joined yet.
func outsiders(views []view, shards []wire.ShardStatus) (nodes []wire.NodeStatus) {
	for _, v := range views {
		listed := slices.ContainsFunc(shards, func(s wire.ShardStatus) bool { return s.Name == v.status.Shard })
		at := slices.IndexFunc(v.status.Nodes, func(n wire.NodeStatus) bool { return n.ID == v.node })
		outside := v.status.Shard != "" && !listed
		if outside && at >= 0 {
			nodes = append(nodes, v.status.Nodes[at])
		}
	}
	return nodes
}

// withShards adds the shard of each node to a table whose first column is the node's id, and sorts the rows by it.
func withShards(t *table, s *wire.Status) *table {
	if len(s.Shards) == 0 {
		return t
	}
	out := newTable(append([]string{"SHARD"}, t.header...)...)
	for _, shard := range append([]wire.ShardStatus{{Name: "-"}}, s.Shards...) {
		for _, row := range t.rows {
			if cmp.Or(shardOf(s, row[0].text), "-") == shard.Name {
				out.rows = append(out.rows, append([]cell{{text: shard.Name}}, row...))
			}
		}
	}
	return out
}

// shardOf returns the shard of a node; "" if it has none.
func shardOf(s *wire.Status, node string) string {
	for _, shard := range s.Shards {
		if slices.ContainsFunc(shard.Nodes, func(n wire.NodeStatus) bool { return n.ID == node }) {
			return shard.Name
		}
	}
	return ""
}

// atShardOf runs a membership change for a node. Only the node's own shard can make the change, so if the first
// endpoint refuses it, atShardOf retries with the endpoints of that shard.
func (a *app) atShardOf(ctx context.Context, cl *client.Client, node string, change func(*client.Client) error) error {
	err := change(cl)
	var response *client.Error
	refused := errors.As(err, &response) && response.Problem.Code == wire.CodeMembership
	if !refused || node == "" {
		return err
	}
	// If the node's shard can't be found or reached, the user gets the original refusal.
	views := a.survey(ctx)
	status, failed := merge(views)
	if failed != nil || len(status.Shards) == 0 {
		return err
	}
	var endpoints []string
	for _, shard := range status.Shards {
		for _, n := range shard.Nodes {
			if shard.Name == shardOf(status, node) && n.Reachable {
				endpoints = append(endpoints, endpointOf(views, status, n.ID))
			}
		}
	}
	if len(endpoints) == 0 {
		return err
	}
	other, failed := client.New(endpoints, a.clientOptions())
	if failed != nil {
		return err
	}
	defer other.Close()
	return change(other)
}

// shardMember is a member with its shard.
type shardMember struct {
	wire.Member
	Shard string `json:"shard"`
}

// membersOfShards lists the members of all shards.
func (a *app) membersOfShards(status *wire.Status) error {
	list := &wire.MemberList{} // for the table
	out := []shardMember{}     // for JSON
	for _, s := range status.Shards {
		for _, n := range s.Nodes {
			m := wire.Member{
				ID: n.ID, RaftAddr: n.RaftAddr, HTTPAddr: n.HTTPAddr, Version: n.Version,
				Voter: n.Voter, Learner: !n.Voter && !n.AwaitsVote, Leader: n.ID == s.Leader,
			}
			list.Items = append(list.Items, m)
			out = append(out, shardMember{m, s.Name})
		}
	}
	return a.print(map[string]any{"items": out}, withShards(membersTable(list), status))
}

// consistencyOfAll compares the nodes of each shard with each other.
func (a *app) consistencyOfAll(
	ctx context.Context, cl *client.Client, views []view, noMark bool,
) (*wire.Consistency, error) {
	status, err := merge(views)
	if err != nil || len(status.Shards) == 0 {
		return a.consistency(ctx, cl, noMark)
	}
	if err := checkLeaders(status); err != nil {
		return nil, &exitError{exitUnavailable, err}
	}
	all := &wire.Consistency{Verdict: wire.StateAgreed}
	for _, leader := range leaders(status) {
		one, err := client.New([]string{endpointOf(views, status, leader)}, a.clientOptions())
		if err != nil {
			return nil, err
		}
		report, err := a.consistency(ctx, one, noMark)
		one.Close()
		if err != nil {
			return nil, err
		}
		all.Nodes = append(all.Nodes, report.Nodes...)
		if report.Verdict != wire.StateAgreed {
			all.Verdict = report.Verdict
		}
	}
	return all, nil
}
