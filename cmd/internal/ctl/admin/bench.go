package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
)

func benchCommand(s *cli.Session) *cobra.Command {
	return cli.Group("bench", "Generate load and measure", benchWorkflows(s), benchKV(s), benchSearch(s),
		benchGrowth(s), benchOverload(s))
}

// benchFlags declares the flags that all benchmarks share, and returns their environment.
func benchFlags(s *cli.Session, cmd *cobra.Command, t *bench.Target) *bench.Env {
	env := &bench.Env{
		NewClient: func(conns int, single bool, onRetry func(client.RetryEvent)) (*client.Client, error) {
			o := s.ClientOptions()
			o.MaxIdleConns = conns + 64
			o.OnRetry = onRetry
			// Each worker simulates a program, which would have its own retry budget.
			o.Budget = client.RetryBudget{Burst: 100 * float64(conns), PerSecond: 5 * float64(conns)}
			if single {
				o.MaxAttempts, o.AttemptTimeout = 1, o.Timeout
			}
			return client.New(s.Endpoints, o)
		},
		Say:  func(line string) { fmt.Fprintln(s.Stderr, line) },
		Live: s.Live,
	}
	f := cmd.Flags()
	f.StringVar(&t.Collection, "collection", "", "collection to use (default: a new one, deleted afterwards)")
	f.BoolVar(&t.Keep, "keep", false, "keep the new collection")
	f.Uint64Var(&t.Seed, "seed", 1, "random seed for texts and vectors")
	f.BoolFuncP("quiet", "q", "don't show progress", func(text string) error {
		quiet, err := strconv.ParseBool(text)
		if quiet {
			env.Say = func(string) {}
			env.Live = func(func(time.Duration) string) func() { return func() {} }
		}
		return err
	})
	return env
}

// loadFlags declares the flags of a load. A flag for the number of jobs comes from the caller.
func loadFlags(cmd *cobra.Command, l *bench.Load, workers *[]int, flag, what string) {
	f := cmd.Flags()
	f.IntSliceVar(workers, flag, []int{64}, "concurrent "+flag+"; one run per number")
	f.DurationVar(&l.Duration, "duration", l.Duration, "stop after this time; 0: no limit")
	f.Float64Var(&l.Rate, "open-rate", 0, "start this many "+what+" per second, however long they take; "+
		"0: each of the "+flag+" starts the next when one is done")
}

// checkLoad validates the flags of a load.
func checkLoad(l *bench.Load, workers []int) error {
	const maxRate = 1e6 // timers aren't precise enough for more
	switch {
	case !(l.Rate >= 0 && l.Rate <= maxRate):
		return cli.Usagef("--open-rate must be from 0 to %.0f", maxRate)
	case l.Jobs <= 0 && l.Duration <= 0:
		return cli.Usagef("set a number of operations or --duration")
	}
	return checkWorkers(workers...)
}

// checkWorkers validates numbers of workers. With more of them, the load generator would be the bottleneck.
func checkWorkers(list ...int) error {
	const most = 10_000
	if len(list) == 0 || slices.Min(list) < 1 || slices.Max(list) > most {
		return cli.Usagef("numbers of concurrent clients and workers must be from 1 to %d", most)
	}
	return nil
}

// above0 returns an error if one of these flags isn't above 0.
func above0(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if v := cmd.Flags().Lookup(name).Value.String(); v == "0" || v == "0s" || strings.HasPrefix(v, "-") {
			return cli.Usagef("--%s must be above 0, not %s", name, v)
		}
	}
	return nil
}

