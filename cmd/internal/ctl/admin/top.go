package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// topResult is the activity of all nodes.
type topResult struct {
	Items []wire.OwnerActivity `json:"items"`
	// Missing has the error of each node whose requests are not counted.
	Missing []string `json:"missing,omitempty"`
}

func topCommand(s *cli.Session) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show which owners keep the cluster busy",
		Long: `Sums the requests of the last five to ten minutes on all nodes, by owner and collection, and
shows those that have run longest. Requests that name no owner count for their token. It needs
an administrator.

RUNNING includes waits for models, other nodes and the client. QUEUED is the time behind other
requests. SLOW counts the requests that took longer than their node's --slow-request.`,
	}
	limit := cmd.Flags().Int("limit", 20, "most rows to show")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *limit < 1 {
			return cli.Usagef("--limit must be above 0, not %d", *limit)
		}
		top, err := askForActivity(cmd.Context(), s)
		if err != nil {
			return err
		}
		top.Items = top.Items[:min(len(top.Items), *limit)]
		for _, missing := range top.Missing {
			s.Warn("not counted: " + missing)
		}
		t := display.NewTable("OWNER", "COLLECTION", ">REQUESTS", ">SLOW", ">RUNNING", ">QUEUED", ">LONGEST")
		for _, item := range top.Items {
			who := item.Owner
			if item.Token != "" {
				who = "token " + item.Token
			}
			t.Add(display.Whole(cmp.Or(who, "-")), cmp.Or(item.Collection, "-"), item.Requests, item.Slow,
				seconds(item.RunningMS), seconds(item.QueuedMS), seconds(item.LongestMS))
		}
		return s.Print(top, t)
	}
	return cmd
}

func seconds(ms float64) string { return fmt.Sprintf("%.3fs", ms/1000) }

// askForActivity asks the nodes of all shards, in parallel. It fails only if none responds.
func askForActivity(ctx context.Context, s *cli.Session) (*topResult, error) {
	views, status, err := s.SurveyMembers(ctx)
	if remote.IsForbidden(err) {
		return nil, fmt.Errorf("top shows all owners, so it needs an administrator's token: %w", errors.Unwrap(err))
	}
	if err != nil {
		return nil, err
	}
	views = survey.MemberViews(views)
	items := make([][]wire.OwnerActivity, len(views))
	errs := make([]error, len(views))
	remote.InParallel(views, func(i int, v survey.View) {
		errs[i] = s.OnceWithin(ctx, v.Endpoint, cli.PatientTimeout, func(ctx context.Context, cl *client.Client) error {
			activity, _, err := cl.Activity(ctx, v.Endpoint)
			if err == nil {
				items[i] = activity.Items
			}
			return err
		})
	})
	if len(errs) > 0 && !slices.Contains(errs, nil) {
		return nil, errs[0]
	}
	top := &topResult{Items: sumActivity(slices.Concat(items...))}
	for _, n := range status.Nodes {
		switch i := slices.IndexFunc(views, func(v survey.View) bool { return v.Node == n.ID }); {
		case i < 0:
			top.Missing = append(top.Missing, n.ID+": the node doesn't respond")
		case errs[i] != nil:
			top.Missing = append(top.Missing, n.ID+": "+remote.Cause(errs[i]))
		}
	}
	return top, nil
}

// sumActivity merges the items of several nodes, and puts the busiest first.
func sumActivity(items []wire.OwnerActivity) []wire.OwnerActivity {
	sums := []wire.OwnerActivity{}
	positions := map[[3]string]int{}
	for _, item := range items {
		key := [3]string{item.Owner, item.Token, item.Collection}
		i, known := positions[key]
		if !known {
			positions[key] = len(sums)
			sums = append(sums, item)
			continue
		}
		sum := &sums[i]
		sum.Requests += item.Requests
		sum.Slow += item.Slow
		sum.QueuedMS += item.QueuedMS
		sum.RunningMS += item.RunningMS
		sum.LongestMS = max(sum.LongestMS, item.LongestMS)
	}
	slices.SortStableFunc(sums, func(a, b wire.OwnerActivity) int { return cmp.Compare(b.RunningMS, a.RunningMS) })
	return sums
}
