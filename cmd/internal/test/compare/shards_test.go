package compare

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file measures what an additional shard gains. Clusters with different numbers of shards, of three nodes each,
// get the same load at the same time, so that other activity on the machine slows them down equally. Control groups
// limit each node to the same share of a core, so that the nodes are the bottleneck and not the machine. That needs
// root. The clients are spread over all nodes. For a search of a whole collection, latency matters and not throughput,
// so one client searches the clusters in turn, without CPU limits.

const (
	// shardCores is the CPU limit of all nodes together, on a machine with two cores. With less, the background work
	// of an idle node would dominate.
	shardCores = 1.2
	// Clients per node. A node that has used its CPU share is throttled until the next tenth of a second. There are
	// enough writers to keep every node saturated.
	writingClients   = 256
	searchingClients = 32
	// Together the rounds include several occurrences of occasional work, such as flushes. A single round
	// may be a quarter faster or slower.
	shardRounds = 6
	shardTime   = 20 * time.Second

	// writingOwners is large enough for the shards to get nearly equal shares of the owners.
	writingOwners = 10_000

	searchedOwners    = 40
	searchedSnippets  = 20 // of each document
	searchedDimension = 384
)

// searchedOwner has owners whose slots are spread evenly, so that each shard gets the same share of these few owners
// as it would of thousands.
var searchedOwner = func() (all [searchedOwners]wire.Owner) {
	for i, next := 0, 0; next < searchedOwners; i++ {
		id := fmt.Sprint("a", i)
		slot := command.Slot("searched", command.OwnerKey(snippet.Owner{Type: "agent", ID: id}))
		if int(slot)*searchedOwners/256 == next {
			all[next] = wire.Owner{Type: "agent", ID: id}
			next++
		}
	}
	return all
}()

// sharded is a running cluster.
type sharded struct {
	name    string
	nodes   []*proctest.Node
	pids    []int
	clients []*http.Client
	filled  bool
	written atomic.Int64
}

// shardLoad is a kind of call. Searches need the documents that fill writes.
type shardLoad struct {
	name     string
	searches bool
	whole    bool // of the collection
	call     func(c *sharded, client int) error
}

// BenchmarkCompareShards is `make bench-shards`. SNIPDB_COMPARE_SHARDS has the clusters, as for startShards; the first
// is the baseline. SNIPDB_COMPARE_FLAGS has more flags for all nodes, and SNIPDB_COMPARE_DOCUMENTS the
// number of documents to search.
func BenchmarkCompareShards(b *testing.B) {
	all := strings.Fields(os.Getenv("SNIPDB_COMPARE_SHARDS"))
	if len(all) == 0 {
		b.Skip("make bench-shards runs it")
	}
	var clusters []*sharded
	nodes := 0
	for _, what := range all {
		clusters = append(clusters, startShards(b, what))
		nodes += len(clusters[len(clusters)-1].nodes)
	}
	for _, l := range shardLoads() {
		b.Run(l.name, func(b *testing.B) {
			for _, c := range clusters {
				if l.searches && !c.filled {
					c.limit(b, 0)
					c.fill(b)
				}
			}
			costs := l.measure(b, clusters, shardCores/float64(nodes))
			out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
			for i, c := range clusters {
				fmt.Fprintf(out, "%s\t%s\t%s\n", l.name, c.name, compareCosts(costs[i], costs[0]))
			}
			_ = out.Flush()
		})
	}
}

// measure returns the costs of some rounds in each cluster, whose nodes get a share of a core each.
func (l shardLoad) measure(tb testing.TB, clusters []*sharded, share float64) [][]cost {
	tb.Helper()
	costs := make([][]cost, len(clusters))
	for range shardRounds + 1 {
		var all errgroup.Group
		if l.whole {
			share = 0
			all.SetLimit(1)
		}
		for i, c := range clusters {
			clients, d := writingClients*len(c.nodes), shardTime
			switch {
			case l.whole:
				clients, d = 1, shardTime/20
			case l.searches:
				clients = searchingClients * len(c.nodes)
			}
			c.limit(tb, share)
			all.Go(func() error {
				call := func(client int, _ int64) error { return l.call(c, client) }
				costs[i] = append(costs[i], measureCalls(tb, c.name, c.pids, clients, d, call))
				return nil
			})
		}
		if _ = all.Wait(); tb.Failed() {
			tb.FailNow()
		}
	}
	for i := range costs {
		costs[i] = costs[i][1:] // the first round only warms up
	}
	return costs
}

