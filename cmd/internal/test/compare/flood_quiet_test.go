package compare

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file measures what quiet users get beside one customer's load, if one token serves them all. The loads are in
// flood_loads_test.go.

const (
	quietUsers = 6
	// quietPause follows each call of a quiet user.
	quietPause = time.Second
	// smallNodeMiB is the memory limit of a small node.
	smallNodeMiB = 256
)

// floodCluster is a kind of cluster, with the loads that it is measured under.
type floodCluster struct {
	name  string
	nodes int
	// memoryMiB is each node's memory limit; 0: the default.
	memoryMiB int
	// diskRate is the rate at which RocksDB may write its files; "": the default.
	diskRate string
	loads    []customerLoad
}

var floodClusters = []floodCluster{
	{"one_node", 1, 0, "", []customerLoad{
		noLoad, busyLoops, importTexts, syncFolder, importMetadata, deleteDocuments, putLargeTexts,
	}},
	{"three_nodes", 3, smallNodeMiB, "", []customerLoad{noLoad, importTexts, putLargeTexts}},
	{"slow_disk", 1, smallNodeMiB, "8MiB", []customerLoad{importVectors, appendToMetadata, putSmallDocuments}},
	{"three_slow_disks", 3, smallNodeMiB, "2MiB", []customerLoad{importVectors, appendToMetadata, putSmallDocuments}},
}

func (c floodCluster) start(b *testing.B) *proctest.Cluster {
	args := []string{"--model", floodModel}
	if c.memoryMiB > 0 {
		args = append(args, "--memory-limit", fmt.Sprint(c.memoryMiB, "MiB"), "--profile", "small")
	}
	if c.diskRate != "" {
		args = append(args, "--rocksdb-option", "rate_limiter_bytes_per_sec="+c.diskRate)
	}
	return proctest.Start(b, proctest.Options{Nodes: c.nodes, Production: true, Args: args})
}

// measureQuietUsers runs a sub-benchmark for each cluster and load, and returns their table.
func measureQuietUsers(b *testing.B, d time.Duration) string {
	var rows strings.Builder
	for _, c := range floodClusters {
		b.Run(c.name, func(b *testing.B) {
			for _, load := range c.loads {
				b.Run(load.name, func(b *testing.B) {
					fmt.Fprintf(&rows, "%s\t%s\t%s\n", c.name, load.name, measureBeside(b, c, load, d))
					b.ReportMetric(0, "ns/op") // hides it
				})
			}
		})
	}
	if rows.Len() == 0 {
		return ""
	}
	return "\ncluster\tload\tquiet calls\trefused\tlate\twrites ms\tslowest\tsearch ms\tslowest\t" +
		"load docs/s\tload refused\tpeak MiB\n" + rows.String()
}

// measureBeside measures the quiet users of a new cluster for d, or until the load is done. It returns their row.
func measureBeside(b *testing.B, c floodCluster, load customerLoad, d time.Duration) string {
	cluster := c.start(b)
	app := newApplication(b, cluster)
	work := load.prepare(b, app)

	running, end := context.WithTimeout(b.Context(), d)
	defer end()
	var documents atomic.Int64
	var loaded loadResult
	var loadTook time.Duration
	var peakMiB int
	var background sync.WaitGroup
	background.Go(func() { peakMiB = peakMemoryMiB(running, b, cluster) })
	background.Go(func() {
		began := time.Now()
		call := func(ctx context.Context, client int) error {
			n, err := work(ctx, client)
			documents.Add(int64(n))
			if load.once {
				end()
			}
			return err
		}
		loaded = runLoads(running, b, []floodLoad{{load.name, load.clients, 0, call}})[0]
		loadTook = time.Since(began)
	})
	quiet := runLoads(running, b, []floodLoad{
		{"put", quietUsers, quietPause, app.put},
		{"append", quietUsers, quietPause, app.append},
		{"remember", quietUsers, quietPause, app.remember},
		{"search", quietUsers, quietPause, app.search},
	})
	background.Wait()

	var calls, refused int64
	for _, r := range quiet {
		calls += r.Count
		refused += r.Failed
		if r.Failed > 0 {
			b.Errorf("%d quiet calls of %s have failed, the first with: %s", r.Failed, r.name, r.firstFailure)
		}
	}
	if loaded.Failed > 0 {
		b.Logf("the load's first failure: %.200s", loaded.firstFailure)
	}
	if c.memoryMiB > 0 && peakMiB > c.memoryMiB {
		b.Errorf("a node has taken %d MiB, and its limit is %d", peakMiB, c.memoryMiB)
	}
	put, appended, remembered, search := quiet[0], quiet[1], quiet[2], quiet[3]
	return fmt.Sprintf("%d\t%d\t%d\t%.0f–%.0f\t%.0f\t%.0f\t%.0f\t%.1f\t%d\t%d", calls, refused, app.late.Load(),
		min(put.P50, appended.P50, remembered.P50), max(put.P50, appended.P50, remembered.P50),
		max(put.Max, appended.Max, remembered.Max), search.P50, search.Max,
		float64(documents.Load())/loadTook.Seconds(), loaded.Failed, peakMiB)
}

