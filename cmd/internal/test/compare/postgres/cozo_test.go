package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// The workers stop when they have stored storeDocuments documents or when storeTime has passed, whichever comes first.
// Both limits are multiplied by the run's scale. Without the time limit, the slowest system would need many minutes for
// what the fastest stores in seconds.
const (
	storeDocuments = 4800
	storeTime      = 10 * time.Second
	storeSnippets  = 8 // snippets per document
)

// BenchmarkCozo is `make bench-cozo`. Many workers store new documents at once, in snipdb, Postgres and CozoDB, each of
// which starts empty and runs alone. It prints the results as Markdown.
func BenchmarkCozo(b *testing.B) {
	python := os.Getenv("SNIPDB_COMPARE_COZO")
	if python == "" {
		b.Skip("make bench-cozo runs it")
	}
	o, err := readOptions()
	must(b, "read the options", err)
	programs, err := findPostgres(o.programs)
	must(b, "look for Postgres", err)
	texts, err := readCorpus(o.texts)
	must(b, "read the texts", err)
	// A signal fails the load instead of ending the process, so that the data is removed.
	ctx, stop := signal.NotifyContext(b.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()

	l := &storeLoad{python: python, programs: programs, duration: time.Duration(o.scale * float64(storeTime))}
	data := newGenerator(texts)
	size := shape{snippets: storeSnippets, characters: 500}
	for i := range int(o.scale * storeDocuments) {
		l.docs = append(l.docs, data.document(i%allOwners, fmt.Sprint("doc-", i), size))
	}
	var versions, rows []string
	for _, system := range []struct {
		name  string
		store func(*run) storeResult
	}{
		{"snipdb", l.snipdb(1)},
		{"snipdb, three nodes", l.snipdb(3)},
		{"Postgres", l.postgres(1)},
		{"Postgres, three nodes", l.postgres(3)},
		{"Postgres with HNSW", l.postgres(1, createHNSW)},
		{"CozoDB with HNSW", l.cozo("--hnsw")},
		{"CozoDB with HNSW, retries", l.cozo("--hnsw", "--retry")},
		{"CozoDB with HNSW, single writer", l.cozo("--hnsw", "--single-writer")},
		{"CozoDB without HNSW", l.cozo()},
	} {
		passed := b.Run(system.name, func(b *testing.B) {
			result := system.store(&run{tb: b, ctx: ctx})
			versions = append(versions, result.Version)
			rows = append(rows, result.markdown(system.name))
		})
		if !passed {
			return
		}
	}
	fmt.Printf("\n%s. Workers: %d. Cores: %d. Scale: %g.\n\n",
		strings.Join(slices.Compact(versions), ", "), manyClients, runtime.NumCPU(), o.scale)
	fmt.Println("| system | writes refused | documents stored | documents a second | p99, ms |")
	fmt.Println("| --- | --- | --- | --- | --- |")
	fmt.Printf("%s\n\n", strings.Join(rows, "\n"))
}

// storeLoad is the workload of BenchmarkCozo. It has one method per database system, which returns a function that
// measures that system.
type storeLoad struct {
	python   string // a Python interpreter that has CozoDB installed
	programs string // the folder with Postgres's programs
	docs     []document
	duration time.Duration
}

func (l *storeLoad) snipdb(nodes int) func(*run) storeResult {
	return func(r *run) storeResult { return l.send(r, startSnipdb(r.ctx, r.tb, nodes)) }
}

func (l *storeLoad) postgres(nodes int, moreIndexes ...string) func(*run) storeResult {
	return func(r *run) storeResult {
		p := startPostgres(r.ctx, r.tb, l.programs, nodes)
		p.bulkLoad(nil)() // creates the primary key and the text index
		for _, sql := range moreIndexes {
			p.exec(p.primary(), sql)
		}
		p.checkPlans("delete")
		return l.send(r, p)
	}
}

// send sends each document to db once, until l.duration has passed. It then checks that every node has as many
// documents as were acknowledged.
func (l *storeLoad) send(r *run, db database) storeResult {
	result := storeResult{Version: db.name() + " " + db.version()}
	var mu sync.Mutex // guards result
	var began time.Time
	counted := func(write request) request {
		return func(ctx context.Context, client int) (response, error) {
			sent := time.Now()
			if sent.Sub(began) >= l.duration {
				return nil, nil
			}
			_, err := write(ctx, client)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				result.Latencies = append(result.Latencies, time.Since(sent))
				return nil, nil
			}
			if result.Refused == 0 {
				r.tb.Logf("the first refusal: %v", err)
			}
			result.Refused++
			result.NotStored++
			return nil, nil
		}
	}
	ops := each(l.docs, func(db database, d document) operation { return operation{counted(db.replace(d))} })(db)
	db.connect(manyClients)
	began = time.Now()
	r.send(db, manyClients, ops)
	result.Elapsed = time.Since(began)

	stored := len(result.Latencies)
	want := counts{documents: stored, snippets: stored * storeSnippets, vectors: stored * storeSnippets}
	proctest.Eventually(r.tb, "each node has the documents", func() error { // a standby may lag
		for _, got := range db.counts() {
			if got != want {
				return fmt.Errorf("a node has %+v, want %+v", got, want)
			}
		}
		return nil
	})
	return result
}

