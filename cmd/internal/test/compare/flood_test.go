package compare

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	floodModel      = "sentence-transformers/all-MiniLM-L6-v2"
	floodReranker   = "cross-encoder/ms-marco-MiniLM-L6-v2"
	floodCollection = "/v1/collections/memories"

	// The other owner is measured for quietTime on the idle node, and for floodTime once the flood has run for
	// rampTime.
	quietTime, rampTime, floodTime = 15 * time.Second, 5 * time.Second, 45 * time.Second
	// floodTimeout is that of every request but the uploads.
	floodTimeout = "10s"
	// floodPause follows each request of the other owner, and each failed one of the flood.
	floodPause = 200 * time.Millisecond
)

// BenchmarkFlood is `make bench-flood`. It prints what other owners get while one owner loads the cluster.
// SNIPDB_COMPARE_FLOOD is "snipdb" for this build, or the path of another. SNIPDB_COMPARE_FLOOD_TIME is how long the
// quiet users are measured beside each load.
func BenchmarkFlood(b *testing.B) {
	build := os.Getenv("SNIPDB_COMPARE_FLOOD")
	if build == "" {
		b.Skip("make bench-flood runs it")
	}
	if build != "snipdb" {
		b.Setenv("PROCTEST_SNIPDB", build)
	}
	d, err := time.ParseDuration(os.Getenv("SNIPDB_COMPARE_FLOOD_TIME"))
	if err != nil {
		b.Fatal(err)
	}
	tables := measureQuietUsers(b, d)
	b.Run("models", func(b *testing.B) { tables += floodModels(b) })
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprint(out, tables)
	_ = out.Flush()
}

// floodModels has one owner flood a node with uploads, searches and reranked searches. It returns a table of the
// failures and latencies of another owner in the same collection, beside those on the idle node.
func floodModels(b *testing.B) string {
	args := []string{"--model", floodModel, "--reranker", floodReranker}
	flooder, other := newFloodOwners(b, proctest.Start(b, proctest.Options{Nodes: 1, Args: args}).Leader())
	measure := func(label string, loads []floodLoad, d time.Duration) string {
		running, cancel := context.WithTimeout(b.Context(), d)
		defer cancel()
		var rows strings.Builder
		for _, r := range runLoads(running, b, loads) {
			fmt.Fprintf(&rows, "%s\t%s\t%d\t%d\t%.0f\t%.0f\t%.120s\n",
				label, r.name, r.Count, r.Failed, r.P50, r.P99, r.firstFailure)
		}
		return rows.String()
	}
	probes := []floodLoad{
		{"write with wait=embedded", 1, floodPause, other.write},
		{"search", 1, floodPause, other.search},
		{"reranked search", 1, floodPause, other.rerank},
	}
	table := "\nnode\towner\tcall\tcalls\tfailed\tp50 ms\tp99 ms\tfirst failure\n"
	table += measure("idle\tother", probes, quietTime)

	var flood sync.WaitGroup
	var floodRows string
	flood.Go(func() {
		floodRows = measure("flooded\tflooding", []floodLoad{
			{"upload", 4, 0, flooder.upload},
			{"search", 16, 0, flooder.search},
			{"reranked search", 32, 0, flooder.rerank},
		}, rampTime+floodTime)
	})
	time.Sleep(rampTime)
	table += measure("flooded\tother", probes, floodTime)
	flood.Wait()
	b.ReportMetric(0, "ns/op") // hides it
	return table + floodRows
}

// floodLoad is some clients that each repeat a call, with a pause after each success.
type floodLoad struct {
	name    string
	clients int
	pause   time.Duration
	call    func(ctx context.Context, client int) error
}

// loadResult is what the clients of a floodLoad have got.
type loadResult struct {
	name string
	bench.Summary
	firstFailure string
}