// sweep runs a benchmark once for each number of workers. After an error it returns the results so far.
func sweep[Result any](
	ctx context.Context, workers []int, run func(workers int) (*Result, error),
) (results []*Result, err error) {
	for _, n := range workers {
		result, err := run(n)
		if err != nil {
			return results, err
		}
		results = append(results, result)
		if ctx.Err() != nil {
			return results, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
	}
	return results, nil
}

// openLoopHelp is the help text about --open-rate.
const openLoopHelp = `With --open-rate, latencies count from the moment an operation was due, so waiting for a
free worker is included. Operations that never started count with the time they waited; the
latencies are then lower bounds, marked with "≥".`

func benchWorkflows(s *cli.Session) *cobra.Command {
	var (
		w       bench.Workflows
		workers []int
	)
	cmd := &cobra.Command{
		Use:   "embed-workflows",
		Short: "Store documents and embed them, from many workers at once",
		Long: `Each worker stores a document, calls an imaginary embedding model, and writes all
embeddings in one call. Afterwards every document is read from every node and compared.
Fails if anything is lost, wrong or duplicated.

  snipctl bench embed-workflows --workers 16,64,256 --docs 1000

With --embedder, the database calls the model. The command serves it at --model-addr, and
every node must be configured with it, with the --dim of the run:

  embedders:
    bench: {url: http://127.0.0.1:8099/v1/embeddings, model: bench, dimensions: 1024}

"make embed-workflows" does both with three local nodes, and kills the leader.

` + openLoopHelp,
	}
	env := benchFlags(s, cmd, &w.Target)
	loadFlags(cmd, &w.Load, &workers, "workers", "workflows")
	f := cmd.Flags()
	f.Int64Var(&w.Jobs, "docs", 1000, "documents to write; 0: as many as fit into --duration")
	f.IntVar(&w.Snippets, "snippets", 10, "snippets per document")
	f.IntVar(&w.SnippetBytes, "snippet-bytes", 1024, "bytes of text per snippet")
	f.IntVar(&w.Dimension, "dim", 1024, "dimensions of an embedding")
	f.DurationVar(&w.Model.Think, "think", 200*time.Millisecond, "time the model takes per call")
	f.IntVar(&w.Model.FailEvery, "model-fail-every", 0, "let every n-th call of the model fail; 0: none")
	f.DurationVar(&w.Model.Away, "model-away", 0, "let the model be down for this long, soon after the start")
	f.StringVar(&w.Embedder, "embedder", "",
		"let the database embed, with this embedder from the nodes' configuration")
	f.StringVar(&w.ModelAddr, "model-addr", "127.0.0.1:8099", "with --embedder: address to serve the model at")
	f.IntVar(&w.MayRepeat, "may-repeat", 0,
		"fail if more texts than this are embedded twice; after a leader is killed, allow the embedder's batch "+
			"times its concurrency")
	f.BoolVar(&w.Verify, "verify", true, "read all documents from all nodes afterwards")
	f.DurationVar(&w.VerifyWait, "verify-wait", 30*time.Second, "how long to wait until a node has the last write")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		err := errors.Join(checkLoad(&w.Load, workers), above0(cmd, "snippets", "snippet-bytes", "dim"))
		if err != nil {
			return err
		}
		if w.Model.FailEvery < 0 || w.Model.FailEvery == 1 {
			return cli.Usagef(
				"--model-fail-every must be 0 or above 1: a model that always fails never embeds anything")
		}
		results, err := sweep(cmd.Context(), workers, func(n int) (*bench.WorkflowResult, error) {
			w.Workers = n
			return w.Run(cmd.Context(), env)
		})
		return errors.Join(printWorkflows(s.Printer, results), err)
	}
	return cmd
}

func printWorkflows(p *display.Printer, results []*bench.WorkflowResult) error {
	t := summaryTable()
	var notes []string
	var failed error
	for _, r := range results {
		addSummary(t, r.Workers, "create", r.Create)
		addSummary(t, r.Workers, "embed", r.Embed)
		addSummary(t, r.Workers, "workflow", r.Workflow)
		notes = append(notes, fmt.Sprintf("\n%d workers: all vectors were there after %.1f s; the model got %d calls, "+
			"failed %d, and embedded %d texts, %d of them again; replayed writes: %d",
			r.Workers, r.EmbeddedSeconds, r.Calls.Calls, r.Calls.Failed, r.Calls.Texts, r.Calls.Repeated, r.Replayed))
		notes = append(notes, failureNotes(r.Failures)...)
		for _, n := range r.Nodes {
			notes = append(notes, fmt.Sprintf("%s: %d documents right, %d lost, %d wrong, %d duplicated",
				n.ID, n.Documents, n.Lost, n.Wrong, n.Duplicated))
			notes = append(notes, examples(n.Examples)...)
		}
		if !r.OK() {
			failed = fmt.Errorf("the run with %d workers had errors, wrong documents or repeated texts", r.Workers)
		}
	}
	return errors.Join(printResult(p, map[string]any{"runs": results}, t, notes), failed)
}

