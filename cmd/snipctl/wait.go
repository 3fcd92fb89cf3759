package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// pollEvery is the interval at which wait checks its conditions.
const pollEvery = 50 * time.Millisecond

func (a *app) waitCommand() *cobra.Command {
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
			return a.wait(cmd.Context(), nodes, quiet)
		}
		if nodes > 0 {
			return usagef("give either a collection or --nodes")
		}
		return a.run(func(ctx context.Context, cl *client.Client, args []string) error {
			return a.waitEmbedded(ctx, cl, args[0], cmd.Flags().Changed("timeout"), quiet)
		})(cmd, args)
	}
	cmd.Flags().IntVar(&nodes, "nodes", 0, "also wait until this many nodes are reachable")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print nothing on success")
	return cmd
}

func (a *app) wait(ctx context.Context, nodes int, quiet bool) error {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	var before error
	for {
		status, err := a.complete(ctx, nodes)
		if ctx.Err() != nil && before != nil {
			err = before // this check was cut short, so it doesn't know the reason
		}
		before = err
		if err == nil {
			if quiet {
				return nil
			}
			took := time.Since(begin)
			return a.print(
				map[string]any{"waited_seconds": took.Seconds(), "leader": status.Leader, "nodes": len(status.Nodes)},
				fields("waited", took.Round(time.Millisecond), "leader", status.Leader, "nodes", len(status.Nodes)))
		}
		// A token that the nodes don't know may yet be created, but waiting can't make up for a missing one.
		if a.token == "" && client.CodeOf(err) == wire.CodeUnauthorized {
			return &exitError{exitUnavailable, err}
		}
		select {
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				return &exitError{exitUnavailable, fmt.Errorf("after %s: %w", a.timeout, err)}
			}
			return fmt.Errorf("interrupted: %w", err)
		case <-time.After(pollEvery):
		}
	}
}

func (a *app) waitEmbedded(ctx context.Context, cl *client.Client, collection string, hasTimeout, quiet bool) error {
	begin, stall := time.Now(), embeddingStall
	if hasTimeout {
		late := &exitError{exitUnavailable, fmt.Errorf("stopped waiting after %s", a.timeout)}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, a.timeout, late)
		defer cancel()
		stall = max(stall, a.timeout)
	}
	err := a.awaitVectors(ctx, cl, collection, stall, quiet)
	if errors.Is(err, errNoEmbedder) {
		return errors.New(wire.NoEmbedderWarning(collection, ""))
	}
	if err != nil || quiet {
		return err
	}
	took := time.Since(begin)
	return a.print(map[string]any{"waited_seconds": took.Seconds(), "collection": collection},
		fields("waited", took.Round(time.Millisecond), "collection", collection))
}

// complete returns an error unless all endpoints are ready and belong to one cluster that has a leader, the expected
// number of nodes, and no node waiting for its vote. A node that lost its data has no vote until it has caught up.
// Stopping the next node before that could cost the majority.
func (a *app) complete(ctx context.Context, nodes int) (*wire.Status, error) {
	notReady := a.allReady(ctx)
	views := a.survey(ctx)
	if notReady != nil {
		// Also look for closed Raft ports. A node can't tell that its own port is closed, and only reports that it has
		// no leader.
		return nil, errors.Join(notReady, closedPorts(views))
	}
	if err := oneCluster(views); err != nil {
		return nil, err
	}
	status, err := merge(views)
	if err != nil {
		return nil, err
	}
	if err := checkMembers(status, nodes); err != nil {
		return nil, errors.Join(err, closedPorts(views))
	}
	return status, a.checkRaftPorts(ctx, views)
}

// checkMembers checks those conditions of app.complete that can be decided from the status alone.
func checkMembers(status *wire.Status, nodes int) error {
	reachable := 0
	var without []string
	for _, n := range status.Nodes {
		if n.Reachable {
			reachable++
		}
		if n.AwaitsVote {
			without = append(without, n.ID)
		}
	}
	switch {
	case checkLeaders(status) != nil:
		return checkLeaders(status)
	case checkCatalogs(status) != nil:
		return checkCatalogs(status)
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
	var rebuilding []string
	for _, n := range status.Nodes {
		if n.Storage.Reindexing > 0 {
			rebuilding = append(rebuilding, n.ID)
		}
	}
	if len(rebuilding) > 0 {
		return fmt.Errorf("text indexes are still being rebuilt on %s", strings.Join(rebuilding, ", "))
	}
	return nil
}

// allReady asks all endpoints in parallel.
func (a *app) allReady(ctx context.Context) error {
	cl, err := a.client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	errs := make([]error, len(a.endpoints))
	var wait sync.WaitGroup
	for i, endpoint := range a.endpoints {
		wait.Go(func() { errs[i] = isReady(ctx, cl, endpoint) })
	}
	wait.Wait()
	return errors.Join(errs...)
}

func isReady(ctx context.Context, cl *client.Client, endpoint string) error {
	ready, _, err := cl.Ready(ctx, endpoint)
	if err != nil {
		return fmt.Errorf("%s does not answer: %s", endpoint, remote.Cause(err))
	}
	if ready.Status != "ok" {
		return fmt.Errorf("%s is not ready: %s", endpoint, orDash(ready.Reason))
	}
	return nil
}