// runLoads runs loads at the same time until running ends. Calls that are under way then are waited for, and failed
// ones count in the latencies.
func runLoads(running context.Context, b *testing.B, loads []floodLoad) []loadResult {
	results := make([]loadResult, len(loads))
	start := time.Now()
	var all sync.WaitGroup
	for i, l := range loads {
		all.Go(func() {
			recorder := bench.NewRecorder()
			var firstFailure string
			var once sync.Once
			var clients sync.WaitGroup
			for client := range l.clients {
				clients.Go(func() {
					// The clients begin at different times, or their calls would always come together.
					turn := client*len(loads) + i
					contract.Pause(running, l.pause*time.Duration(turn)/time.Duration(l.clients*len(loads)))
					for running.Err() == nil {
						began, pause := time.Now(), l.pause
						err := l.call(b.Context(), client)
						recorder.Done(time.Since(began))
						if err != nil {
							recorder.Failed()
							once.Do(func() { firstFailure = err.Error() })
							pause = max(pause, floodPause)
						}
						contract.Pause(running, pause)
					}
				})
			}
			clients.Wait()
			results[i] = loadResult{l.name, recorder.Summary(time.Since(start)), firstFailure}
		})
	}
	all.Wait()
	return results
}

// floodOwner makes calls with an owner's token. No two have the same text, so no vector comes from a cache.
type floodOwner struct {
	node  *proctest.Node
	token string
	seed  uint64
	texts atomic.Int64
}

// newFloodOwners returns two owners who each have enough snippets for a full reranking: long ones and sentences.
func newFloodOwners(b *testing.B, n *proctest.Node) (flooder, other *floodOwner) {
	proctest.Eventually(b, "the collection exists", func() error { // once the node has raised its format level
		_, err := new(floodOwner{node: n}).do(b.Context(), http.MethodPut, "", map[string]any{"ids": "per_owner"})
		return err
	})
	var admin wire.Token
	n.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "admin"}, &admin)
	newOwner := func(id string, seed uint64, snippetBytes int) *floodOwner {
		var token wire.Token
		in := wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "user", ID: id}}
		n.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", in, &token, "Authorization", "Bearer "+admin.Token)
		o := &floodOwner{node: n, token: token.Token, seed: seed}
		var content []string
		for range 30 {
			content = append(content, o.text(snippetBytes))
		}
		n.Must(http.StatusCreated, http.MethodPut, floodCollection+"/docs/first?wait=embedded&timeout=60s",
			map[string]any{"content": content}, nil, "Authorization", "Bearer "+o.token)
		return o
	}
	return newOwner("flooding", 1, 800), newOwner("other", 2, 80)
}

func (o *floodOwner) text(bytes int) string { return bench.Text(o.seed, o.texts.Add(1), 0, bytes) }

// do fails unless the status is 200 or 201. 202 means that the vectors came too late.
func (o *floodOwner) do(
	ctx context.Context, method, path string, body any, header ...string,
) (*proctest.Answer, error) {
	if o.token != "" {
		header = append(header, "Authorization", "Bearer "+o.token)
	}
	a, err := o.node.Do(ctx, method, floodCollection+path, body, header...)
	if err == nil && a.Status != http.StatusOK && a.Status != http.StatusCreated {
		err = fmt.Errorf("status %d %s", a.Status, a.Problem().Detail)
	}
	return a, err
}

func (o *floodOwner) write(ctx context.Context, _ int) error {
	path := fmt.Sprintf("/docs/d%d?wait=embedded&timeout=%s", o.texts.Add(1), floodTimeout)
	_, err := o.do(ctx, http.MethodPut, path, map[string]any{"content": o.text(80)})
	return err
}

// upload replaces the client's file with a new one of 1 MB.
func (o *floodOwner) upload(ctx context.Context, client int) error {
	var file []byte
	for len(file) < 1e6 {
		file = fmt.Appendf(file, "%s.\n\n", o.text(800))
	}
	_, err := o.do(ctx, http.MethodPost, fmt.Sprintf("/files?name=book%d.txt", client), file, "Content-Type",
		"text/plain")
	return err
}

func (o *floodOwner) search(ctx context.Context, _ int) error { return o.find(ctx, false) }
func (o *floodOwner) rerank(ctx context.Context, _ int) error { return o.find(ctx, true) }

// find fails if the search has a warning, which says that its text was not embedded or its hits were not reranked.
func (o *floodOwner) find(ctx context.Context, rerank bool) error {
	in := wire.SearchInput{Text: o.text(50), Rerank: &rerank}
	a, err := o.do(ctx, http.MethodPost, "/search?timeout="+floodTimeout, in)
	if err != nil {
		return err
	}
	var result wire.SearchResult
	switch err := a.JSON(&result); {
	case err != nil:
		return err
	case result.Warning != "":
		return errors.New(result.Warning)
	case len(result.Hits) == 0:
		return errors.New("no hits")
	}
	return nil
}
