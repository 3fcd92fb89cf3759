package chaos

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

// Figures are what happened in a run.
type Figures struct {
	Restarts, FailStops, Elections, Terms, Snapshots, Installs, StartupRestores int

	faults  map[string]int  // by kind
	windows []workload.Span // in which a fault held
	calms   []workload.Span // between two faults, when all nodes are back
	calm    []Calm

	calls     map[string]map[workload.Outcome]int // by kind
	levels    map[string]int                      // reads by consistency level
	latencies map[string][]time.Duration          // of "reads in calm", "writes in faults" and so on
	total     int
	retried   int
	forwarded int
	replayed  int
	gap       workload.Span // the longest without an acknowledged write

	Scanned int64    // rows whose hash was computed anew
	Errors  []string // lines of level error in the nodes' logs
	rest    []string // what each process held at the end
}

// quantile returns a quantile of latencies.
func quantile(l []time.Duration, q float64) time.Duration {
	slices.Sort(l)
	return l[min(len(l)-1, int(q*float64(len(l))))].Round(100 * time.Microsecond)
}

func (f *Figures) fault(name string, window workload.Span) {
	if f.faults == nil {
		f.faults = map[string]int{}
	}
	f.faults[name]++
	f.windows = append(f.windows, window)
}

// inFault reports whether a fault held at any time during a call.
func (f *Figures) inFault(o *workload.Op) bool {
	for _, w := range f.windows {
		if o.Call < w.To && o.Return > w.From {
			return true
		}
	}
	return false
}

// history counts the calls and their latencies.
func (f *Figures) history(ops []*workload.Op, gap workload.Span) {
	f.calls = map[string]map[workload.Outcome]int{}
	f.levels = map[string]int{}
	f.latencies = map[string][]time.Duration{}
	f.gap = gap
	f.total = len(ops)
	for _, o := range ops {
		if f.calls[o.Kind] == nil {
			f.calls[o.Kind] = map[workload.Outcome]int{}
		}
		f.calls[o.Kind][o.Outcome]++
		if o.Replayed {
			f.replayed++
		}
		if o.Attempts > 1 {
			f.retried++
		}
		if o.Via != "" {
			f.forwarded++
		}
		if o.Outcome != workload.OK {
			continue
		}
		what, when := "writes", "in calm"
		if o.IsRead() {
			what = "reads"
			f.levels[o.Level]++
		}
		if f.inFault(o) {
			when = "in faults"
		}
		f.latencies[what+" "+when] = append(f.latencies[what+" "+when], time.Duration(o.Return-o.Call))
	}
}

// Report writes the table.
func (r *Run) Report(w io.Writer, took time.Duration) {
	f := &r.figures
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(name, format string, args ...any) {
		fmt.Fprintf(t, "%s\t%s\n", name, fmt.Sprintf(format, args...))
	}
	line("seed", "%d, TLS and tokens: %v", r.o.Seed, r.o.secure())
	line("time", "%v under faults, %v in all; disks of their own: %v, soak: %v",
		r.o.Duration, took.Round(time.Second), r.o.Disks, r.o.Soak)
	line("calls", "%d (%.0f/s), of which %d were sent more than once, %d forwarded by a follower, %d answers replayed",
		f.total, float64(f.total)/r.o.Duration.Seconds(), f.retried, f.forwarded, f.replayed)
	line("outcomes", "%s", f.outcomes())
	for _, kind := range slices.Sorted(maps.Keys(f.calls)) {
		c := f.calls[kind]
		line("  "+kind, "ok %d, refused %d, failed %d, unknown %d",
			c[workload.OK], c[workload.Refused], c[workload.Failed], c[workload.Unknown])
	}
	line("reads by level", "%s", counts(f.levels))
	line("faults", "%d: %s", len(f.windows), counts(f.faults))
	line("restarts of processes, ended by themselves as they should", "%d, %d", f.Restarts, f.FailStops)
	line("elections won, terms with a leader", "%d, %d", f.Elections, f.Terms)
	line("snapshots taken, installed, restored at a start", "%d, %d, %d", f.Snapshots, f.Installs, f.StartupRestores)
	stats := r.network.Stats()
	line("connections through the proxies", "%d, %d reset, %.1f MB",
		stats.Connections, stats.Resets, float64(stats.Bytes)/1e6)
	line("the balancer", "%v", r.escapes)
	line("longest time without a writer", "%v, from %.1fs",
		f.gap.Length().Round(time.Millisecond), time.Duration(f.gap.From).Seconds())
	for _, name := range slices.Sorted(maps.Keys(f.latencies)) {
		l := f.latencies[name]
		line("latency of "+name, "p50 %v, p99 %v", quantile(l, 0.5), quantile(l, 0.99))
	}
	for _, c := range f.calm {
		line("in "+c.Length.Round(time.Millisecond).String()+" of calm", "%v", c)
	}
	for _, c := range r.verdict.Checks {
		line("checked: "+c.What, "%d, violations %d", c.Looked, c.Wrong)
	}
	line("resets of feeds", "%d", r.verdict.Resets)
	linear := r.verdict.Linearized
	line("porcupine", "%d calls of %d documents, at most %d calls and %d of unknown outcome in one, %v",
		linear.Ops, linear.Keys, linear.MostOps, linear.MostUnknowns, linear.Took.Round(time.Millisecond))
	line("rows hashed anew", "%d", f.Scanned)
	line("state hashes seen, compared with another node's", "%d, %d", r.hashes.Seen, r.hashes.Compared)
	line("committed entries of logs seen, compared with another node's", "%d, %d", r.log.Seen, r.log.Compared)
	line("a fresh process", "%v", r.fresh)
	for _, text := range f.rest {
		line("at rest", "%s", text)
	}
	line("lines of level error in the logs, without Raft's own", "%d", len(f.Errors))
	line("violations", "%d", len(r.violations))
	_ = t.Flush()
	for i, text := range f.Errors {
		if i == 10 {
			break
		}
		fmt.Fprintf(w, "log: %.400s\n", text)
	}
}