func benchKV(s *cli.Session) *cobra.Command {
	var (
		k       bench.KV
		clients []int
		read    cli.ReadFlags
	)
	k.Duration = 10 * time.Second
	cmd := &cobra.Command{
		Use:   "kv",
		Short: "Put and get single documents",
		Long: `Puts and gets documents of one snippet. Reads go to all nodes in turn.

  snipctl bench kv --write-share 0.1 --clients 1,16,64

` + openLoopHelp,
	}
	env := benchFlags(s, cmd, &k.Target)
	loadFlags(cmd, &k.Load, &clients, "clients", "operations")
	f := cmd.Flags()
	f.Float64Var(&k.WriteShare, "write-share", 1, "share of puts: 1 for puts only, 0 for gets only")
	f.Int64Var(&k.Jobs, "ops", 0, "operations to run; 0: as many as fit into --duration")
	f.Int64Var(&k.Keys, "keys", 10_000, "number of different documents")
	f.IntVar(&k.ValueBytes, "value-bytes", 1024, "bytes of text per document")
	read.Add(cmd, client.LevelSession)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		k.Consistency = read.Level()
		if !(k.WriteShare >= 0 && k.WriteShare <= 1) {
			return cli.Usagef("--write-share must be from 0 to 1")
		}
		if err := errors.Join(checkLoad(&k.Load, clients), above0(cmd, "keys", "value-bytes")); err != nil {
			return err
		}
		results, err := sweep(cmd.Context(), clients, func(n int) (*bench.KVResult, error) {
			k.Workers = n
			return k.Run(cmd.Context(), env)
		})
		return errors.Join(printKV(s.Printer, results), err)
	}
	return cmd
}

func printKV(p *display.Printer, results []*bench.KVResult) error {
	t := summaryTable()
	var notes []string
	var failed error
	for _, r := range results {
		if r.WriteShare > 0 {
			addSummary(t, r.Workers, "put", r.Put)
		}
		if r.WriteShare < 1 {
			addSummary(t, r.Workers, "get, "+r.Level, r.Get)
			for _, id := range slices.Sorted(maps.Keys(r.Nodes)) {
				addSummary(t, r.Workers, "get from "+id, r.Nodes[id])
			}
		}
		notes = append(notes, failureNotes(r.Failures)...)
		if r.Put.Failed+r.Get.Failed > 0 {
			failed = fmt.Errorf("with %d clients %d operations failed", r.Workers, r.Put.Failed+r.Get.Failed)
		}
	}
	return errors.Join(printResult(p, map[string]any{"runs": results}, t, notes), failed)
}

func benchOverload(s *cli.Session) *cobra.Command {
	var (
		o        bench.Overload
		share    float64
		recovery time.Duration
	)
	cmd := &cobra.Command{
		Use:   "overload",
		Short: "Send more writes than the cluster can handle and see how it copes",
		Long: `Measures the peak throughput, then sends a multiple of it, then checks how soon a light load is
served normally again. Fails if throughput drops below --min-goodput, if recovery takes
longer than --max-recovery, or if there are errors other than 429 and 503 with Retry-After.`,
	}
	env := benchFlags(s, cmd, &o.Target)
	f := cmd.Flags()
	f.IntSliceVar(&o.PeakClients, "peak-clients", []int{64, 256, 1024}, "numbers of clients to find the peak with")
	f.DurationVar(&o.PeakTime, "peak-duration", 5*time.Second, "length of each run that looks for the peak")
	f.Float64Var(&o.Factor, "factor", 3, "rate of the overload, as a multiple of the peak")
	f.DurationVar(&o.Time, "duration", 20*time.Second, "length of the overload")
	f.IntVar(&o.Clients, "clients", 3000, "maximum of concurrent requests")
	f.DurationVar(&o.Settle, "settle", 15*time.Second, "how long to wait for latencies to return to normal")
	f.IntVar(&o.ValueBytes, "value-bytes", 1024, "bytes of text per snippet")
	f.IntVar(&o.Snippets, "snippets", 0,
		"write documents of this many snippets, then their embeddings; 0: one snippet, no embedding")
	f.IntVar(&o.Dimension, "dim", 1024, "dimensions of an embedding, with --snippets")
	f.Int64Var(&o.Keys, "keys", 10_000, "number of different documents")
	f.Float64Var(&share, "min-goodput", 0.7, "fail if throughput drops below this share of the peak")
	f.DurationVar(&recovery, "max-recovery", 5*time.Second,
		"fail if latencies take longer than this to return to normal")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if s.CertsDir != "" {
			return cli.Usagef("bench overload can't use TLS: give it a cluster without certificates")
		}
		err := above0(cmd, "factor", "duration", "peak-duration", "keys", "value-bytes", "dim")
		if err := errors.Join(err, checkWorkers(append(o.PeakClients, o.Clients)...)); err != nil {
			return err
		}
		// A write that is acknowledged later doesn't count.
		o.Timeout = min(s.Timeout, 10*time.Second)
		results, err := sweep(cmd.Context(), []int{o.Clients}, func(int) (*bench.OverloadResult, error) {
			return o.Run(cmd.Context(), env)
		})
		if len(results) == 0 {
			return err
		}
		return errors.Join(printOverload(s.Printer, results[0]), cmp.Or(err, results[0].Misses(share, recovery)))
	}
	return cmd
}

