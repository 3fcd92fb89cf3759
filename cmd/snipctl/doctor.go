package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/doctor"
	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) doctorCommand() *cobra.Command {
	var (
		dirs   []string
		memory = settings.Bytes(1 << 30)
		local  bool
	)
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Look for common problems: disk, limits, memory, clocks, versions, backups",
		Long: `Checks this machine's limits, the speed of the disks under --data-dir, and all nodes it can
find through --endpoints. Each finding says what to do. The exit code is 1 if a check fails.

  snipctl doctor --data-dir /var/lib/snipdb`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var checks []doctor.Check
			for _, dir := range dirs {
				checks = append(checks, doctor.Disk(cmd.Context(), dir)...)
			}
			if len(dirs) == 0 {
				checks = append(checks, doctor.Check{
					Name:    "fsync",
					Where:   "here",
					Verdict: doctor.Skip,
					Found:   "no --data-dir given",
					Advice:  "Use --data-dir with a node's data directory to measure its disk.",
				})
			}
			checks = append(checks, doctor.Machine(uint64(memory))...)
			if !local {
				checks = append(checks, a.examine(cmd.Context())...)
			}
			return a.printChecks(checks)
		},
	}
	cmd.Flags().StringSliceVar(&dirs, "data-dir", nil, "data directories on this machine whose disks to measure")
	cmd.Flags().Var(&memory, "memory", "the --memory of the node that will run on this machine")
	cmd.Flags().BoolVar(&local, "local", false, "check this machine only, no nodes")
	return cmd
}

func (a *app) printChecks(checks []doctor.Check) error {
	worst := doctor.Worst(checks)
	t := newTable("VERDICT", "CHECK", "WHERE", "FOUND")
	for _, c := range checks {
		t.add(c.Verdict, c.Name, whole(c.Where), c.Found)
		if c.Advice != "" {
			t.add("", "", "", "-> "+c.Advice)
		}
	}
	err := a.print(map[string]any{"verdict": worst, "checks": checks}, t)
	if err == nil && worst == doctor.Fail {
		err = &reportedError{errors.New("a check failed")}
	}
	return err
}

// examine checks the nodes at the endpoints and all members that they know.
func (a *app) examine(ctx context.Context) []doctor.Check {
	views := a.survey(ctx)
	status, err := merge(views)
	if err != nil {
		advice := "Start the nodes, or give their addresses with --endpoints."
		if code := client.CodeOf(err); code == wire.CodeUnauthorized || code == wire.CodeForbidden {
			advice = "Give a valid admin token with --token-file."
		}
		return []doctor.Check{{
			Name:    "reachable",
			Where:   strings.Join(a.endpoints, ","),
			Verdict: doctor.Fail,
			Found:   err.Error(),
			Advice:  advice,
		}}
	}
	views = append(views, a.surveyOf(ctx, unasked(status, views))...)
	if status, err = merge(views); err != nil {
		return []doctor.Check{{Name: "reachable", Where: "cluster", Verdict: doctor.Fail, Found: err.Error()}}
	}
	checks := []doctor.Check{sameCluster(views)}
	for _, part := range shardStatuses(status) {
		checks = append(checks, doctor.Nodes(part)...)
	}
	checks = append(checks, doctor.IDs(status)...)
	checks = append(checks, doctor.Versions(status, version))
	checks = append(checks, a.idIndexChecks(ctx, views)...)
	checks = append(checks, a.collectionChecks(ctx, views)...)
	var members []string
	for _, n := range status.Nodes {
		if n.ID != "?" {
			members = append(members, n.ID)
		}
	}
	return append(append(checks, doctor.Clocks(members, clockSamplesOf(views))), a.nodeMetrics(ctx, status, views)...)
}

// sameCluster fails if nodes of different clusters answered. Each cluster may be healthy, but it
// has writes that the others never see.
func sameCluster(views []view) doctor.Check {
	c := doctor.Check{Name: "one cluster", Where: "cluster", Verdict: doctor.OK, Found: homeCluster(views)}
	if c.Found == "" {
		c.Found = "none is formed yet"
	}
	if err := oneCluster(views); err != nil {
		c.Verdict = doctor.Fail
		c.Found = err.Error()
		c.Advice = "Correct --endpoints. Or, to merge the clusters, export the data of one of them, empty its data " +
			"directories, and start its nodes with the --join of the other."
	}
	return c
}

