package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/embedding"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func waitCommand(s *cli.Session) *cobra.Command {
	var (
		nodes int
		quiet bool
	)
	cmd := &cobra.Command{
		Use:   "wait [COLLECTION]",
		Short: "Wait until the cluster is ready, or a collection is embedded",
		Long: `Waits until all endpoints are ready, there is a leader, the running nodes reach each other, and no
node still has to get its vote or to rebuild a text index. After that, the next node may be stopped
or get a new disk. The exit code is 5 if it takes longer than --timeout.

  snipctl wait --nodes 3 --timeout 2m

With a collection, it waits instead until all snippets have their vectors, so that searches find
them by meaning. Without --timeout, it waits for as long as the embedder makes progress.

  snipctl wait notes`,
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return waitForCluster(cmd.Context(), s, nodes, quiet)
		}
		if nodes > 0 {
			return cli.Usagef("give either a collection or --nodes")
		}
		return s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
			return waitEmbedded(ctx, s, cl, args[0], cmd.Flags().Changed("timeout"), quiet)
		})(cmd, args)
	}
	cmd.Flags().IntVar(&nodes, "nodes", 0, "also wait until this many nodes are reachable")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print nothing on success")
	return cmd
}

func waitForCluster(ctx context.Context, s *cli.Session, nodes int, quiet bool) error {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	var before error
	for {
		status, err := checkReady(ctx, s, nodes)
		if ctx.Err() != nil && before != nil {
			err = before // this check was cut short, so it doesn't know the reason
		}
		before = err
		if err == nil {
			if quiet {
				return nil
			}
			took := time.Since(begin)
			return s.Print(
				map[string]any{"waited_seconds": took.Seconds(), "leader": status.Leader, "nodes": len(status.Nodes)},
				display.Fields("waited", took.Round(time.Millisecond), "leader", status.Leader,
					"nodes", len(status.Nodes)))
		}
		// A token that the nodes don't know may yet be created, but waiting can't make up for a missing one.
		if s.Token == "" && client.CodeOf(err) == wire.CodeUnauthorized {
			return cli.Unavailable(err)
		}
		if !contract.Pause(ctx, cli.PollEvery) {
			if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				return cli.Unavailable(fmt.Errorf("after %s: %w", s.Timeout, err))
			}
			return fmt.Errorf("interrupted: %w", err)
		}
	}
}

func waitEmbedded(
	ctx context.Context, s *cli.Session, cl *client.Client, collection string, hasTimeout, quiet bool,
) error {
	begin, stall := time.Now(), embedding.MaxStall
	if hasTimeout {
		late := cli.Unavailable(fmt.Errorf("stopped waiting after %s", s.Timeout))
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.Timeout, late)
		defer cancel()
		stall = max(stall, s.Timeout)
	}
	err := embedding.Await(ctx, s, cl, collection, stall, quiet)
	if errors.Is(err, embedding.ErrNoEmbedder) {
		return errors.New(wire.NoEmbedderWarning(collection, ""))
	}
	if err != nil || quiet {
		return err
	}
	took := time.Since(begin)
	return s.Print(map[string]any{"waited_seconds": took.Seconds(), "collection": collection},
		display.Fields("waited", took.Round(time.Millisecond), "collection", collection))
}

// checkReady returns an error unless all endpoints are ready and belong to one cluster that has a leader, the expected
// number of nodes, and no node waiting for its vote. A node that lost its data has no vote until it has caught up.
// Stopping the next node before that could cost the majority.
func checkReady(ctx context.Context, s *cli.Session, nodes int) (*wire.Status, error) {
	notReady := allReady(ctx, s)
	views := s.Survey(ctx)
	if notReady != nil {
		// Also look for closed Raft ports. A node can't tell that its own port is closed, and only reports that it has
		// no leader.
		return nil, errors.Join(notReady, closedPorts(views))
	}
	if err := survey.OneCluster(views); err != nil {
		return nil, err
	}
	status, err := survey.Merge(views)
	if err != nil {
		return nil, err
	}
	if err := checkMembers(status, nodes); err != nil {
		return nil, errors.Join(err, closedPorts(views))
	}
	return status, checkRaftPorts(ctx, s, views)
}

// checkMembers checks those conditions of checkReady that can be decided from the status alone.
func checkMembers(status *wire.Status, nodes int) error {
	reachable := survey.Reachable(status.Nodes)
	without := survey.IDs(status.Nodes, func(n wire.NodeStatus) bool { return n.AwaitsVote })
	switch err := cmp.Or(survey.CheckLeaders(status), survey.CheckCatalogs(status)); {
	case err != nil:
		return err
	case reachable < nodes:
		return fmt.Errorf("%d of %d nodes are reachable", reachable, nodes)
	case len(without) > 0:
		return fmt.Errorf("%s has no vote yet, until it has caught up", strings.Join(without, ", "))
	}
	return checkTextIndexes(status)
}

// checkTextIndexes returns an error while a node rebuilds a text index. After an upgrade, its searches may miss hits
// until then.
func checkTextIndexes(status *wire.Status) error {
	rebuilding := survey.IDs(status.Nodes, func(n wire.NodeStatus) bool { return n.Storage.Reindexing > 0 })
	if len(rebuilding) > 0 {
		return fmt.Errorf("text indexes are still being rebuilt on %s", strings.Join(rebuilding, ", "))
	}
	return nil
}

// allReady asks all endpoints in parallel.
func allReady(ctx context.Context, s *cli.Session) error {
	cl, err := s.Client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cli.SurveyTimeout)
	defer cancel()
	errs := make([]error, len(s.Endpoints))
	remote.InParallel(s.Endpoints, func(i int, endpoint string) { errs[i] = isReady(ctx, cl, endpoint) })
	return errors.Join(errs...)
}

func isReady(ctx context.Context, cl *client.Client, endpoint string) error {
	ready, _, err := cl.Ready(ctx, endpoint)
	if err != nil {
		return fmt.Errorf("%s does not answer: %s", endpoint, remote.Cause(err))
	}
	if ready.Status != "ok" {
		return fmt.Errorf("%s is not ready: %s", endpoint, display.OrDash(ready.Reason))
	}
	return nil
}