var anonymousMemory = regexp.MustCompile(`RssAnon:\s+(\d+) kB`)

// peakMemoryMiB samples the nodes' anonymous memory until ctx ends, and returns the most that one of them had.
func peakMemoryMiB(ctx context.Context, b *testing.B, c *proctest.Cluster) (peak int) {
	for contract.Pause(ctx, 50*time.Millisecond) {
		for _, n := range c.Nodes {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
			found := anonymousMemory.FindSubmatch(status)
			if found == nil {
				b.Errorf("node %s has ended", n.ID)
				return peak
			}
			kib, _ := strconv.Atoi(string(found[1]))
			peak = max(peak, kib>>10)
		}
	}
	return peak
}

// application has one token for all its users, and names their owners in its requests' bodies wherever it can.
type application struct {
	nodes []*proctest.Node
	// loadNode gets the customer's load. It is a follower, if there is one.
	loadNode *proctest.Node
	token    string
	// numbers makes ids and texts unique, so that no vector comes from a cache.
	numbers atomic.Int64
	// late counts the quiet writes that were applied, but got no vectors before their deadline.
	late atomic.Int64
}

// newApplication creates the collections, and a chat for each quiet user. The collection archive has no embedder.
func newApplication(b *testing.B, c *proctest.Cluster) *application {
	leader := c.Leader()
	app := &application{nodes: c.Nodes, loadNode: append(c.Followers(), leader)[0]}
	proctest.Eventually(b, "the collection exists", func() error { // once the nodes have raised their format level
		_, err := app.do(b.Context(), leader, http.MethodPut, floodCollection, map[string]any{"ids": "per_owner"})
		return err
	})
	leader.Must(http.StatusCreated, http.MethodPut, archiveCollection, map[string]any{"embedder": ""}, nil)
	for user := range quietUsers {
		chat := map[string]any{"owner": quietOwner(user), "content": app.text(80)}
		const path = floodCollection + "/docs/chat?wait=embedded&timeout=60s"
		leader.Must(http.StatusCreated, http.MethodPut, path, chat, nil)
	}
	var admin, token wire.Token
	leader.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "admin"}, &admin)
	created := leader.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "write"}, &token,
		"Authorization", "Bearer "+admin.Token)
	app.token = token.Token
	for _, n := range c.Nodes {
		proctest.Eventually(b, fmt.Sprint("the node has the token of entry ", created.Index()), func() error {
			_, err := app.do(b.Context(), n, http.MethodGet, floodCollection, nil)
			return err
		})
	}
	return app
}

func quietOwner(user int) wire.Owner { return wire.Owner{Type: "user", ID: fmt.Sprint("quiet", user)} }

func (app *application) text(bytes int) string { return bench.Text(3, app.numbers.Add(1), 0, bytes) }
func (app *application) id() string            { return fmt.Sprint("d", app.numbers.Add(1)) }

// do fails unless the status is 2xx.
func (app *application) do(
	ctx context.Context, n *proctest.Node, method, path string, body any, header ...string,
) (*proctest.Answer, error) {
	if app.token != "" {
		header = append(header, "Authorization", "Bearer "+app.token)
	}
	a, err := n.Do(ctx, method, path, body, header...)
	if err == nil && a.Status/100 != 2 {
		problem := a.Problem()
		err = fmt.Errorf("status %d %s: %s", a.Status, cmp.Or(problem.Reason, string(problem.Code)), problem.Detail)
	}
	return a, err
}

// call makes a call of a quiet user. The users are spread over the nodes.
func (app *application) call(ctx context.Context, user int, method, path string, body any) error {
	a, err := app.do(ctx, app.nodes[user%len(app.nodes)], method, floodCollection+path, body)
	if err == nil && a.Status == http.StatusAccepted {
		app.late.Add(1)
	}
	return err
}

func (app *application) put(ctx context.Context, user int) error {
	note := map[string]any{"owner": quietOwner(user), "content": app.text(80)}
	return app.call(ctx, user, http.MethodPut, "/docs/"+app.id()+"?wait=embedded", note)
}

func (app *application) append(ctx context.Context, user int) error {
	path := "/docs/chat/snippets?wait=embedded&owner_type=user&owner_id=" + quietOwner(user).ID
	return app.call(ctx, user, http.MethodPost, path, newTurn(app.text(80)))
}

func newTurn(text string) any {
	return map[string]any{"snippets": []any{map[string]any{"content": text}}}
}

func (app *application) remember(ctx context.Context, user int) error {
	fact := wire.RememberInput{Text: app.text(80), Owner: new(quietOwner(user))}
	return app.call(ctx, user, http.MethodPost, "/remember?wait=embedded", fact)
}

func (app *application) search(ctx context.Context, user int) error {
	query := map[string]any{"owners": []wire.Owner{quietOwner(user)}, "text": app.text(50)}
	return app.call(ctx, user, http.MethodPost, "/search", query)
}
