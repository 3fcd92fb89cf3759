package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func shardsCommand(s *cli.Session) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "shards",
		Short: "Show the shards of the cluster, and what moves between them",
		Long: `Shows each shard's share of the data, and the progress of moves between shards.

SLOTS  how many of the 256 hash slots the shard holds
BYTES  the size of its data on one node

The exit code is 5 if a shard has no leader or doesn't respond.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return s.Watch(cmd.Context(), watch, func() error { return showShards(cmd.Context(), s) })
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until interrupted")
	drain := &cobra.Command{
		Use:   "drain SHARD",
		Short: "Move all data of a shard to the others",
		Long: `Moves all data of a shard to the others, in the background. Clients notice nothing. "snipctl shards"
shows the progress. When the shard is drained, stop its nodes.`,
	}
	drain.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		if _, err := cl.DrainShard(ctx, args[0]); err != nil {
			return err
		}
		return s.PrintChange("draining", args[0])
	})
	cmd.AddCommand(drain, removeShardCommand(s))
	return cmd
}

func removeShardCommand(s *cli.Session) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "remove SHARD",
		Short: "Give up a dead shard and its documents",
		Long: `Gives up a shard whose nodes are gone for good. Its documents are lost, the other shards take its
slots, and its nodes serve nothing if they come back. Without --force, the command only says what
would be lost. If the shard has a backup, restore it instead. If it is running, drain it.`,
	}
	cmd.Flags().BoolVar(&force, "force", false, "remove the shard, although its documents are lost")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		var opts []client.WriteOption
		if force {
			opts = append(opts, client.Force())
		}
		if _, err := cl.RemoveShard(ctx, args[0], opts...); err != nil {
			return err
		}
		return s.PrintChange("removed", args[0])
	})
	return cmd
}

func showShards(ctx context.Context, s *cli.Session) error {
	views := s.Survey(ctx)
	status, err := survey.Merge(views)
	if err != nil {
		return cli.Unavailable(err)
	}
	shards := status.Shards
	if len(shards) == 0 { // Merge leaves out the shards if there is only one
		shards = survey.CombineShards(slices.DeleteFunc(views, func(v survey.View) bool { return v.Err != nil }))
	}
	if len(shards) == 0 {
		return errors.New("the cluster has no shards: each node has all data")
	}
	if err := s.Print(shards, shardsTable(shards)); err != nil {
		return err
	}
	if err := survey.CheckLeaders(&wire.Status{Shards: shards}); err != nil {
		return cli.Unavailable(err)
	}
	return nil
}

func shardsTable(shards []wire.ShardStatus) *display.Table {
	t := display.NewTable("SHARD", "STATE", "NODES", "LEADER", ">SLOTS", ">DOCUMENTS", ">BYTES", "MOVING", "ERROR")
	for _, s := range shards {
		up := survey.Reachable(s.Nodes)
		documents := "-"
		bytes := "-"
		if up > 0 { // otherwise the sizes are unknown, and 0 would suggest that the data is lost
			documents = fmt.Sprint(s.Documents)
			bytes = display.Size(s.Bytes)
		}
		t.Add(s.Name, s.State, fmt.Sprintf("%d of %d", up, len(s.Nodes)), display.OrDash(s.Leader), s.Slots, documents,
			bytes, display.OrDash(moving(s)), display.OrDash(cmp.Or(s.Error, obstaclesToMoving(s))))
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

// withShards adds the shard of each node to a table whose first column is the node's id, and sorts the rows by it.
func withShards(t *display.Table, s *wire.Status) *display.Table {
	if len(s.Shards) == 0 {
		return t
	}
	out := display.NewTable(append([]string{"SHARD"}, t.Header...)...)
	for _, shard := range append([]wire.ShardStatus{{Name: "-"}}, s.Shards...) {
		for _, row := range t.Rows {
			if cmp.Or(survey.ShardOf(s, row[0].Text), "-") == shard.Name {
				out.Rows = append(out.Rows, append([]display.Cell{{Text: shard.Name}}, row...))
			}
		}
	}
	return out
}