// clockSamplesOf returns the clocks in the views. A node's status includes the clocks of all nodes,
// read during the request, so this covers nodes that can't be reached from here.
func clockSamplesOf(views []view) []doctor.ClockSample {
	var out []doctor.ClockSample
	for _, v := range views {
		if v.err != nil {
			continue
		}
		for _, n := range v.status.Nodes {
			if n.Reachable && n.ClockMs != 0 {
				out = append(out, doctor.ClockSample{Node: n.ID, ClockMs: n.ClockMs, Sent: v.sent, RTT: v.rtt})
			}
		}
	}
	return out
}

// nodeMetrics checks the metrics of every endpoint, in parallel.
func (a *app) nodeMetrics(ctx context.Context, status *wire.Status, views []view) []doctor.Check {
	cl, err := a.client()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTimeout)
	defer cancel()
	results := make([][]doctor.Check, len(views))
	values := make([]map[string]float64, len(views))
	var wait sync.WaitGroup
	for i, v := range views {
		if v.err != nil {
			// The other nodes may reach it nevertheless, for example with an expired certificate.
			results[i] = []doctor.Check{{
				Name:    "endpoint",
				Where:   v.endpoint,
				Verdict: doctor.Warn,
				Found:   remote.Cause(v.err),
				Advice:  "Clients can't use this address.",
			}}
			continue
		}
		wait.Go(func() { results[i], values[i] = metricsOf(ctx, cl, v.endpoint, status) })
	}
	wait.Wait()
	return append(slices.Concat(results...), doctor.Backups(backupNodes(views, values))...)
}

// backupNodes returns what each node reports about backups. metrics has those of each view, or nil.
func backupNodes(views []view, metrics []map[string]float64) (nodes []doctor.BackupNode) {
	home := homeCluster(views)
	for i, v := range views {
		known := slices.ContainsFunc(nodes, func(n doctor.BackupNode) bool { return n.ID == v.node })
		if metrics[i] == nil || v.foreign(home) || known {
			continue
		}
		node := doctor.BackupNode{
			ID: v.node, Shard: v.status.Shard, Chosen: v.status.BackupNode == v.node, Now: v.sent, Metrics: metrics[i],
		}
		for _, n := range v.status.Nodes {
			if n.ID == v.node && n.ClockMs != 0 {
				node.Now = time.UnixMilli(n.ClockMs)
			}
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// idIndexChecks reports on the rebuild of the id index. That takes an admin's token and a node that knows the route;
// without them, it reports nothing.
func (a *app) idIndexChecks(ctx context.Context, views []view) (checks []doctor.Check) {
	if endpoint := idIndexEndpoint(views); endpoint != "" {
		_ = a.once(ctx, endpoint, func(ctx context.Context, cl *client.Client) error {
			last, _, err := cl.IDIndexCheck(ctx, endpoint)
			if err == nil {
				checks = doctor.IDIndex(last)
			}
			return err
		})
	}
	return checks
}

// collectionChecks reports on the collections, as the first node that has answered lists them. If it can't, the other
// checks say why.
func (a *app) collectionChecks(ctx context.Context, views []view) (checks []doctor.Check) {
	if i := slices.IndexFunc(views, func(v view) bool { return v.err == nil }); i >= 0 {
		_ = a.once(ctx, views[i].endpoint, func(ctx context.Context, cl *client.Client) error {
			all, err := allCollections(ctx, cl)
			checks = doctor.Collections(all.Items)
			return err
		})
	}
	return checks
}

// metricsOf fetches the metrics of an endpoint, and returns their checks and their values.
func metricsOf(
	ctx context.Context, cl *client.Client, endpoint string, status *wire.Status,
) ([]doctor.Check, map[string]float64) {
	text, meta, err := cl.NodeMetrics(ctx, endpoint)
	if err != nil {
		return []doctor.Check{{Name: "metrics", Where: endpoint, Verdict: doctor.Skip, Found: remote.Cause(err)}}, nil
	}
	name, budget := endpoint, uint64(0)
	for _, n := range status.Nodes {
		if n.ID == meta.Node || sameAddress(n.HTTPAddr, endpoint) {
			name = n.ID
			var bytes settings.Bytes
			if bytes.Set(n.Storage.Options["memory_bytes"].Value) == nil {
				budget = uint64(bytes)
			}
		}
	}
	values := parseMetrics(text)
	return doctor.Metrics(name, values, budget), values
}

// parseMetrics reads Prometheus' text format. The names have their labels.
func parseMetrics(text []byte) map[string]float64 {
	values := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		end := strings.LastIndexByte(line, ' ')
		if end < 0 || line[0] == '#' {
			continue
		}
		if v, err := strconv.ParseFloat(line[end+1:], 64); err == nil {
			values[line[:end]] = v
		}
	}
	return values
}