func printOverload(p *display.Printer, r *bench.OverloadResult) error {
	t := summaryTable()
	addSummary(t, "", "light load", r.Light)
	addSummary(t, r.PeakClients, "peak", r.Peak)
	addSummary(t, r.Clients, "accepted under overload", r.Accepted)
	addSummary(t, "", "/readyz under overload", r.Health)
	for _, reads := range r.Reads {
		addSummary(t, "", "local reads, "+reads.While, reads.Local)
		addSummary(t, "", "linearizable reads, "+reads.While, reads.Linearizable)
	}
	notes := []string{
		fmt.Sprintf("\n%.0f %% of the peak; %d writes were acknowledged too late, %d not sent, %d refused without Retry-After",
			100*r.GoodputShare, r.Late, r.NotSent, r.WithoutRetryAfter),
		fmt.Sprintf("back to normal: %v, after %.1f s", r.Recovered, r.RecoverySeconds),
	}
	for _, m := range r.Memory {
		notes = append(notes, fmt.Sprintf("memory of %s: %s before, %s after the peak, then %s at most, %s after",
			m.ID, display.Size(m.Before), display.Size(m.Peak), display.Size(m.Largest), display.Size(m.After)))
	}
	return printResult(p, r, t, append(notes, failureNotes(r.Failures)...))
}

// summaryTable has a row for each kind of operation.
func summaryTable() *display.Table {
	return display.NewTable(">CLIENTS", "OPERATION", ">COUNT", ">FAILED", ">NOT STARTED", ">PER SECOND",
		">MEAN", ">P50", ">P90", ">P99", ">P99.9", ">MAX")
}

// addSummary adds a row. Its latencies are lower bounds if operations weren't started.
func addSummary(t *display.Table, clients any, operation string, s bench.Summary) {
	row := []any{clients, operation, s.Count, s.Failed, s.NotStarted, display.Rate(s.PerSecond)}
	for _, latency := range []float64{s.Mean, s.P50, s.P90, s.P99, s.P999, s.Max} {
		text := ms(latency)
		if s.NotStarted > 0 {
			text = "≥" + text
		}
		row = append(row, text)
	}
	t.Add(row...)
}

// printResult prints a result, if there is one: as JSON, or as a table with notes.
func printResult(p *display.Printer, result any, t *display.Table, notes []string) error {
	if len(t.Rows) == 0 {
		return nil
	}
	if err := p.Print(result, t); err != nil || p.Output == "json" {
		return err
	}
	_, err := fmt.Fprintln(p.Stdout, strings.Join(notes, "\n"))
	return err
}

func failureNotes(f bench.Failures) []string {
	return append([]string{fmt.Sprintf("retries: %v; errors: %v", f.Retries, f.Errors)}, examples(f.Examples)...)
}

// examples returns the first failures. JSON output has more.
func examples(list []string) (lines []string) {
	for _, e := range list[:min(len(list), 3)] {
		lines = append(lines, "  - "+display.Clean(e))
	}
	return lines
}

// ms formats a latency with the significant digits.
func ms(f float64) string {
	switch {
	case f >= 100:
		return fmt.Sprintf("%.0fms", f)
	case f >= 10:
		return fmt.Sprintf("%.1fms", f)
	default:
		return fmt.Sprintf("%.2fms", f)
	}
}
