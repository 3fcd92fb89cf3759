package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/embedding"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func statusCommand(s *cli.Session) *cobra.Command {
	var (
		watch   bool
		storage bool
	)
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of all nodes",
		Long: `Asks all endpoints and shows every node of the cluster.

LAG    log entries behind the leader
STATE  whether the data matches the other nodes': agreed, diverged, disputed or unchecked
STALL  whether RocksDB slows writes down: none, slowdown or stop

The format level is the lowest of the shards whose leader responds.

Below, it lists the collections with snippets that wait for their embedder, and the nodes
that embed them.

The exit code is 5 without a leader or if a node can't reach the shard default, and 1 if the
endpoints belong to different clusters.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return s.Watch(cmd.Context(), watch, func() error { return showStatus(cmd.Context(), s, storage) })
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until interrupted")
	cmd.Flags().BoolVar(&storage, "storage", false, "show each node's RocksDB options and their sources")
	return cmd
}

func showStatus(ctx context.Context, s *cli.Session, storage bool) error {
	views := s.Survey(ctx)
	status, err := survey.Merge(views)
	if err != nil {
		return cli.Unavailable(err)
	}
	status.FormatLevel = lowestLevel(ctx, s, views, status)
	report := &statusReport{Status: status, Embedding: embedding.Pending(ctx, s, views, status)}
	if err := printStatus(s.Printer, report, storage); err != nil {
		return err
	}
	if err := survey.OneCluster(views); err != nil {
		return err
	}
	if err := cmp.Or(survey.CheckLeaders(status), survey.CheckCatalogs(status)); err != nil {
		return cli.Unavailable(err)
	}
	return nil
}

// lowestLevel returns the lowest format level among the shards that respond. It asks each shard's leader, because a
// node reports only its own shard's level.
func lowestLevel(ctx context.Context, s *cli.Session, views []survey.View, status *wire.Status) uint32 {
	level := status.FormatLevel
	if len(status.Shards) == 0 {
		return level
	}
	var endpoints []string
	for _, leader := range survey.Leaders(status) {
		endpoint := survey.EndpointOf(views, status, leader)
		switch i := slices.IndexFunc(views, func(v survey.View) bool { return v.Endpoint == endpoint }); {
		case i < 0:
			endpoints = append(endpoints, endpoint)
		case views[i].Err == nil:
			level = min(level, views[i].Status.FormatLevel)
		}
	}
	for _, v := range s.SurveyWithin(ctx, endpoints, cli.SurveyTimeout) {
		if v.Err == nil {
			level = min(level, v.Status.FormatLevel)
		}
	}
	return level
}

// statusReport is what the command prints.
type statusReport struct {
	*wire.Status
	Embedding []embedding.Status `json:"embedding,omitempty"`
}

func embeddingTable(list []embedding.Status) *display.Table {
	t := display.NewTable("COLLECTION", "EMBEDDER", ">PENDING", ">VECTORS/S", "EMBEDDED BY", "ERROR")
	for _, e := range list {
		nodes := strings.Join(slices.Sorted(maps.Keys(e.PerSecondByNode)), ",")
		t.Add(e.Collection, e.Embedder, e.Pending, display.Rate(e.PerSecond), display.OrDash(nodes),
			display.OrDash(e.Error))
	}
	return t
}

func printStatus(p *display.Printer, status *statusReport, storage bool) error {
	if !storage {
		for i := range status.Nodes {
			status.Nodes[i].Storage.Options = nil
		}
	}
	if p.Output == "json" {
		return p.PrintJSON(status)
	}
	if len(status.Shards) > 0 {
		fmt.Fprintf(p.Stdout, "cluster %s, %d shards, format level %d\n\n",
			display.OrDash(status.ClusterID), len(status.Shards), status.FormatLevel)
		if err := shardsTable(status.Shards).Render(p.Stdout); err != nil {
			return err
		}
		fmt.Fprintln(p.Stdout)
	} else {
		fmt.Fprintf(p.Stdout, "cluster %s, leader %s, term %d, format level %d\n\n",
			display.OrDash(status.ClusterID), display.OrDash(status.Leader), status.Term, status.FormatLevel)
	}
	if err := statusTable(status.Status).Render(p.Stdout); err != nil {
		return err
	}
	if len(status.Embedding) > 0 {
		fmt.Fprintln(p.Stdout)
		if err := embeddingTable(status.Embedding).Render(p.Stdout); err != nil {
			return err
		}
	}
	if storage {
		fmt.Fprintln(p.Stdout)
		return storageTable(status.Status).Render(p.Stdout)
	}
	return nil
}

func statusTable(s *wire.Status) *display.Table {
	t := display.NewTable("ID", "ADDRESS", "ROLE", ">TERM", ">APPLIED", ">COMMIT", ">LAG", ">LOG", ">DB", ">SNAPSHOT",
		"STATE", "STALL", ">DISK FREE", "VERSION", "ERRORS")
	for _, n := range s.Nodes {
		problems := strings.Join(n.Errors, "; ")
		if !n.Reachable {
			t.Add(display.OrDash(n.ID), display.OrDash(n.HTTPAddr), "unreachable",
				"-", "-", "-", "-", "-", "-", "-", "-", "-", "-", display.OrDash(n.Version), display.OrDash(problems))
			continue
		}
		role := n.Role
		if n.AwaitsVote {
			role += " (no vote yet)"
		}
		if i := n.Install; i != nil && i.ReceivedBytes < i.Bytes {
			role += fmt.Sprintf(" (receiving, %d%%)", i.ReceivedBytes*100/i.Bytes)
		} else if n.Restoring {
			role += " (restoring)"
		}
		snapshot := "none"
		if n.SnapshotIndex > 0 {
			snapshot = display.Age(time.Duration(n.SnapshotAge*float64(time.Second))) + " ago"
		}
		t.Add(n.ID, n.HTTPAddr, role, n.Term, n.AppliedIndex, n.CommitIndex, n.Lag,
			display.Size(n.LogBytes), display.Size(n.DBBytes), snapshot, display.OrDash(n.State.Verdict),
			display.OrDash(n.Storage.Stall), display.Size(n.DiskFreeBytes), display.OrDash(n.Version),
			display.OrDash(problems))
	}
	return withShards(t, s)
}

// storageTable lists each option once, or once per value if the nodes differ.
func storageTable(s *wire.Status) *display.Table {
	t := display.NewTable("OPTION", "VALUE", "SOURCE", "NODES")
	type setting struct{ value, source string }
	byName := map[string]map[setting][]string{}
	for _, n := range s.Nodes {
		for name, o := range n.Storage.Options {
			if byName[name] == nil {
				byName[name] = map[setting][]string{}
			}
			key := setting{o.Value, o.Source}
			byName[name][key] = append(byName[name][key], n.ID)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		settings := slices.SortedFunc(maps.Keys(byName[name]), func(x, y setting) int {
			return strings.Compare(byName[name][x][0], byName[name][y][0])
		})
		for _, set := range settings {
			t.Add(name, set.value, set.source, strings.Join(byName[name][set], ","))
		}
	}
	return t
}
