// Package postgres is `make bench-postgres`. It measures the CPU time and the latencies of snipdb and of Postgres with
// pgvector, as servers, for the same durable writes and the same searches, and checks their answers.
//
// The loads are in loads_test.go, how they are measured in measure_test.go, and how Postgres is tuned in sql_test.go.
// `make bench-cozo` is in cozo_test.go. It uses the same servers and texts, and adds CozoDB.
package postgres

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// BenchmarkPostgres runs each load on new servers, and prints the results as Markdown.
func BenchmarkPostgres(b *testing.B) {
	if os.Getenv("SNIPDB_COMPARE_POSTGRES") == "" {
		b.Skip("make bench-postgres runs it")
	}
	o, err := readOptions()
	if err != nil {
		b.Fatal(err)
	}
	programs, err := findPostgres(o.programs)
	if err != nil {
		b.Fatal(err)
	}
	texts, err := readCorpus(o.texts)
	if err != nil {
		b.Fatal(err)
	}
	// A signal fails the load instead of ending the process, so that the servers' data is removed.
	ctx, stop := signal.NotifyContext(b.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()

	results := &report{options: o}
	for _, name := range o.loads {
		passed := b.Run(name, func(b *testing.B) {
			r := &run{tb: b, ctx: ctx, scale: o.scale, data: newGenerator(texts), report: results}
			r.postgres = startPostgres(ctx, b, programs, o.nodes)
			r.servers = [2]*server{{database: startSnipdb(ctx, b, o.nodes)}, {database: r.postgres}}
			r.measureIdle()
			loads[name](r)
		})
		if !passed {
			return
		}
	}
	fmt.Printf("\n%s\n", results.markdown())
}

// options are the variables of the make target.
type options struct {
	nodes    int      // of each database
	scale    float64  // multiplies the documents, the owners that are searched, and the operations
	loads    []string // their names
	texts    string   // a text file, or "" for the comments in Go's sources
	programs string   // the folder with Postgres's programs, or "" to look for it
}

func readOptions() (options, error) {
	variable := func(name string) string { return strings.TrimSpace(os.Getenv("SNIPDB_COMPARE_" + name)) }
	nodes, err := strconv.Atoi(cmp.Or(variable("NODES"), "1"))
	if err != nil || !slices.Contains([]int{1, 3}, nodes) {
		return options{}, fmt.Errorf("NODES is %q; it must be 1 or 3", variable("NODES"))
	}
	scale, err := strconv.ParseFloat(cmp.Or(variable("SCALE"), "1"), 64)
	inRange := scale >= 0.01 && scale <= 10
	if err != nil || !inRange {
		return options{}, fmt.Errorf("SCALE is %q; it must be a number from 0.01 to 10", variable("SCALE"))
	}
	names := strings.Fields(cmp.Or(variable("LOADS"), allLoads))
	for _, name := range names {
		if loads[name] == nil {
			return options{}, fmt.Errorf("LOADS has %q; it must be some of %q", name, allLoads)
		}
	}
	return options{
		nodes:    nodes,
		scale:    scale,
		loads:    names,
		texts:    variable("TEXTS"),
		programs: variable("PROGRAMS"),
	}, nil
}

// run is one load with its servers.
type run struct {
	tb       testing.TB
	ctx      context.Context
	scale    float64
	data     *generator
	servers  [2]*server // snipdb and Postgres
	postgres *postgres  // for what only Postgres needs
	report   *report
}

// scaled returns n times the scale, and at least 1.
func (r *run) scaled(n int) int { return max(1, int(math.Round(float64(n)*r.scale))) }

// must fails the benchmark on an error.
func must(tb testing.TB, what string, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatalf("%s: %v", what, err)
	}
}
