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

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) doctorCommand() *cobra.Command {
	var (
		dirs   []string
		memory settings.Bytes
		local  bool
	)
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Look for common problems: ports, settings, certificates, disks, clocks, backups",
		Long: `Asks all nodes that it can find through --endpoints what they see, and compares them. It also
measures the disks under --data-dir, and with --local or --memory checks this machine's limits.
Each finding says what to do. The exit code is 1 if a check fails.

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
			// Check this machine only on request. Running nodes may be on other machines, and are judged by the limits
			// and settings that they report.
			if local || memory > 0 {
				checks = append(checks, doctor.Machine(uint64(memory))...)
			} else {
				checks = append(checks, doctor.SkipMachine()...)
			}
			if !local {
				checks = append(checks, confirmed(cmd.Context(), a.examine)...)
			}
			return a.printChecks(checks)
		},
	}
	cmd.Flags().StringSliceVar(&dirs, "data-dir", nil, "data directories on this machine whose disks to measure")
	cmd.Flags().Var(&memory, "memory",
		"the --memory of the node that will run on this machine (default: what it would choose)")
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
	checks, usable := a.ownCertificate()
	if !usable {
		return checks
	}
	views, status, err := a.withMembers(ctx, a.surveyWithin(ctx, a.endpoints, patientTimeout), patientTimeout)
	if err != nil {
		return append(checks, doctor.Check{
			Name:    "reachable",
			Where:   strings.Join(a.endpoints, ","),
			Verdict: doctor.Fail,
			Found:   "no endpoint returned the cluster's status: " + remote.Cause(err),
			Advice:  accessAdvice(err, "Start the nodes, or give their addresses with --endpoints."),
		})
	}
	reports, missing := a.reports(ctx, views, "", "")
	checks = append(checks, sameCluster(views))
	for _, part := range shardStatuses(status) {
		checks = append(checks, doctor.Nodes(part, doctor.CutOff(reports, part.Leader)...)...)
	}
	checks = slices.Concat(checks, missing, doctor.Compare(reports, status.Nodes), duplicates(views))
	checks = append(checks, doctor.IDs(status)...)
	checks = append(checks, doctor.Versions(status, version))
	checks = append(checks, a.idIndexChecks(ctx, views)...)
	checks = append(checks, a.listChecks(ctx, views, doctor.Worst(checks) == doctor.Fail)...)
	var members []string
	for _, n := range status.Nodes {
		if n.ID != "?" {
			members = append(members, n.ID)
		}
	}
	checks = append(checks, doctor.Clocks(members, clockSamplesOf(views)))
	return append(checks, a.nodeMetrics(ctx, status, views, reports)...)
}

// ownCertificate checks the certificate of snipctl, if it has one.
func (a *app) ownCertificate() (checks []doctor.Check, usable bool) {
	if a.certsDir == "" {
		return nil, true
	}
	files, err := certs.OpenClient(a.certsDir)
	if err != nil {
		return []doctor.Check{{Name: "certificate", Where: "here", Verdict: doctor.Fail, Found: err.Error()}}, false
	}
	if expires, _ := files.Expires(); !expires.IsZero() {
		checks = append(checks, doctor.Certificate("here", "client.crt", expires))
	}
	return checks, true
}

// accessAdvice returns advice for an error that shows that the node is running, but that a token or a certificate was
// refused. For any other error, it returns the default advice in `otherwise`.
func accessAdvice(err error, otherwise string) string {
	switch code := client.CodeOf(err); {
	case code == wire.CodeUnauthorized || code == wire.CodeForbidden:
		return "Give a valid admin token with --token-file. A root token works only at nodes that have it in their " +
			"--root-token-file."
	case strings.Contains(remote.Cause(err), "tls: "):
		return "The node runs, but one side refuses the other's certificate. Both must come from the same folder " +
			"of `snipdb prepare`, or the same CA. Correct that before you restart anything."
	}
	return otherwise
}

// duplicates finds the endpoints at which a second node runs with the id of a member.
func duplicates(views []view) (checks []doctor.Check) {
	for _, v := range views {
		if member := v.original(views); member != nil {
			checks = append(checks, doctor.Check{
				Name:    "node id",
				Where:   v.node,
				Verdict: doctor.Fail,
				Found:   "in use by the member at " + member.HTTPAddr + ", and the node at " + v.endpoint + " has it too",
				Advice:  "To move the node, stop the old one. Otherwise give the new one an id of its own.",
			})
		}
	}
	return checks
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
func (a *app) nodeMetrics(
	ctx context.Context, status *wire.Status, views []view, reports []wire.Report,
) []doctor.Check {
	cl, err := a.client()
	if err != nil {
		return []doctor.Check{{Name: "metrics", Where: "cluster", Verdict: doctor.Skip, Found: err.Error()}}
	}
	ctx, cancel := context.WithTimeout(ctx, patientTimeout)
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
				Advice:  accessAdvice(v.err, "Clients can't use this address."),
			}}
			continue
		}
		wait.Go(func() { results[i], values[i] = metricsOf(ctx, cl, v.endpoint, status) })
	}
	wait.Wait()
	return append(slices.Concat(results...), doctor.Backups(backupNodes(views, values, reports))...)
}

// backupNodes returns what each node reports about backups. metrics has those of each view, or nil.
func backupNodes(views []view, metrics []map[string]float64, reports []wire.Report) (nodes []doctor.BackupNode) {
	for i, v := range views {
		known := slices.ContainsFunc(nodes, func(n doctor.BackupNode) bool { return n.ID == v.node })
		if metrics[i] == nil || known || !v.isOfMember(views) {
			continue
		}
		node := doctor.BackupNode{
			ID: v.node, Shard: v.status.Shard, Chosen: v.status.BackupNode == v.node, Now: v.sent, Metrics: metrics[i],
		}
		for _, n := range v.status.Nodes {
			if n.ID == v.node && n.ClockMs != 0 {
				node.Now = time.UnixMilli(n.ClockMs)
				node.Started = n.Started.Time
			}
		}
		if at := slices.IndexFunc(reports, func(r wire.Report) bool { return r.Node == v.node }); at >= 0 {
			node.Report = reports[at]
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// listTimeout bounds each check that reads a list. A busy node needs seconds for thousands of collections.
const listTimeout = 10 * time.Second

// checkAt runs a check that asks one node. If that fails, the finding says that the check was skipped, and why.
func (a *app) checkAt(
	ctx context.Context, name, endpoint string, check func(context.Context, *client.Client) ([]doctor.Check, error),
) (checks []doctor.Check) {
	err := a.onceWithin(ctx, endpoint, listTimeout, func(ctx context.Context, cl *client.Client) (err error) {
		checks, err = check(ctx, cl)
		return err
	})
	if err != nil {
		return []doctor.Check{{
			Name:    name,
			Where:   endpoint,
			Verdict: doctor.Skip,
			Found:   remote.Cause(err),
			Advice:  accessAdvice(err, "Run the command again when the node responds."),
		}}
	}
	return checks
}

// idIndexChecks reports on the rebuild of the id index, if the cluster has one. That takes an admin's token.
func (a *app) idIndexChecks(ctx context.Context, views []view) []doctor.Check {
	endpoint := idIndexEndpoint(views)
	if endpoint == "" {
		return nil
	}
	return a.checkAt(ctx, "id index", endpoint, func(ctx context.Context, cl *client.Client) ([]doctor.Check, error) {
		last, _, err := cl.IDIndexCheck(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		return doctor.IDIndex(last), nil
	})
}

// listChecks reports on the collections and the tokens, as the first node that has answered lists them. A cluster
// that is failing may have no majority, so the node then lists what it has instead of waiting for a leader.
func (a *app) listChecks(ctx context.Context, views []view, failing bool) []doctor.Check {
	i := slices.IndexFunc(views, func(v view) bool { return v.err == nil })
	if i < 0 {
		return nil
	}
	endpoint := views[i].endpoint
	level := remote.Linearizable
	if failing {
		level = client.WithConsistency(client.Local())
	}
	collections := func(ctx context.Context, cl *client.Client) ([]doctor.Check, error) {
		all, err := allCollections(ctx, cl, level)
		return doctor.Collections(all.Items), err
	}
	tokens := func(ctx context.Context, cl *client.Client) ([]doctor.Check, error) {
		all, _, err := cl.Tokens(ctx, level)
		if err != nil {
			return nil, err
		}
		return doctor.Tokens(len(all.Items)), nil
	}
	return append(a.checkAt(ctx, "collections", endpoint, collections), a.checkAt(ctx, "tokens", endpoint, tokens)...)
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