func (l *storeLoad) cozo(flags ...string) func(*run) storeResult {
	return func(r *run) storeResult {
		ctx, cancel := context.WithTimeout(r.ctx, stepTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, l.python, "cozo/store.py", "--folder", r.tb.TempDir(),
			"--workers", fmt.Sprint(manyClients), "--seconds", fmt.Sprint(l.duration.Seconds()))
		cmd.Args = append(cmd.Args, flags...)
		cmd.Stdin = bytes.NewReader(importLines(r.tb, l.docs))
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		must(r.tb, "run CozoDB", err)
		var printed struct {
			storeResult
			Snippets int `json:"snippets"`
		}
		must(r.tb, "decode CozoDB's result", json.Unmarshal(out, &printed))
		if want := len(printed.Latencies) * storeSnippets; printed.Snippets != want {
			r.tb.Fatalf("CozoDB has %d snippets, want %d", printed.Snippets, want)
		}
		return printed.storeResult
	}
}

// storeResult is a row of the table. cozo/store.py prints it as JSON.
type storeResult struct {
	Version   string          `json:"version"`
	Refused   int             `json:"refused"`      // refused writes, counting every attempt
	NotStored int             `json:"not_stored"`   // documents whose last write was refused
	Latencies []time.Duration `json:"latencies_ns"` // one per stored document, including its retries
	Elapsed   time.Duration   `json:"elapsed_ns"`
}

func (s storeResult) markdown(name string) string {
	stored := len(s.Latencies)
	share := func(part, rest int) string { return thousands(float64(part)) + " of " + thousands(float64(part+rest)) }
	perSecond := float64(stored) / s.Elapsed.Seconds()
	rate := thousands(perSecond)
	if perSecond < 10 {
		rate = fmt.Sprintf("%.1f", perSecond)
	}
	recorder := bench.NewRecorder()
	for _, latency := range s.Latencies {
		recorder.Done(latency)
	}
	var p99 string
	if stored > 0 {
		p99 = thousands(recorder.Summary(0).Latency.P99)
	}
	return fmt.Sprintf("| %s | %s | %s | %s | %s |", name, share(s.Refused, stored), share(stored, s.NotStored), rate, p99)
}

func TestOnlyStoredDocumentsCountForTheRate(t *testing.T) {
	result := storeResult{Refused: 7, NotStored: 1, Elapsed: 4 * time.Second}
	if got, want := result.markdown("x"), "| x | 7 of 7 | 0 of 1 | 0.0 |  |"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	result.Latencies = []time.Duration{time.Millisecond, 20 * time.Millisecond}
	if got, want := result.markdown("x"), "| x | 7 of 9 | 2 of 3 | 0.5 | 20 |"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
