package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func doctorCommand(s *cli.Session) *cobra.Command {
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
				checks = append(checks, doctor.NewCheck("fsync", "here", doctor.Skip, "no --data-dir given",
					"Use --data-dir with a node's data directory to measure its disk."))
			}
			// Check this machine only on request. Running nodes may be on other machines, and are judged by the limits
			// and settings that they report.
			if local || memory > 0 {
				checks = append(checks, doctor.Machine(uint64(memory))...)
			} else {
				checks = append(checks, doctor.SkipMachine()...)
			}
			if !local {
				check := func(ctx context.Context) []doctor.Check { return examine(ctx, s) }
				checks = append(checks, confirmed(cmd.Context(), check)...)
			}
			return printChecks(s.Printer, checks)
		},
	}
	cmd.Flags().StringSliceVar(&dirs, "data-dir", nil, "data directories on this machine whose disks to measure")
	cmd.Flags().Var(&memory, "memory",
		"the --memory of the node that will run on this machine (default: what it would choose)")
	cmd.Flags().BoolVar(&local, "local", false, "check this machine only, no nodes")
	return cmd
}

func printChecks(p *display.Printer, checks []doctor.Check) error {
	worst := doctor.Worst(checks)
	t := display.NewTable("VERDICT", "CHECK", "WHERE", "FOUND")
	for _, c := range checks {
		t.Add(c.Verdict, c.Name, display.Whole(c.Where), c.Found)
		if c.Advice != "" {
			t.Add("", "", "", "-> "+c.Advice)
		}
	}
	err := p.Print(map[string]any{"verdict": worst, "checks": checks}, t)
	if err == nil && worst == doctor.Fail {
		err = cli.Reported(errors.New("a check failed"))
	}
	return err
}

// examine checks the nodes at the endpoints and all members that they know.
func examine(ctx context.Context, s *cli.Session) []doctor.Check {
	checks, usable := ownCertificate(s)
	if !usable {
		return checks
	}
	views, status, err := s.SurveyMembers(ctx)
	if err != nil {
		return append(checks, doctor.NewCheck("reachable", strings.Join(s.Endpoints, ","), doctor.Fail,
			"no endpoint returned the cluster's status: "+remote.Cause(err),
			accessAdvice(err, "Start the nodes, or give their addresses with --endpoints.")))
	}
	reports, missing := askForReports(ctx, s, views, "", "")
	checks = append(checks, sameCluster(views))
	for _, part := range survey.ShardStatuses(status) {
		checks = append(checks, doctor.Nodes(part, doctor.CutOff(reports, part.Leader)...)...)
	}
	checks = slices.Concat(checks, missing, doctor.Compare(reports, status.Nodes), duplicates(views))
	checks = append(checks, doctor.IDs(status)...)
	checks = append(checks, doctor.Versions(status, s.Version))
	checks = append(checks, idIndexChecks(ctx, s, views)...)
	checks = append(checks, listChecks(ctx, s, views, doctor.Worst(checks) == doctor.Fail)...)
	members := survey.IDs(status.Nodes, func(n wire.NodeStatus) bool { return n.ID != "?" })
	checks = append(checks, doctor.Clocks(members, clockSamplesOf(views)))
	return append(checks, nodeMetrics(ctx, s, status, views, reports)...)
}

