package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func purgeCommand(s *cli.Session) *cobra.Command {
	var in wire.PurgeInput
	cmd := &cobra.Command{
		Use:   "purge",
		Short: "Remove deleted data from the files of all nodes",
		Long: `Returns when no file of any node has anything that was deleted, replaced or had expired before, and
lists the backups that may still have it. Reads and writes go on meanwhile.

All nodes must be running. Each rewrites its database, and needs as much free disk space as that takes.
After a failure, run it again.

If the store of the schedule can't be reached, a warning says that its backups were not checked, and
the exit code is 0. To get the exit code 5 instead, name that store with --backups.`,
	}
	cmd.Flags().StringArrayVar(&in.Backups, "backups", nil,
		"URL of a backup store to list, besides that of the schedule; may be repeated")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		status, meta, err := cl.Status(ctx)
		if err != nil {
			return err
		}
		purge, err := runPurge(ctx, s.Printer, cl, status, meta.Endpoint, in)
		if err != nil {
			return err
		}
		if err := printPurge(s.Printer, purge); err != nil {
			return err
		}
		// Print the warnings with every output format, because the exit code is 0 in spite of them.
		for _, warning := range purge.Warnings {
			s.Warn("the backups were not checked, and may still have the deleted data: " + warning +
				". If the store is away, the archived log has a gap until the next backup")
		}
		// Warnings mean that all nodes are purged, and that only the listing of a backup store has failed.
		if purge.Status == wire.PurgeOK || len(purge.Warnings) > 0 {
			return nil
		}
		return cli.Unavailable(fmt.Errorf("the purge did not finish: %s", purge.Error))
	})
	return cmd
}

// runPurge runs a purge through one node, and waits for its end.
func runPurge(
	ctx context.Context, p *display.Printer, cl *client.Client, status *wire.Status, endpoint string,
	in wire.PurgeInput,
) (*wire.Purge, error) {
	for {
		purge, meta, err := cl.StartPurge(ctx, endpoint, in)
		if refused, ok := errors.AsType[*client.Error](err); ok && refused.Status == http.StatusNotFound {
			return nil, fmt.Errorf("%s runs a release that can't purge: finish the upgrade first", endpoint)
		}
		if err != nil {
			return nil, err
		}
		purge, err = awaitPurge(ctx, p, cl, status, endpoint, purge)
		if err != nil {
			return nil, err
		}
		if meta.Status == http.StatusAccepted {
			return purge, nil
		}
		// That purge was running already, and may not cover the latest deletions. Start another.
	}
}

// awaitPurge polls the node that coordinates a purge until the purge has ended, and shows each node's steps.
func awaitPurge(
	ctx context.Context, p *display.Printer, cl *client.Client, status *wire.Status, endpoint string, purge *wire.Purge,
) (*wire.Purge, error) {
	node := purge.Node
	shown := map[string]string{} // the last step of each node
	var poller remote.Poller
	for purge.Status == wire.PurgeRunning {
		if !poller.Pause(ctx) {
			return nil, fmt.Errorf("%w; node %s goes on with the purge", ctx.Err(), node)
		}
		// If another purge has followed this one by now, it covers all that this one did.
		var err error
		purge, _, err = cl.Purge(ctx, endpoint)
		if err == nil && purge.Node != node {
			// The endpoint is a load balancer, and only the coordinator knows the purge. Ask it directly from here on.
			endpoint = advertised(status, node)
			purge, _, err = cl.Purge(ctx, endpoint)
		}
		if err != nil {
			return nil, fmt.Errorf("node %s, which coordinates the purge, doesn't respond; purge again: %w", node, err)
		}
		if purge.Status == wire.PurgeNone || purge.Node != node {
			return nil, cli.Unavailable(fmt.Errorf(
				"node %s, which coordinated the purge, was restarted: purge again", node))
		}
		for _, n := range purge.Nodes {
			if n.Step != "" && n.Step != shown[n.ID] && display.IsTerminal(p.Stderr) {
				fmt.Fprintf(p.Stderr, "%s: %s\n", n.ID, n.Step)
			}
			shown[n.ID] = n.Step
		}
	}
	return purge, nil
}

// advertised returns the HTTP address of a node of any shard.
func advertised(status *wire.Status, id string) string {
	nodes := slices.Clone(status.Nodes)
	for _, shard := range status.Shards {
		nodes = append(nodes, shard.Nodes...)
	}
	if i := slices.IndexFunc(nodes, func(n wire.NodeStatus) bool { return n.ID == id }); i >= 0 {
		return nodes[i].HTTPAddr
	}
	return ""
}

// printPurge prints the nodes, and then what the purge hasn't reached.
func printPurge(p *display.Printer, purge *wire.Purge) error {
	t := display.NewTable("NODE", "SHARD", "STATUS")
	for _, n := range purge.Nodes {
		t.Add(n.ID, n.Shard, n.Status)
	}
	if err := p.Print(purge, t); err != nil {
		return err
	}
	if p.Output != "table" { // the JSON has all that follows
		return nil
	}
	if len(purge.FormerShards) > 0 {
		fmt.Fprintf(p.Stdout, "\nNot purged: the drained or removed shards %s. Delete their nodes' data directories.\n",
			strings.Join(purge.FormerShards, ", "))
	}
	if len(purge.Stores) == 0 && purge.Status == wire.PurgeOK {
		fmt.Fprintln(p.Stdout,
			"\nNo node has a backup schedule. To list what a store still has, name it with --backups.")
	}
	for _, store := range purge.Stores {
		if len(store.Backups)+len(store.Logs) == 0 {
			fmt.Fprintf(p.Stdout, "\n%s has no backups of this cluster.\n", store.URL)
			continue
		}
		fmt.Fprintf(p.Stdout, "\n%s may still have the deleted data, in:\n", store.URL)
		if len(store.Backups) > 0 {
			if err := p.Print(store, backupTable(store.Backups)); err != nil {
				return err
			}
		}
		for _, log := range store.Logs {
			fmt.Fprintf(p.Stdout, "the archived log of cluster %s, entries %d to %d\n",
				log.ClusterID, log.FirstIndex, log.LastIndex)
		}
	}
	return nil
}
