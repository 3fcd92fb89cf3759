package main

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (a *app) membersCommand() *cobra.Command {
	cmd := group("members", "Manage the cluster's nodes",
		a.membersList(),
		a.membersAdd(),
		a.membersRemove(),
		a.memberChange("promote", "Give a learner a vote", (*client.Client).PromoteMember, "promoted"))
	cmd.Aliases = []string{"member"}
	return cmd
}

func (a *app) membersList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List nodes"}
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, _ []string) error {
		// Ask the endpoint that knows the newest leader. Others may hang or have an old list.
		var opts []client.ReadOption
		views := a.survey(ctx)
		if status, err := merge(views); err == nil && len(status.Shards) > 0 {
			return a.membersOfShards(status)
		}
		if best, err := newest(views); err == nil {
			opts = append(opts, client.OnEndpoint(best.endpoint))
		}
		list, _, err := cl.Members(ctx, opts...)
		if err != nil {
			return err
		}
		return a.print(list, membersTable(list))
	})
	return cmd
}

func membersTable(list *wire.MemberList) *table {
	t := newTable("ID", "HTTP", "RAFT", "VOTER", "LEADER", "VERSION")
	for _, m := range list.Items {
		voter := "yes"
		switch {
		case m.Voter:
		case m.Learner:
			voter = "never"
		default:
			voter = "not yet"
		}
		leader := ""
		if m.Leader {
			leader = "*"
		}
		t.add(m.ID, orDash(m.HTTPAddr), m.RaftAddr, voter, orDash(leader), orDash(m.Version))
	}
	return t
}

func (a *app) membersAdd() *cobra.Command {
	var in wire.MemberInput
	cmd := &cobra.Command{
		Use:   "add NODE-ID RAFT-ADDRESS",
		Short: "Add a node",
		Long: `Adds a node. Nodes started with --join add themselves, so this is rarely needed. The node
gets a vote once it has caught up.

  snipctl members add n4 10.0.0.4:7001 --http http://10.0.0.4:8001`,
	}
	cmd.Flags().StringVar(&in.HTTPAddr, "http", "", "base URL of the node's HTTP API")
	cmd.Flags().BoolVar(&in.Learner, "learner", false, "never give the node a vote")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		in.ID = args[0]
		in.RaftAddr = args[1]
		if _, err := cl.AddMember(ctx, in); err != nil {
			return err
		}
		return a.changed("added", in.ID)
	})
	return cmd
}

func (a *app) membersRemove() *cobra.Command {
	var force bool
	cmd := a.memberChange("remove", "Remove a node",
		func(cl *client.Client, ctx context.Context, id string, opts ...client.WriteOption) (client.Meta, error) {
			if force {
				opts = append(opts, client.Force())
			}
			return cl.RemoveMember(ctx, id, opts...)
		}, "removed")
	cmd.Long = `Removes a node from the cluster. Its data directory stays as it is.

If the remaining voters that are up would be no majority, this is refused. --force removes
the node anyway; nothing can be written then until more nodes are back.`
	cmd.Flags().BoolVar(&force, "force", false, "remove it even if no majority would remain")
	return cmd
}

type memberChange func(*client.Client, context.Context, string, ...client.WriteOption) (client.Meta, error)

func (a *app) memberChange(use, short string, change memberChange, done string) *cobra.Command {
	cmd := &cobra.Command{Use: use + " " + argNode, Short: short}
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		err := a.atShardOf(ctx, cl, args[0], func(cl *client.Client) error {
			_, err := change(cl, ctx, args[0])
			return err
		})
		if err != nil {
			return err
		}
		return a.changed(done, args[0])
	})
	return cmd
}

func (a *app) changed(what, id string) error {
	return a.print(map[string]string{what: id}, fields(what, whole(id)))
}

func (a *app) transferCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer-leader [NODE]",
		Short: "Transfer leadership to another node",
		Long: `Makes NODE the leader, or else the voter that is most up to date.
It waits until that node has caught up, and fails if the request's timeout comes first.
With several shards, name a node: it then leads its own shard.`,
	}
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		to := strings.Join(args, "")
		var result *wire.TransferResult
		err := a.atShardOf(ctx, cl, to, func(cl *client.Client) (err error) {
			result, _, err = cl.TransferLeader(ctx, to)
			return err
		})
		if err != nil {
			return err
		}
		return a.print(result, fields("leader", result.Leader))
	})
	return cmd
}

func (a *app) snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Take a snapshot on each of the --endpoints",
	}
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, _ []string) error {
		results := []wire.SnapshotResult{}
		for _, endpoint := range a.endpoints {
			result, _, err := cl.Snapshot(ctx, endpoint)
			if err != nil {
				return fmt.Errorf("%s: %w", endpoint, err)
			}
			results = append(results, *result)
		}
		t := newTable("NODE", ">INDEX")
		for _, r := range results {
			t.add(r.Node, r.Index)
		}
		return a.print(results, t)
	})
	return cmd
}

