package main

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

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) checkCommand() *cobra.Command {
	var (
		deep, noMark, repair bool
		rate                 int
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
	cmd.Flags().BoolVar(&noMark, "no-write", false,
		"don't write a log entry to compare at; use the latest one for which all nodes have a checksum")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, _ []string) error {
		if rate < 0 {
			return usagef("--mib-per-second must not be below 0")
		}
		if repair && !deep {
			return usagef("--repair needs --deep")
		}
		views := a.survey(ctx)
		if len(a.endpoints) > 1 {
			// The node that makes the report doesn't know nodes of other clusters.
			if err := oneCluster(views); err != nil {
				return err
			}
		}
		report, err := a.consistencyOfAll(ctx, cl, views, noMark)
		if err != nil {
			return err
		}
		out := consistencyOutput{Consistency: report}
		if deep {
			out.Scans = a.verifyAll(ctx, report, rate)
			if out.IDIndex, err = a.checkIDIndex(ctx, views, repair); err != nil {
				out.IDIndex = &wire.IDIndexCheck{Status: wire.VerifyStopped, Error: remote.Cause(err)}
			}
		}
		return a.printConsistency(out)
	})
	return group("check", "Check the data of the cluster", cmd)
}

func (a *app) consistency(ctx context.Context, cl *client.Client, noMark bool) (*wire.Consistency, error) {
	if noMark {
		report, _, err := cl.Consistency(ctx)
		return report, err
	}
	report, _, err := cl.CheckConsistency(ctx, "")
	return report, err
}

// verifyAll runs a scan on all nodes in parallel.
func (a *app) verifyAll(ctx context.Context, report *wire.Consistency, rate int) map[string]*wire.Verification {
	var (
		mu    sync.Mutex // guards scans
		wait  sync.WaitGroup
		scans = map[string]*wire.Verification{}
	)
	for _, n := range report.Nodes {
		wait.Go(func() {
			v, err := a.verify(ctx, n.HTTPAddr, rate)
			if err != nil {
				v = &wire.Verification{Node: n.ID, Status: wire.VerifyStopped, Error: remote.Cause(err)}
			}
			mu.Lock()
			defer mu.Unlock()
			scans[n.ID] = v
		})
	}
	wait.Wait()
	return scans
}

// verify runs a scan on a node and waits until it ends. If the command is interrupted, it stops
// the scan, unless the scan was already running.
func (a *app) verify(ctx context.Context, endpoint string, rate int) (v *wire.Verification, err error) {
	if endpoint == "" {
		return nil, errors.New("its address is unknown")
	}
	cl, err := client.New([]string{endpoint}, a.clientOptions())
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
			end, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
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
		if terminal(a.stderr) && poller.IsSlow() {
			fmt.Fprintf(a.stderr, "%s: %d rows, %s\n", v.Node, v.Rows, display.Size(uint64(v.Bytes)))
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

func (a *app) printConsistency(out consistencyOutput) error {
	if err := a.print(out, consistencyTable(out.Consistency, out.Scans)); err != nil {
		return err
	}
	return cmp.Or(judgeConsistency(out.Consistency, out.Scans), a.printIDIndex(out.IDIndex))
}

func consistencyTable(report *wire.Consistency, scans map[string]*wire.Verification) *table {
	names := []string{"ID", "ADDRESS", "VOTER", ">APPLIED", ">COMPARED AT", "HASH", "VERDICT", "WHY"}
	if scans != nil {
		names = slices.Insert(names, 7, "SCAN", ">ROWS", ">BYTES")
	}
	t := newTable(names...)
	for _, n := range report.Nodes {
		voter, at, hash := "no", "-", "-"
		if n.Voter {
			voter = "yes"
		}
		if n.At != nil {
			at, hash = fmt.Sprint(n.At.Index), n.At.Hash
		}
		why := []string{n.Diverged, n.Error}
		row := []any{n.ID, orDash(n.HTTPAddr), voter, n.AppliedIndex, at, hash, n.Verdict}
		if scans != nil {
			v := scans[n.ID]
			row = append(row, v.Status, v.Rows, display.Size(uint64(v.Bytes)))
			why = append(append(why, v.Problems...), v.Error)
		}
		why = slices.DeleteFunc(why, func(s string) bool { return s == "" })
		t.add(append(row, orDash(strings.Join(why, "; ")))...)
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
			missing = &reportedError{&exitError{exitUnavailable, errors.New("a node could not be compared")}}
		default:
			return &reportedError{errors.New("the data of the nodes differs")}
		}
	}
	for _, v := range scans {
		switch v.Status {
		case wire.VerifyOK:
		case wire.VerifyFailed:
			return &reportedError{errors.New("the data of a node is damaged")}
		default:
			missing = &reportedError{&exitError{exitUnavailable, errors.New("a scan did not finish")}}
		}
	}
	return missing
}
