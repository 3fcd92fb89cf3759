package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// reportTimeout limits the request for a report, for which a node gets the status and then runs its probes.
	reportTimeout = cli.PatientTimeout + probe.Timeout
	// recheckPause is the pause before a finding is checked again. It is long enough for a node to load new
	// certificates.
	recheckPause = time.Second
)

// confirmed runs checks. If they find a problem, it runs them again after a pause, and returns the second result. The
// nodes aren't asked at the same instant, so a backup or an election between two responses can look like a fault.
func confirmed(ctx context.Context, run func(context.Context) []doctor.Check) []doctor.Check {
	checks := run(ctx)
	if doctor.Worst(checks) == doctor.OK || !contract.Pause(ctx, recheckPause) {
		return checks
	}
	return run(ctx)
}

// askForReports asks all members for their reports, in parallel. only and store are as in client.Report. If a node
// gives no report, a substitute is derived from its status, and a check in missing gives the reason.
func askForReports(
	ctx context.Context, s *cli.Session, views []survey.View, only, store string,
) (reports []wire.Report, missing []doctor.Check) {
	views = survey.MemberViews(views)
	reports = make([]wire.Report, len(views))
	errs := make([]error, len(views))
	remote.InParallel(views, func(i int, v survey.View) {
		reports[i] = doctor.ReportOfStatus(v.Node, v.Status)
		errs[i] = s.OnceWithin(ctx, v.Endpoint, reportTimeout, func(ctx context.Context, cl *client.Client) error {
			report, _, err := cl.Report(ctx, v.Endpoint, only, store)
			if err == nil {
				reports[i] = *report
			}
			return err
		})
	})
	for i, err := range errs {
		if err != nil {
			missing = append(missing, missingReport(views[i].Node, err))
		}
	}
	return reports, missing
}

func missingReport(node string, err error) doctor.Check {
	c := doctor.Check{Name: "report", Where: node, Verdict: doctor.Skip}
	refused, ok := errors.AsType[*client.Error](err)
	switch {
	case ok && refused.Status == http.StatusNotFound:
		c.Found = "it runs an older release, so its settings and files aren't compared"
	case ok && refused.Status == http.StatusForbidden:
		c.Found = "only an administrator may compare its settings and files"
	default:
		c.Verdict = doctor.Warn
		c.Found = remote.Cause(err)
		c.Advice = "Its settings and files weren't compared. Try again."
	}
	return c
}

// failures returns the failed checks of one name as an error, or nil.
func failures(checks []doctor.Check, name string) error {
	var errs []error
	for _, c := range checks {
		if c.Name == name && c.Verdict == doctor.Fail {
			errs = append(errs, fmt.Errorf("%s (%s): %s. %s", c.Name, c.Where, c.Found, c.Advice))
		}
	}
	return errors.Join(errs...)
}

// closedPorts returns an error if the views show that a running node can't be reached by another one.
func closedPorts(views []survey.View) error {
	var reports []wire.Report
	for _, v := range survey.MemberViews(views) {
		reports = append(reports, doctor.ReportOfStatus(v.Node, v.Status))
	}
	var nodes []wire.NodeStatus
	if status, err := survey.Merge(views); err == nil {
		nodes = status.Nodes
	}
	return failures(doctor.Compare(reports, nodes), probe.RaftPort)
}

// checkRaftPorts is closedPorts for all members, also those that are not among the endpoints.
func checkRaftPorts(ctx context.Context, s *cli.Session, views []survey.View) error {
	views, status, err := s.WithMembers(ctx, views, cli.SurveyTimeout)
	if err != nil {
		return err
	}
	// The nodes' reports are more reliable than their statuses. A status uses connections that are already open, which
	// a new firewall rule may not affect, and it times out quickly on a busy node. But a report is slow while a machine
	// is down. So in that case, ask for reports only if the statuses already suggest a closed port.
	someDown := slices.ContainsFunc(status.Nodes, func(n wire.NodeStatus) bool { return !n.Reachable })
	if someDown && closedPorts(views) == nil {
		return nil
	}
	reports, _ := askForReports(ctx, s, views, probe.RaftPort, "")
	return errors.Join(ctx.Err(), failures(doctor.Compare(reports, status.Nodes), probe.RaftPort))
}

// checkSharedFolder returns an error if the store of a task is a folder in which the nodes see different backups. to is
// the store that the user has named, or "".
func checkSharedFolder(ctx context.Context, s *cli.Session, task *wire.BackupTask, to string) error {
	if !strings.HasPrefix(task.To, "file://") {
		return nil
	}
	views, _, _ := s.SurveyMembers(ctx)
	checks := confirmed(ctx, func(ctx context.Context) []doctor.Check {
		reports, _ := askForReports(ctx, s, views, probe.BackupStore, to)
		return doctor.Compare(reports, nil)
	})
	return failures(checks, probe.BackupStore)
}