// soakReport returns the results of a soak as Markdown.
func (r *Run) soakReport() string {
	table := soakTable(r.samples[r.spared[0].ID], r.samples[r.spared[1].ID])
	return fmt.Sprintf("%s\nSeed %d, for %v: %d voters, %d calls, %d faults, %d violations.\n",
		table, r.o.Seed, r.o.Duration, len(r.voters), r.figures.total, len(r.figures.windows), len(r.violations))
}

// soakTable returns a table of the median resource usage in each third of a soak. It covers the voter and the learner
// that the soak's faults never kill.
func soakTable(voter, learner []Held) string {
	if min(len(voter), len(learner)) < 3 {
		return "The table of resources needs three quiet phases. Give the soak a longer DURATION.\n"
	}
	var table strings.Builder
	table.WriteString("| voter / learner | first third | second third | last third |\n| --- | --- | --- | --- |\n")
	row := func(name, what string, unit int64) {
		v1, v2, v3 := mediansOfThirds(voter, what)
		l1, l2, l3 := mediansOfThirds(learner, what)
		fmt.Fprintf(&table, "| %s | %d / %d | %d / %d | %d / %d |\n",
			name, v1/unit, l1/unit, v2/unit, l2/unit, v3/unit, l3/unit)
	}
	row("anonymous memory, MiB", memory, 1<<20)
	row("disk, MiB", disk, 1<<20)
	for _, what := range []string{goroutines, sockets, files} {
		row(what, what, 1)
	}
	return table.String()
}

// outcomes counts the calls of all kinds by outcome.
func (f *Figures) outcomes() string {
	sum := map[string]int{}
	for _, c := range f.calls {
		for outcome, n := range c {
			sum[string(outcome)] += n
		}
	}
	return counts(sum)
}

func counts(m map[string]int) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%s %d", name, m[name]))
	}
	return strings.Join(parts, ", ")
}

// keep copies what a failed run has left to its folder, before the harness
// removes it. If proctest.Keep is set, it does so after a success too.
func (r *Run) keep() {
	if !r.tb.Failed() && proctest.Keep() == "" || r.o.Keep == "" {
		return
	}
	for _, disk := range r.disks {
		disk.Thaw()
	}
	r.cluster.Keep(r.o.Keep)
	if err := r.load.History.Save(filepath.Join(r.o.Keep, "history.jsonl")); err != nil {
		r.tb.Log(err)
	}
	r.mu.Lock()
	events := strings.Join(r.events, "\n") + "\n"
	r.mu.Unlock()
	if err := os.WriteFile(filepath.Join(r.o.Keep, "events.txt"), []byte(events), 0o600); err != nil {
		r.tb.Log(err)
	}
	r.tb.Logf("history, events, logs and data are in %s", r.o.Keep)
	target := "chaos"
	only := ""
	if r.o.Soak {
		target = "soak"
	}
	if len(r.o.Faults) > 0 {
		only = " FAULTS=" + strings.Join(r.o.Faults, ",")
	}
	r.tb.Logf("to repeat: make %s SEED=%d DURATION=%v%s", target, r.o.Seed, r.o.Duration, only)
}
