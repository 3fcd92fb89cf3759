package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) statusCommand() *cobra.Command {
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

Below, it lists the collections with snippets that wait for their embedder.

The exit code is 5 without a leader or if a node can't reach the shard default, and 1 if the
endpoints belong to different clusters.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			show := func() error { return a.showStatus(cmd.Context(), storage) }
			if !watch {
				return show()
			}
			return a.watch(cmd.Context(), show)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until interrupted")
	cmd.Flags().BoolVar(&storage, "storage", false, "show each node's RocksDB options and their sources")
	return cmd
}

// watch repeats show every second until ctx ends. Errors are printed and don't end it.
func (a *app) watch(ctx context.Context, show func() error) error {
	for {
		if terminal(a.stdout) {
			fmt.Fprint(a.stdout, "\033[H\033[2J")
		}
		if a.output == "table" {
			fmt.Fprintln(a.stdout, time.Now().Format(time.DateTime))
		}
		if err := show(); err != nil && ctx.Err() == nil {
			fmt.Fprintf(a.stderr, "snipctl: %s\n", remote.Message(err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
	}
}

func (a *app) showStatus(ctx context.Context, storage bool) error {
	views := a.survey(ctx)
	status, err := merge(views)
	if err != nil {
		return &exitError{exitUnavailable, err}
	}
	status.FormatLevel = a.lowestLevel(ctx, views, status)
	report := &statusReport{Status: status, Embedding: a.embedding(ctx, views, status)}
	if err := a.printStatus(report, storage); err != nil {
		return err
	}
	if err := oneCluster(views); err != nil {
		return err
	}
	if err := cmp.Or(checkLeaders(status), checkCatalogs(status)); err != nil {
		return &exitError{exitUnavailable, err}
	}
	return nil
}

// lowestLevel returns the lowest format level among the shards that respond. It asks each shard's leader, because a
// node reports only its own shard's level.
func (a *app) lowestLevel(ctx context.Context, views []view, status *wire.Status) uint32 {
	level := status.FormatLevel
	if len(status.Shards) == 0 {
		return level
	}
	var endpoints []string
	for _, leader := range leaders(status) {
		endpoint := endpointOf(views, status, leader)
		switch i := slices.IndexFunc(views, func(v view) bool { return v.endpoint == endpoint }); {
		case i < 0:
			endpoints = append(endpoints, endpoint)
		case views[i].err == nil:
			level = min(level, views[i].status.FormatLevel)
		}
	}
	for _, v := range a.surveyWithin(ctx, endpoints, surveyTimeout) {
		if v.err == nil {
			level = min(level, v.status.FormatLevel)
		}
	}
	return level
}

// statusReport is what the command prints.
type statusReport struct {
	*wire.Status
	Embedding []embeddingStatus `json:"embedding,omitempty"`
}

// embeddingStatus is a collection with snippets that wait for their vector.
type embeddingStatus struct {
	Collection string `json:"collection"`
	Embedder   string `json:"embedder"`
	wire.Embedding
}

// embedding asks the leader which collections wait for their embedder. It returns nil if there is
// no answer, because the table of the nodes says why. With shards, each leader embeds the documents of its own.
func (a *app) embedding(ctx context.Context, views []view, status *wire.Status) []embeddingStatus {
	var all []embeddingStatus
	for _, leader := range leaders(status) {
		for _, e := range a.embeddingAt(ctx, endpointOf(views, status, leader)) {
			at := slices.IndexFunc(all, func(other embeddingStatus) bool { return other.Collection == e.Collection })
			if at < 0 {
				all = append(all, e)
				continue
			}
			addShardProgress(&all[at].Embedding, &e.Embedding)
		}
	}
	return all
}

// endpointOf returns the address of a node; "" if it isn't known.
func endpointOf(views []view, status *wire.Status, node string) string {
	for _, v := range views { // an endpoint is reachable from here, an advertised address may not be
		if v.err == nil && v.node == node {
			return v.endpoint
		}
	}
	for _, n := range status.Nodes {
		if n.ID == node {
			return n.HTTPAddr
		}
	}
	return ""
}

// progressRead asks a leader for the progress of its own shard, without waiting for the leaders of the others.
var progressRead = client.WithConsistency(client.AtIndex(0))

func (a *app) embeddingAt(ctx context.Context, endpoint string) []embeddingStatus {
	if endpoint == "" {
		return nil
	}
	var waiting []embeddingStatus
	_ = a.once(ctx, endpoint, func(ctx context.Context, cl *client.Client) error {
		for cursor := ""; ; {
			page, _, err := cl.ListCollections(ctx, 0, cursor, progressRead)
			if err != nil {
				return err
			}
			for _, c := range page.Items {
				if c.Embedding != nil && c.Embedding.Pending > 0 {
					waiting = append(waiting, embeddingStatus{c.Name, c.Embedder, *c.Embedding})
				}
			}
			cursor = page.NextCursor
			if cursor == "" {
				return nil
			}
		}
	})
	return waiting
}

func embeddingTable(list []embeddingStatus) *table {
	t := newTable("COLLECTION", "EMBEDDER", ">PENDING", ">VECTORS/S", "ERROR")
	for _, e := range list {
		t.add(e.Collection, e.Embedder, e.Pending, dec(e.PerSecond), orDash(e.Error))
	}
	return t
}

func (a *app) printStatus(status *statusReport, storage bool) error {
	if !storage {
		for i := range status.Nodes {
			status.Nodes[i].Storage.Options = nil
		}
	}
	if a.output == "json" {
		return a.printJSON(status)
	}
	if len(status.Shards) > 0 {
		fmt.Fprintf(a.stdout, "cluster %s, %d shards, format level %d\n\n",
			orDash(status.ClusterID), len(status.Shards), status.FormatLevel)
		if err := shardsTable(status.Shards).render(a.stdout); err != nil {
			return err
		}
		fmt.Fprintln(a.stdout)
	} else {
		fmt.Fprintf(a.stdout, "cluster %s, leader %s, term %d, format level %d\n\n",
			orDash(status.ClusterID), orDash(status.Leader), status.Term, status.FormatLevel)
	}
	if err := statusTable(status.Status).render(a.stdout); err != nil {
		return err
	}
	if len(status.Embedding) > 0 {
		fmt.Fprintln(a.stdout)
		if err := embeddingTable(status.Embedding).render(a.stdout); err != nil {
			return err
		}
	}
	if storage {
		fmt.Fprintln(a.stdout)
		return storageTable(status.Status).render(a.stdout)
	}
	return nil
}

func statusTable(s *wire.Status) *table {
	t := newTable("ID", "ADDRESS", "ROLE", ">TERM", ">APPLIED", ">COMMIT", ">LAG", ">LOG", ">DB", ">SNAPSHOT",
		"STATE", "STALL", ">DISK FREE", "VERSION", "ERRORS")
	for _, n := range s.Nodes {
		problems := strings.Join(n.Errors, "; ")
		if !n.Reachable {
			t.add(orDash(n.ID), orDash(n.HTTPAddr), "unreachable", "-", "-", "-", "-", "-", "-", "-", "-", "-", "-",
				orDash(n.Version), orDash(problems))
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
			snapshot = age(time.Duration(n.SnapshotAge*float64(time.Second))) + " ago"
		}
		t.add(n.ID, n.HTTPAddr, role, n.Term, n.AppliedIndex, n.CommitIndex, n.Lag,
			display.Size(n.LogBytes), display.Size(n.DBBytes),
			snapshot, orDash(n.State.Verdict), orDash(n.Storage.Stall), display.Size(n.DiskFreeBytes), orDash(n.Version),
			orDash(problems))
	}
	return withShards(t, s)
}

// storageTable lists each option once, or once per value if the nodes differ.
func storageTable(s *wire.Status) *table {
	t := newTable("OPTION", "VALUE", "SOURCE", "NODES")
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
			t.add(name, set.value, set.source, strings.Join(byName[name][set], ","))
		}
	}
	return t
}
