package admin

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func membersCommand(s *cli.Session) *cobra.Command {
	cmd := cli.Group("members", "Manage the cluster's nodes",
		membersList(s),
		membersAdd(s),
		membersRemove(s),
		memberCommand(s, "promote", "Give a learner a vote", (*client.Client).PromoteMember, "promoted"))
	cmd.Aliases = []string{"member"}
	return cmd
}

func membersList(s *cli.Session) *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List nodes"}
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		// Ask the endpoint that knows the newest leader. Others may hang or have an old list.
		var opts []client.ReadOption
		views := s.Survey(ctx)
		if status, err := survey.Merge(views); err == nil && len(status.Shards) > 0 {
			return membersOfShards(s.Printer, status)
		}
		if best, err := survey.Newest(views); err == nil {
			opts = append(opts, client.OnEndpoint(best.Endpoint))
		}
		list, _, err := cl.Members(ctx, opts...)
		if err != nil {
			return err
		}
		return s.Print(list, membersTable(list))
	})
	return cmd
}

func membersTable(list *wire.MemberList) *display.Table {
	t := display.NewTable("ID", "HTTP", "RAFT", "VOTER", "LEADER", "VERSION")
	for _, m := range list.Items {
		voter := "yes"
		switch {
		case m.Voter:
		case m.Learner:
			voter = "never"
		default:
			voter = "not yet"
		}
		leader := ""
		if m.Leader {
			leader = "*"
		}
		t.Add(m.ID, display.OrDash(m.HTTPAddr), m.RaftAddr, voter, display.OrDash(leader), display.OrDash(m.Version))
	}
	return t
}

func membersAdd(s *cli.Session) *cobra.Command {
	var in wire.MemberInput
	cmd := &cobra.Command{
		Use:   "add NODE-ID RAFT-ADDRESS",
		Short: "Add a node",
		Long: `Adds a node. Nodes started with --join add themselves, so this is rarely needed. The node
gets a vote once it has caught up.

  snipctl members add n4 10.0.0.4:7001 --http http://10.0.0.4:8001`,
	}
	cmd.Flags().StringVar(&in.HTTPAddr, "http", "", "base URL of the node's HTTP API")
	cmd.Flags().BoolVar(&in.Learner, "learner", false, "never give the node a vote")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		in.ID = args[0]
		in.RaftAddr = args[1]
		if _, err := cl.AddMember(ctx, in); err != nil {
			return err
		}
		return s.PrintChange("added", in.ID)
	})
	return cmd
}

func membersRemove(s *cli.Session) *cobra.Command {
	var force bool
	cmd := memberCommand(s, "remove", "Remove a node",
		func(cl *client.Client, ctx context.Context, id string, opts ...client.WriteOption) (client.Meta, error) {
			if force {
				opts = append(opts, client.Force())
			}
			return cl.RemoveMember(ctx, id, opts...)
		}, "removed")
	cmd.Long = `Removes a node from the cluster. Its data directory stays as it is.

If the remaining voters that are up would be no majority, this is refused. --force removes
the node anyway; nothing can be written then until more nodes are back.`
	cmd.Flags().BoolVar(&force, "force", false, "remove it even if no majority would remain")
	return cmd
}

type memberChange func(*client.Client, context.Context, string, ...client.WriteOption) (client.Meta, error)

func memberCommand(s *cli.Session, use, short string, change memberChange, done string) *cobra.Command {
	cmd := &cobra.Command{Use: use + " " + cli.ArgNode, Short: short}
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		err := atShardOf(ctx, s, cl, args[0], func(cl *client.Client) error {
			_, err := change(cl, ctx, args[0])
			return err
		})
		if err != nil {
			return err
		}
		return s.PrintChange(done, args[0])
	})
	return cmd
}

// atShardOf runs a membership change for a node. Only the node's own shard can make the change, so if the first
// endpoint refuses it, atShardOf retries with the endpoints of that shard.
func atShardOf(
	ctx context.Context, s *cli.Session, cl *client.Client, node string, change func(*client.Client) error,
) error {
	err := change(cl)
	var response *client.Error
	refused := errors.As(err, &response) && response.Problem.Code == wire.CodeMembership
	if !refused || node == "" {
		return err
	}
	// If the node's shard can't be found or reached, the user gets the original refusal.
	views := s.Survey(ctx)
	status, failed := survey.Merge(views)
	if failed != nil || len(status.Shards) == 0 {
		return err
	}
	var endpoints []string
	for _, shard := range status.Shards {
		for _, n := range shard.Nodes {
			if shard.Name == survey.ShardOf(status, node) && n.Reachable {
				endpoints = append(endpoints, survey.EndpointOf(views, status, n.ID))
			}
		}
	}
	if len(endpoints) == 0 {
		return err
	}
	other, failed := client.New(endpoints, s.ClientOptions())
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
func membersOfShards(p *display.Printer, status *wire.Status) error {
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
	return p.Print(map[string]any{"items": out}, withShards(membersTable(list), status))
}
