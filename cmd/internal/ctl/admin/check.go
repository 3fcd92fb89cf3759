package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func checkCommand(s *cli.Session) *cobra.Command {
	var (
		deep, noWrite, repair bool
		rate                  int
	)
	cmd := &cobra.Command{
		Use:   "consistency",
		Short: "Check that all nodes have the same data",
		Long: `Compares checksums of all nodes' data at the same log entry. Nodes do this all the time;
--deep also makes each node read all its data and verify it, which finds bit rot.
With several shards, it also checks that every document is found by its id (the id index).

VERDICT is agreed, diverged (a majority has other data, and the node stops serving),
disputed (no majority) or unchecked. SCAN, with --deep, is ok, failed or stopped. ROWS and
BYTES include the text index, which each node builds itself, so they may differ.

Exit codes: 0 if all nodes agree, 1 if one differs, 5 if one can't be reached.`,
	}
	cmd.Flags().BoolVar(&deep, "deep", false, "make every node read and verify all its data")
	cmd.Flags().BoolVar(&repair, "repair", false,
		"with --deep: repair the id index; of two documents with the same id, delete the older one")
	cmd.Flags().IntVar(&rate, "mib-per-second", 64, "with --deep: how fast a node may read; 0: no limit")
	cmd.Flags().BoolVar(&noWrite, "no-write", false,
		"don't write a log entry to compare at; use the latest one for which all nodes have a checksum")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		if rate < 0 {
			return cli.Usagef("--mib-per-second must not be below 0")
		}
		if repair && !deep {
			return cli.Usagef("--repair needs --deep")
		}
		views := s.Survey(ctx)
		if len(s.Endpoints) > 1 {
			// The node that makes the report doesn't know nodes of other clusters.
			if err := survey.OneCluster(views); err != nil {
				return err
			}
		}
		report, err := consistencyOfAll(ctx, s, cl, views, noWrite)
		if err != nil {
			return err
		}
		out := consistencyOutput{Consistency: report}
		if deep {
			out.Scans = scanAll(ctx, s, report, rate)
			if out.IDIndex, err = checkIDIndex(ctx, s, views, repair); err != nil {
				out.IDIndex = &wire.IDIndexCheck{Status: wire.VerifyStopped, Error: remote.Cause(err)}
			}
		}
		return printConsistency(s.Printer, out)
	})
	return cli.Group("check", "Check the data of the cluster", cmd)
}

func compareNodes(ctx context.Context, cl *client.Client, noWrite bool) (*wire.Consistency, error) {
	if noWrite {
		report, _, err := cl.Consistency(ctx)
		return report, err
	}
	report, _, err := cl.CheckConsistency(ctx, "")
	return report, err
}

// scanAll runs a scan on all nodes in parallel.
func scanAll(ctx context.Context, s *cli.Session, report *wire.Consistency, rate int) map[string]*wire.Verification {
	var mu sync.Mutex // guards scans
	scans := map[string]*wire.Verification{}
	remote.InParallel(report.Nodes, func(_ int, n wire.ConsistencyState) {
		v, err := scanNode(ctx, s, n.HTTPAddr, rate)
		if err != nil {
			v = &wire.Verification{Node: n.ID, Status: wire.VerifyStopped, Error: remote.Cause(err)}
		}
		mu.Lock()
		defer mu.Unlock()
		scans[n.ID] = v
	})
	return scans
}

