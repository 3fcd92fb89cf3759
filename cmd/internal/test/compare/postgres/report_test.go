package postgres

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
)

// report collects the results of all loads. Its pairs are for snipdb and for Postgres.
type report struct {
	options   options
	versions  [2]string
	idleCores [2][]float64 // one for each load
	rows      []row
	notes     []string
}

type row struct {
	name    string
	clients int
	writes  bool // all rounds count, and so does the work that the server has put off
	bulk    bool // the mean leaves it out, because agents don't send such requests
	variant bool // it repeats the row before it with one side changed, and the mean leaves it out
	figures [2]figures
}

// figures are for one operation.
type figures struct {
	cpu       time.Duration
	perSecond float64
	latency   *bench.Latency // nil for a bulk load
}

func (r row) ratio() float64 { return r.figures[0].cpu.Seconds() / r.figures[1].cpu.Seconds() }

func (r *report) note(sentence string) { r.notes = append(r.notes, sentence) }

// markdown returns the table of BENCHMARKS.md, between its setup and its summary.
func (r *report) markdown() string {
	texts := "the comments in the sources of " + runtime.Version()
	if r.options.texts != "" {
		texts = filepath.Base(r.options.texts)
	}
	lines := []string{
		fmt.Sprintf("%s and %s. Nodes: %d each. Cores: %d. Scale: %g. Texts: %s.",
			r.versions[0], r.versions[1], r.options.nodes, runtime.NumCPU(), r.options.scale, texts),
		"",
		"| snipdb / Postgres | clients | µs of CPU time | ratio | per second | p50, ms | p99, ms |",
		"| --- | --- | --- | --- | --- | --- | --- |",
	}
	for _, row := range r.rows {
		lines = append(lines, row.markdown())
	}
	// Whatever disturbs an idle server adds to its time, so the lowest counts.
	idle := fmt.Sprintf("Idle, snipdb takes %.1f ms of CPU time a second, and Postgres %.1f.",
		1000*slices.Min(r.idleCores[0]), 1000*slices.Min(r.idleCores[1]))
	lines = append(lines, "", r.summary(), idle)
	return strings.Join(append(lines, r.notes...), "\n") + "\n"
}

func (r row) markdown() string {
	ours, theirs := r.figures[0], r.figures[1]
	cpu := thousands(1e6*ours.cpu.Seconds()) + " / " + thousands(1e6*theirs.cpu.Seconds())
	rate := thousands(ours.perSecond) + " / " + thousands(theirs.perSecond)
	ratio := fmt.Sprintf("%.2f", r.ratio())
	if !r.inMean() {
		ratio = "(" + ratio + ")"
	}
	latencies := "| |"
	if ours.latency != nil {
		latencies = fmt.Sprintf("%.1f / %.1f | %.1f / %.1f |",
			ours.latency.P50, theirs.latency.P50, ours.latency.P99, theirs.latency.P99)
	}
	return fmt.Sprintf("| %s | %d | %s | %s | %s | %s", r.name, r.clients, cpu, ratio, rate, latencies)
}

func (r row) inMean() bool { return !r.bulk && !r.variant }

func (r *report) summary() string {
	var counted []row
	var logs float64
	for _, row := range r.rows {
		if row.inMean() {
			counted = append(counted, row)
			logs += math.Log(row.ratio())
		}
	}
	worst := slices.MaxFunc(counted, func(a, b row) int { return cmp.Compare(a.ratio(), b.ratio()) })
	return fmt.Sprintf("Without the ratios in brackets, the geometric mean is %.2f, and the highest %.2f.",
		math.Exp(logs/float64(len(counted))), worst.ratio())
}

// thousands rounds a positive number, and puts commas between its thousands.
func thousands(x float64) string {
	n := int(math.Round(x))
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", thousands(float64(n/1000)), n%1000)
}