// compareCosts returns the means of some runs. The ratio to the first cluster is in brackets.
func compareCosts(runs, first []cost) string {
	mean := func(runs []cost, value func(cost) float64) (sum float64) {
		for _, c := range runs {
			sum += value(c)
		}
		return sum / float64(len(runs))
	}
	var out []string
	for _, column := range []struct {
		form  string
		value func(cost) float64
	}{
		{"%.0f/s", func(c cost) float64 { return c.rate }},
		{"%.0f us", func(c cost) float64 { return c.nodes }},
		{"most in a node %.0f us", func(c cost) float64 { return c.most }},
		{"p50 %.1f ms", func(c cost) float64 { return c.p50 }},
		{"p99 %.1f ms", func(c cost) float64 { return c.p99 }},
	} {
		value := mean(runs, column.value)
		out = append(out, fmt.Sprintf(column.form+" (%.2f)", value, value/mean(first, column.value)))
	}
	return strings.Join(out, "\t")
}

func shardLoads() []shardLoad {
	text := func() string { return bench.Text(1, rand.Int64N(64), 0, 1<<10) }
	owner := func() *wire.Owner { return &wire.Owner{Type: "agent", ID: fmt.Sprint("a", rand.IntN(writingOwners))} }
	put := func(c *sharded, client int, in *wire.DocumentInput) error {
		return c.send(client, http.MethodPut, fmt.Sprint("/v1/collections/bench/docs/d", c.written.Add(1)), in)
	}
	search := func(kind string, owned bool) shardLoad {
		name := "search, " + kind + ", all"
		if owned {
			name = "search, " + kind + ", an owner's"
		}
		return shardLoad{name, true, !owned, func(c *sharded, client int) error {
			in := &wire.SearchInput{}
			if kind != "vector" {
				in.Text = strings.Join(strings.Fields(text())[3:6], " ")
			}
			if kind != "text" {
				in.VectorBase64 = base64.StdEncoding.EncodeToString(bench.Vector(fmt.Sprint(rand.Uint64()), searchedDimension))
			}
			if owned {
				in.Owners = &wire.Only[wire.Owner]{searchedOwner[rand.IntN(searchedOwners)]}
			}
			return c.send(client, http.MethodPost, "/v1/collections/searched/search", in)
		}}
	}
	return []shardLoad{
		{"write, no owner", false, false, func(c *sharded, client int) error {
			return put(c, client, &wire.DocumentInput{Content: wire.Content{text()}})
		}},
		{"write, an owner's, id of the server", false, false, func(c *sharded, client int) error {
			in := &wire.DocumentInput{Content: wire.Content{text()}, Owner: owner()}
			return c.send(client, http.MethodPost, "/v1/collections/bench/docs", in)
		}},
		{"write, an owner's, id of the client", false, false, func(c *sharded, client int) error {
			return put(c, client, &wire.DocumentInput{Content: wire.Content{text()}, Owner: owner()})
		}},
		{"write, an owner's, id of the client, ids per owner", false, false, func(c *sharded, client int) error {
			in := &wire.DocumentInput{Content: wire.Content{text()}, Owner: owner()}
			return c.send(client, http.MethodPut, fmt.Sprint("/v1/collections/owned/docs/d", c.written.Add(1)), in)
		}},
		search("vector", true), search("text", true), search("hybrid", true),
		search("vector", false), search("text", false), search("hybrid", false),
	}
}

// send sends a request to the node of a client, and retries while that node is overloaded.
func (c *sharded) send(client int, method, path string, in any) error {
	for begun := time.Now(); ; time.Sleep(time.Second) { // as Retry-After says
		err := c.sendOnce(client, method, path, in)
		if err == nil || !strings.Contains(err.Error(), "503 Service") || time.Since(begun) > 2*time.Minute {
			return err
		}
	}
}

func (c *sharded) sendOnce(client int, method, path string, in any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	r, err := http.NewRequest(method, c.nodes[client%len(c.nodes)].URL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", wire.TypeJSON)
	r.Header.Set(wire.HeaderTimeout, "30s")
	response, err := c.clients[client%len(c.nodes)].Do(r)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		// The node has just closed this connection, because it wasn't used for some seconds after it was opened.
		r.Body = io.NopCloser(bytes.NewReader(body))
		response, err = c.clients[client%len(c.nodes)].Do(r)
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %.300s", method, path, response.Status, text)
	}
	return err
}

// fill writes documents to search. Their ids are the clients'.
func (c *sharded) fill(tb testing.TB) {
	tb.Helper()
	begun := time.Now()
	documents, err := strconv.Atoi(os.Getenv("SNIPDB_COMPARE_DOCUMENTS"))
	if err != nil {
		tb.Fatalf("SNIPDB_COMPARE_DOCUMENTS: %v", err)
	}
	proctest.InParallel(tb, 16, documents, func(i int) error {
		in := &wire.DocumentInput{Owner: &searchedOwner[i%searchedOwners]}
		for k := range searchedSnippets {
			text := bench.Text(1, int64(i), k, 200)
			in.Snippets = append(in.Snippets, wire.SnippetInput{
				Content:      text,
				VectorBase64: base64.StdEncoding.EncodeToString(bench.Vector(text, searchedDimension)),
			})
		}
		return c.send(i, http.MethodPut, fmt.Sprint("/v1/collections/searched/docs/d", i), in)
	})
	c.filled = true
	tb.Logf("%s: filled after %v", c.name, time.Since(begun))
}