func (a *app) limitsCommand() *cobra.Command {
	get := &cobra.Command{Use: "get", Short: "Show the rate limits and the default quota"}
	get.RunE = a.run(func(ctx context.Context, cl *client.Client, _ []string) error {
		limits, _, err := cl.Limits(ctx, client.WithConsistency(client.Linearizable()))
		if err != nil {
			return err
		}
		return a.printLimits(limits)
	})
	var (
		collections, tokens []string
		file                string
		none                bool
		quota               quotaFlags
	)
	set := &cobra.Command{
		Use:   "set",
		Short: "Set rate limits, or the default quota",
		Long: `Sets limits in writes per second, for all nodes at once. Other limits stay as they are.

  snipctl limits set --collection notes=100        # 100 writes/s
  snipctl limits set --collection notes=100:200    # with bursts of 200
  snipctl limits set --collection '*=50'           # each collection without a limit of its own
  snipctl limits set --collection notes=none       # remove a limit

A batch counts as many writes as it has operations. An import leaves half of the burst to
other writes.

The default quota is the one that a collection gets if a token for one owner creates it.
Collections that exist keep theirs.

  snipctl limits set --default-quota-documents 10000 --default-quota-bytes 100MiB`,
	}
	set.Flags().StringArrayVar(&collections, "collection", nil, "limit for a collection; repeatable")
	set.Flags().StringArrayVar(&tokens, "for-token", nil, "limit for a token id; repeatable")
	set.Flags().StringVarP(&file, "file", "f", "",
		"replace all limits by those in this JSON file; - for standard input")
	set.Flags().BoolVar(&none, "none", false, "remove all rate limits")
	quota.add(set.Flags(), "default-")
	set.RunE = a.run(func(ctx context.Context, cl *client.Client, _ []string) error {
		if _, err := parseLimit("token", a.token); err == nil {
			return usagef("--token is the bearer token of this request; the limit of a token is set with --for-token")
		}
		changes, err := parseLimits(collections, tokens)
		if err != nil {
			return err
		}
		if hasRates := len(changes) > 0 || file != ""; hasRates && none || !hasRates && !none && !quota.given() {
			return usagef("give limits, or --none to remove all")
		}
		in := wire.Limits{RateLimits: []wire.RateLimit{}}
		switch {
		case file != "":
			text, err := a.input(file)
			if err != nil {
				return err
			}
			if err := remote.StrictJSON(text, &in); err != nil {
				return fmt.Errorf("%s is not a list of limits: %w", file, err)
			}
		case len(changes) > 0:
			now, _, err := cl.Limits(ctx, remote.Linearizable)
			if err != nil {
				return err
			}
			in.RateLimits = now.RateLimits
		case !none:
			in.RateLimits = nil // they stay
		}
		if quota.given() {
			current := func() (*wire.Quota, error) {
				now, _, err := cl.Limits(ctx, remote.Linearizable)
				if err != nil {
					return nil, err
				}
				return cmp.Or(in.DefaultQuota, now.DefaultQuota), nil
			}
			if in.DefaultQuota, err = quota.over(current); err != nil {
				return err
			}
		}
		for _, c := range changes {
			in.RateLimits = slices.DeleteFunc(in.RateLimits,
				func(l wire.RateLimit) bool { return l.Scope == c.Scope && l.Name == c.Name })
			if c.WritesPerSecond > 0 {
				in.RateLimits = append(in.RateLimits, c)
			}
		}
		limits, _, err := cl.SetLimits(ctx, in)
		if err != nil {
			return err
		}
		return a.printLimits(limits)
	})
	return group("limits", "Manage rate limits and the default quota", get, set)
}

// parseLimits parses the limits of collections and tokens.
func parseLimits(collections, tokens []string) ([]wire.RateLimit, error) {
	var limits []wire.RateLimit
	for i, text := range append(slices.Clone(collections), tokens...) {
		scope := "collection"
		if i >= len(collections) {
			scope = "token"
		}
		limit, err := parseLimit(scope, text)
		if err != nil {
			return nil, err
		}
		limits = append(limits, limit)
	}
	return limits, nil
}

// parseLimit parses NAME=WRITES_PER_SECOND[:BURST], or NAME=none, which gives a limit of 0.
func parseLimit(scope, text string) (wire.RateLimit, error) {
	limit := wire.RateLimit{Scope: scope}
	at := strings.LastIndexByte(text, '=')
	if at <= 0 {
		return limit, usagef("a limit is NAME=WRITES_PER_SECOND[:BURST] or NAME=none, not %q", text)
	}
	limit.Name = text[:at]
	if text[at+1:] == "none" {
		return limit, nil
	}
	rate, burst, hasBurst := strings.Cut(text[at+1:], ":")
	var err error
	if limit.WritesPerSecond, err = strconv.ParseFloat(rate, 64); err != nil || !(limit.WritesPerSecond > 0) {
		return limit, usagef("%q: the writes per second must be a number above 0", text)
	}
	limit.Burst = max(1, int(limit.WritesPerSecond))
	if hasBurst {
		if limit.Burst, err = strconv.Atoi(burst); err != nil || limit.Burst < 1 {
			return limit, usagef("%q: the burst must be at least 1", text)
		}
	}
	return limit, nil
}

func (a *app) printLimits(limits *wire.Limits) error {
	t := newTable("SCOPE", "NAME", ">WRITES/S", ">BURST")
	for _, l := range limits.RateLimits {
		t.add(l.Scope, l.Name, l.WritesPerSecond, l.Burst)
	}
	if err := a.print(limits, t); err != nil || a.output == "json" || limits.DefaultQuota == nil {
		return err
	}
	_, err := fmt.Fprintln(a.stdout, "\ndefault quota: "+display.Quota(limits.DefaultQuota))
	return err
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of snipctl",
		RunE: func(*cobra.Command, []string) error {
			return a.print(map[string]string{"version": version, "go": runtime.Version()},
				fields("snipctl", version, "go", runtime.Version()))
		},
	}
}