// scanNode runs a scan on a node and waits until it ends. If the command is interrupted, it stops
// the scan, unless the scan was already running.
func scanNode(ctx context.Context, s *cli.Session, endpoint string, rate int) (v *wire.Verification, err error) {
	if endpoint == "" {
		return nil, errors.New("its address is unknown")
	}
	cl, err := client.New([]string{endpoint}, s.ClientOptions())
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	v, meta, err := cl.StartVerification(ctx, endpoint, rate)
	if err != nil {
		return nil, err
	}
	if meta.Status == http.StatusAccepted {
		defer func() {
			if ctx.Err() == nil {
				return
			}
			end, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.SurveyTimeout)
			defer cancel()
			_, _, stopErr := cl.StopVerification(end, endpoint)
			err = errors.Join(err, stopErr)
		}()
	}
	var poller remote.Poller
	for v.Status == wire.VerifyRunning {
		if !poller.Pause(ctx) {
			return nil, ctx.Err()
		}
		if display.IsTerminal(s.Stderr) && poller.IsSlow() {
			fmt.Fprintf(s.Stderr, "%s: %d rows, %s\n", v.Node, v.Rows, display.Size(uint64(v.Bytes)))
		}
		if v, _, err = cl.Verification(ctx, endpoint); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// consistencyOutput is the JSON of the command.
type consistencyOutput struct {
	*wire.Consistency
	Scans   map[string]*wire.Verification `json:"scans,omitempty"`
	IDIndex *wire.IDIndexCheck            `json:"id_index,omitempty"`
}

func printConsistency(p *display.Printer, out consistencyOutput) error {
	if err := p.Print(out, consistencyTable(out.Consistency, out.Scans)); err != nil {
		return err
	}
	return cmp.Or(judgeConsistency(out.Consistency, out.Scans), printIDIndex(p, out.IDIndex))
}

func consistencyTable(report *wire.Consistency, scans map[string]*wire.Verification) *display.Table {
	names := []string{"ID", "ADDRESS", "VOTER", ">APPLIED", ">COMPARED AT", "HASH", "VERDICT", "WHY"}
	if scans != nil {
		names = slices.Insert(names, 7, "SCAN", ">ROWS", ">BYTES")
	}
	t := display.NewTable(names...)
	for _, n := range report.Nodes {
		voter, at, hash := "no", "-", "-"
		if n.Voter {
			voter = "yes"
		}
		if n.At != nil {
			at, hash = fmt.Sprint(n.At.Index), n.At.Hash
		}
		why := []string{n.Diverged, n.Error}
		row := []any{n.ID, display.OrDash(n.HTTPAddr), voter, n.AppliedIndex, at, hash, n.Verdict}
		if scans != nil {
			v := scans[n.ID]
			row = append(row, v.Status, v.Rows, display.Size(uint64(v.Bytes)))
			why = append(append(why, v.Problems...), v.Error)
		}
		why = slices.DeleteFunc(why, func(s string) bool { return s == "" })
		t.Add(append(row, display.OrDash(strings.Join(why, "; ")))...)
	}
	return t
}

// judgeConsistency returns the error for the exit code. The table shows the reason.
func judgeConsistency(report *wire.Consistency, scans map[string]*wire.Verification) error {
	var missing error
	for _, n := range report.Nodes {
		switch n.Verdict {
		case wire.StateAgreed:
		case wire.StateUnchecked:
			missing = cli.Reported(cli.Unavailable(errors.New("a node could not be compared")))
		default:
			return cli.Reported(errors.New("the data of the nodes differs"))
		}
	}
	for _, v := range scans {
		switch v.Status {
		case wire.VerifyOK:
		case wire.VerifyFailed:
			return cli.Reported(errors.New("the data of a node is damaged"))
		default:
			missing = cli.Reported(cli.Unavailable(errors.New("a scan did not finish")))
		}
	}
	return missing
}

// consistencyOfAll compares the nodes of each shard with each other.
func consistencyOfAll(
	ctx context.Context, s *cli.Session, cl *client.Client, views []survey.View, noWrite bool,
) (*wire.Consistency, error) {
	status, err := survey.Merge(views)
	if err != nil || len(status.Shards) == 0 {
		return compareNodes(ctx, cl, noWrite)
	}
	if err := survey.CheckLeaders(status); err != nil {
		return nil, cli.Unavailable(err)
	}
	all := &wire.Consistency{Verdict: wire.StateAgreed}
	for _, leader := range survey.Leaders(status) {
		one, err := client.New([]string{survey.EndpointOf(views, status, leader)}, s.ClientOptions())
		if err != nil {
			return nil, err
		}
		report, err := compareNodes(ctx, one, noWrite)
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

// idIndexEndpoint returns the address of the node that rebuilds the id index: the leader of the shard default. It is ""
// if there is no such leader, or if the cluster has no shards and therefore no id index.
func idIndexEndpoint(views []survey.View) string {
	status, err := survey.Merge(views)
	if err != nil || len(status.Shards) == 0 || status.Leader == "" {
		return ""
	}
	return survey.EndpointOf(views, status, status.Leader)
}

// checkIDIndex has a node compare the id index with the documents, and waits for the result. The result is nil if the
// cluster has no id index.
func checkIDIndex(ctx context.Context, s *cli.Session, views []survey.View, repair bool) (*wire.IDIndexCheck, error) {
	endpoint := idIndexEndpoint(views)
	if endpoint == "" {
		return nil, nil
	}
	cl, err := client.New([]string{endpoint}, s.ClientOptions())
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	for {
		check, meta, err := cl.StartIDIndexCheck(ctx, endpoint, wire.IDIndexInput{Repair: repair})
		var poller remote.Poller
		for err == nil && check.Status == wire.VerifyRunning {
			if !poller.Pause(ctx) {
				return nil, fmt.Errorf("%w; node %s goes on with the check of the id index", ctx.Err(), check.Node)
			}
			if display.IsTerminal(s.Stderr) && poller.IsSlow() {
				fmt.Fprintf(s.Stderr, "id index: %d documents\n", check.Documents)
			}
			check, _, err = cl.IDIndexCheck(ctx, endpoint)
		}
		if err != nil {
			return check, err
		}
		if meta.Status == http.StatusAccepted {
			return check, nil
		}
		// The node was busy with an earlier check, which may not have been a repair. Start this one.
	}
}

// printIDIndex prints the result of a check below the table of nodes, and returns the error for the exit code.
func printIDIndex(p *display.Printer, check *wire.IDIndexCheck) error {
	if check == nil {
		return nil
	}
	if p.Output == "table" {
		fmt.Fprintf(p.Stdout, "\nid index: %s, %d documents, %d not found by id, %d ids used twice, %d repaired\n",
			check.Status, check.Documents, check.Missing, check.Duplicates, check.Repaired)
		for _, problem := range check.Problems {
			fmt.Fprintln(p.Stdout, "  "+problem)
		}
		if check.Moving {
			fmt.Fprintln(p.Stdout, "  documents were moving between shards, so some may not have been compared")
		}
	}
	switch check.Status {
	case wire.VerifyOK:
		return nil
	case wire.VerifyFailed:
		return errors.New("the id index differs from the documents: repair it with `snipctl check consistency --deep " +
			"--repair`. Of two documents with the same id, that deletes the older one")
	}
	return cli.Unavailable(fmt.Errorf("the check of the id index did not finish: %s", display.OrDash(check.Error)))
}