// ownCertificate checks the certificate of snipctl, if it has one.
func ownCertificate(s *cli.Session) (checks []doctor.Check, usable bool) {
	if s.CertsDir == "" {
		return nil, true
	}
	files, err := certs.OpenClient(s.CertsDir)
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
func duplicates(views []survey.View) (checks []doctor.Check) {
	for _, v := range views {
		if member := v.Original(views); member != nil {
			checks = append(checks, doctor.NewCheck("node id", v.Node, doctor.Fail,
				"in use by the member at "+member.HTTPAddr+", and the node at "+v.Endpoint+" has it too",
				"To move the node, stop the old one. Otherwise give the new one an id of its own."))
		}
	}
	return checks
}

// sameCluster fails if nodes of different clusters answered. Each cluster may be healthy, but it
// has writes that the others never see.
func sameCluster(views []survey.View) doctor.Check {
	c := doctor.Check{Name: "one cluster", Where: "cluster", Verdict: doctor.OK, Found: survey.HomeCluster(views)}
	if c.Found == "" {
		c.Found = "none is formed yet"
	}
	if err := survey.OneCluster(views); err != nil {
		c.Verdict = doctor.Fail
		c.Found = err.Error()
		c.Advice = "Correct --endpoints. Or, to merge the clusters, export the data of one of them, empty its data " +
			"directories, and start its nodes with the --join of the other."
	}
	return c
}

// clockSamplesOf returns the clocks in the views. A node's status includes the clocks of all nodes,
// read during the request, so this covers nodes that can't be reached from here.
func clockSamplesOf(views []survey.View) []doctor.ClockSample {
	var out []doctor.ClockSample
	for _, v := range views {
		if v.Err != nil {
			continue
		}
		for _, n := range v.Status.Nodes {
			if n.Reachable && n.ClockMs != 0 {
				out = append(out, doctor.ClockSample{Node: n.ID, ClockMs: n.ClockMs, Sent: v.Sent, RTT: v.RTT})
			}
		}
	}
	return out
}

// nodeMetrics checks the metrics of every endpoint, in parallel.
func nodeMetrics(
	ctx context.Context, s *cli.Session, status *wire.Status, views []survey.View, reports []wire.Report,
) []doctor.Check {
	cl, err := s.Client()
	if err != nil {
		return []doctor.Check{{Name: "metrics", Where: "cluster", Verdict: doctor.Skip, Found: err.Error()}}
	}
	ctx, cancel := context.WithTimeout(ctx, cli.PatientTimeout)
	defer cancel()
	results := make([][]doctor.Check, len(views))
	values := make([]map[string]float64, len(views))
	remote.InParallel(views, func(i int, v survey.View) {
		if v.Err != nil {
			// The other nodes may reach it nevertheless, for example with an expired certificate.
			results[i] = []doctor.Check{doctor.NewCheck("endpoint", v.Endpoint, doctor.Warn, remote.Cause(v.Err),
				accessAdvice(v.Err, "Clients can't use this address."))}
			return
		}
		results[i], values[i] = metricsOf(ctx, cl, v.Endpoint, status)
	})
	return append(slices.Concat(results...), doctor.Backups(backupNodes(views, values, reports))...)
}

// backupNodes returns what each node reports about backups. metrics has those of each view, or nil.
func backupNodes(views []survey.View, metrics []map[string]float64, reports []wire.Report) (nodes []doctor.BackupNode) {
	for i, v := range views {
		known := slices.ContainsFunc(nodes, func(n doctor.BackupNode) bool { return n.ID == v.Node })
		if metrics[i] == nil || known || !v.IsOfMember(views) {
			continue
		}
		node := doctor.BackupNode{
			ID: v.Node, Shard: v.Status.Shard, Chosen: v.Status.BackupNode == v.Node, Now: v.Sent, Metrics: metrics[i],
		}
		for _, n := range v.Status.Nodes {
			if n.ID == v.Node && n.ClockMs != 0 {
				node.Now = time.UnixMilli(n.ClockMs)
				node.Started = n.Started.Time
			}
		}
		if at := slices.IndexFunc(reports, func(r wire.Report) bool { return r.Node == v.Node }); at >= 0 {
			node.Report = reports[at]
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// listTimeout bounds each check that reads a list. A busy node needs seconds for thousands of collections.
const listTimeout = 10 * time.Second

// checkAt runs a check that asks one node. If that fails, the finding says that the check was skipped, and why.
func checkAt(
	ctx context.Context, s *cli.Session, name, endpoint string,
	check func(context.Context, *client.Client) ([]doctor.Check, error),
) (checks []doctor.Check) {
	err := s.OnceWithin(ctx, endpoint, listTimeout, func(ctx context.Context, cl *client.Client) (err error) {
		checks, err = check(ctx, cl)
		return err
	})
	if err != nil {
		return []doctor.Check{doctor.NewCheck(name, endpoint, doctor.Skip, remote.Cause(err),
			accessAdvice(err, "Run the command again when the node responds."))}
	}
	return checks
}

// idIndexChecks reports on the rebuild of the id index, if the cluster has one. That takes an admin's token.
func idIndexChecks(ctx context.Context, s *cli.Session, views []survey.View) []doctor.Check {
	endpoint := idIndexEndpoint(views)
	if endpoint == "" {
		return nil
	}
	return checkAt(ctx, s, "id index", endpoint, func(ctx context.Context, cl *client.Client) ([]doctor.Check, error) {
		last, _, err := cl.IDIndexCheck(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		return doctor.IDIndex(last), nil
	})
}

// listChecks reports on the collections and the tokens, as the first node that has answered lists them. A cluster
// that is failing may have no majority, so the node then lists what it has instead of waiting for a leader.
func listChecks(ctx context.Context, s *cli.Session, views []survey.View, failing bool) []doctor.Check {
	i := slices.IndexFunc(views, func(v survey.View) bool { return v.Err == nil })
	if i < 0 {
		return nil
	}
	endpoint := views[i].Endpoint
	level := remote.Linearizable
	if failing {
		level = client.WithConsistency(client.Local())
	}
	collections := func(ctx context.Context, cl *client.Client) ([]doctor.Check, error) {
		all, err := remote.AllCollections(ctx, cl, level)
		return doctor.Collections(all.Items), err
	}
	tokens := func(ctx context.Context, cl *client.Client) ([]doctor.Check, error) {
		all, _, err := cl.Tokens(ctx, level)
		if err != nil {
			return nil, err
		}
		return doctor.Tokens(len(all.Items)), nil
	}
	return append(checkAt(ctx, s, "collections", endpoint, collections), checkAt(ctx, s, "tokens", endpoint, tokens)...)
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
		if n.ID == meta.Node || survey.SameAddress(n.HTTPAddr, endpoint) {
			name = n.ID
			var bytes settings.Bytes
			if bytes.Set(n.Storage.Options["memory_bytes"].Value) == nil {
				budget = uint64(bytes)
			}
		}
	}
	values := remote.ParseMetrics(text)
	return doctor.Metrics(name, values, budget), values
}