// startShards starts a cluster with a number of shards, or without --shard if the number is 0. The number may be
// followed by the path of another build, such as "0:/tmp/old/snipdb".
func startShards(tb testing.TB, what string) *sharded {
	tb.Helper()
	const server = "PROCTEST_SNIPDB"
	number, path, other := strings.Cut(what, ":")
	if other {
		defer tb.Setenv(server, os.Getenv(server))
		tb.Setenv(server, path)
	}
	shards, err := strconv.Atoi(number)
	if err != nil {
		tb.Fatal(err)
	}
	c := &sharded{name: what + " shards"}
	// A node with such a small CPU share responds late, and the others would elect another leader.
	args := strings.Fields("--heartbeat-timeout 3s --election-timeout 4s " + os.Getenv("SNIPDB_COMPARE_FLAGS"))
	if shards > 0 {
		args = append(args, "--shard", "default")
	}
	first := proctest.Start(tb, proctest.Options{Args: args})
	addShards(tb, first, shards)
	for _, name := range []string{"bench", "searched"} {
		first.Nodes[0].Must(http.StatusCreated, http.MethodPut, "/v1/collections/"+name, struct{}{}, nil)
	}
	c.nodes = first.Nodes
	for _, n := range c.nodes {
		c.pids = append(c.pids, n.Pid())
		transport := &http.Transport{MaxIdleConnsPerHost: writingClients}
		tb.Cleanup(transport.CloseIdleConnections)
		// Its control group can be removed when it has ended.
		tb.Cleanup(func() { _ = os.Remove(controlGroup(n.Pid())) })
		tb.Cleanup(n.Kill)
		c.clients = append(c.clients, &http.Client{Transport: transport})
	}
	if !other { // another build may not know the setting
		err := c.send(0, http.MethodPut, "/v1/collections/owned", wire.CollectionInput{IDs: new(wire.IDsPerOwner)})
		if err != nil {
			tb.Fatal(err)
		}
	}
	return c
}

// addShards starts the other shards of a cluster, and waits until all have their slots.
func addShards(tb testing.TB, first *proctest.Cluster, shards int) {
	tb.Helper()
	for shard := 1; shard < shards; shard++ {
		var more []*proctest.Node
		name := fmt.Sprint("s", shard)
		for i := range 3 {
			more = append(more, first.AddNode(fmt.Sprint(name, "-", i), "--shard", name, "--bootstrap-expect", "3"))
		}
		for _, n := range more {
			n.Start("--join", strings.Join(proctest.URLs(more), ","))
		}
	}
	first.WaitReady()
	proctest.Eventually(tb, "all shards have their slots", func() error {
		status, err := first.Nodes[0].Status()
		if err != nil {
			return err
		}
		have := 0
		for _, s := range status.Shards {
			if s.State == wire.ShardActive && s.Slots > 0 && s.Leaving+s.Arriving == 0 {
				have++
			}
		}
		if shards > 1 && have < shards {
			return fmt.Errorf("%d have", have)
		}
		return nil
	})
}

// controlGroup returns the folder of a node's control group, in version 1 or 2.
func controlGroup(pid int) string {
	name := fmt.Sprint("snipdb-bench-", pid)
	if _, err := os.Stat("/sys/fs/cgroup/cpu"); err == nil {
		return "/sys/fs/cgroup/cpu/" + name
	}
	return "/sys/fs/cgroup/" + name
}

// limit lets each node use a share of a core; 0: all.
func (c *sharded) limit(tb testing.TB, share float64) {
	tb.Helper()
	const period = 100_000 // µs. With a shorter one, the CPU's caches are cold most of the time.
	for _, pid := range c.pids {
		dir := controlGroup(pid)
		files := map[string]string{"cpu.cfs_period_us": fmt.Sprint(period), "cpu.cfs_quota_us": "-1"}
		if share > 0 {
			files["cpu.cfs_quota_us"] = fmt.Sprint(int(share * period))
		}
		if !strings.Contains(dir, "/cpu/") {
			quota := strings.ReplaceAll(files["cpu.cfs_quota_us"], "-1", "max")
			files = map[string]string{"cpu.max": quota + " " + fmt.Sprint(period)}
		}
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
			tb.Fatalf("control groups limit the nodes, which needs root: %v", err)
		}
		files["cgroup.procs"] = fmt.Sprint(pid)
		for name, value := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(value), 0o644); err != nil {
				tb.Fatal(err)
			}
		}
	}
}
