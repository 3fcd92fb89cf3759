package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func limitsCommand(s *cli.Session) *cobra.Command {
	get := &cobra.Command{Use: "get", Short: "Show the rate limits and the default quota"}
	get.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		limits, _, err := cl.Limits(ctx, remote.Linearizable)
		if err != nil {
			return err
		}
		return printLimits(s.Printer, limits)
	})
	var (
		collections, tokens []string
		file                string
		none                bool
		quota               cli.QuotaFlags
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
	quota.Add(set.Flags(), "default-")
	set.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		if _, err := parseLimit("token", s.Token); err == nil {
			return cli.Usagef(
				"--token is the bearer token of this request; the limit of a token is set with --for-token")
		}
		changes, err := parseLimits(collections, tokens)
		if err != nil {
			return err
		}
		if hasRates := len(changes) > 0 || file != ""; hasRates && none || !hasRates && !none && !quota.Given() {
			return cli.Usagef("give limits, or --none to remove all")
		}
		in := wire.Limits{RateLimits: []wire.RateLimit{}}
		switch {
		case file != "":
			text, err := s.Input(file)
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
		if quota.Given() {
			current := func() (*wire.Quota, error) {
				now, _, err := cl.Limits(ctx, remote.Linearizable)
				if err != nil {
					return nil, err
				}
				return cmp.Or(in.DefaultQuota, now.DefaultQuota), nil
			}
			if in.DefaultQuota, err = quota.Over(current); err != nil {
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
		return printLimits(s.Printer, limits)
	})
	return cli.Group("limits", "Manage rate limits and the default quota", get, set)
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
		return limit, cli.Usagef("a limit is NAME=WRITES_PER_SECOND[:BURST] or NAME=none, not %q", text)
	}
	limit.Name = text[:at]
	if text[at+1:] == "none" {
		return limit, nil
	}
	rate, burst, hasBurst := strings.Cut(text[at+1:], ":")
	var err error
	if limit.WritesPerSecond, err = strconv.ParseFloat(rate, 64); err != nil || !(limit.WritesPerSecond > 0) {
		return limit, cli.Usagef("%q: the writes per second must be a number above 0", text)
	}
	limit.Burst = max(1, int(limit.WritesPerSecond))
	if hasBurst {
		if limit.Burst, err = strconv.Atoi(burst); err != nil || limit.Burst < 1 {
			return limit, cli.Usagef("%q: the burst must be at least 1", text)
		}
	}
	return limit, nil
}

func printLimits(p *display.Printer, limits *wire.Limits) error {
	t := display.NewTable("SCOPE", "NAME", ">WRITES/S", ">BURST")
	for _, l := range limits.RateLimits {
		t.Add(l.Scope, l.Name, l.WritesPerSecond, l.Burst)
	}
	if err := p.Print(limits, t); err != nil || p.Output == "json" || limits.DefaultQuota == nil {
		return err
	}
	_, err := fmt.Fprintln(p.Stdout, "\ndefault quota: "+display.Quota(limits.DefaultQuota))
	return err
}
