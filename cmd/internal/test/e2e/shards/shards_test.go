package shards

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// A search of several shards sees a cross-shard transaction completely or not at all, even between its two phases.
func TestSearchesSeeCrossShardTransactionsAtomically(t *testing.T) {
	t.Parallel()
	nodes := startTwoShards(t)
	const ids = 8 // in both shards
	write := func(node, text string) error {
		var operations []any
		for i := range ids {
			operations = append(operations, map[string]any{
				"op": "put_doc", "id": fmt.Sprint("d", i), "doc": map[string]any{"content": "everywhere", "title": text},
			})
		}
		response, err := sendTo(t, node, "", shardRequest{
			http.MethodPost, "/v1/collections/e2e/batch", map[string]any{"operations": operations},
		})
		if err == nil && response.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %.300s", response.Status, response.Body)
		}
		return err
	}
	if err := write(nodes[0], "first"); err != nil {
		t.Fatal(err)
	}
	var writers sync.WaitGroup
	for i, node := range nodes {
		writers.Go(func() {
			for n := range 60 {
				if err := write(node, fmt.Sprint(i, "-", n)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() {
		writers.Wait()
		close(done)
	}()
	for searches := 0; ; searches++ {
		select {
		case <-done:
			t.Logf("%d searches", searches)
			return
		default:
		}
		response, err := sendTo(t, nodes[searches%2], "", shardRequest{
			http.MethodPost, "/v1/collections/e2e/search", map[string]any{"text": "everywhere", "limit": 100},
		})
		if err != nil {
			t.Fatal(err)
		}
		var found wire.SearchResult
		titles := map[string]int{}
		if err := response.JSON(&found); err != nil {
			t.Fatal(err)
		}
		for _, hit := range found.Hits {
			titles[hit.Title]++
		}
		if len(found.Hits) != ids || len(titles) != 1 {
			t.Errorf("search %d: status %d, %d hits, of the writes %v", searches, response.Status, len(found.Hits), titles)
		}
	}
}

// waitTxnsResolved waits until no shard has a prepared part or a commit record of a cross-shard transaction, and the
// shards together have the given number of documents.
func waitTxnsResolved(t *testing.T, c *proctest.Cluster, documents uint64) {
	t.Helper()
	proctest.Eventually(t, "all cross-shard transactions are resolved", func() error {
		var status *wire.Status
		for _, n := range c.Nodes {
			var err error
			if status, err = n.Status(); err != nil {
				return err
			}
			if wait := n.Metric(fmt.Sprintf("snipdb_shards_joint_wait_seconds{group=%q}", status.Shard)); wait != 0 {
				return fmt.Errorf("a transaction has been unresolved at %s for %v s", n.ID, wait)
			}
		}
		sum := uint64(0)
		for _, s := range status.Shards {
			sum += s.Documents
		}
		if sum != documents {
			return fmt.Errorf("the shards have %d documents together, want %d: %+v", sum, documents, status.Shards)
		}
		return nil
	})
}

// batchOfAll returns a batch that gives documents in all shards the same title.
func batchOfAll(title string) map[string]any {
	var operations []any
	for i := range documentsOfAll {
		operations = append(operations, map[string]any{
			"op": "put_doc", "id": fmt.Sprint("d", i), "doc": map[string]any{"content": "x", "title": title},
		})
	}
	return map[string]any{"operations": operations}
}

const documentsOfAll = 16

// titleOfAll returns the title that all documents have. It fails if they don't have the same.
func titleOfAll(t *testing.T, n *proctest.Node) string {
	t.Helper()
	var list wire.DocumentList
	n.Must(http.StatusOK, http.MethodGet, Docs+"?consistency=linearizable", nil, &list)
	titles := map[string]int{}
	for _, d := range list.Items {
		titles[d.Title]++
	}
	if len(list.Items) != documentsOfAll || len(titles) != 1 {
		t.Fatalf("%s shows %d documents, of the writes %v", n.ID, len(list.Items), titles)
	}
	return list.Items[0].Title
}

// A node is killed at each step of a two-phase commit over three shards. The transaction is applied in all shards or in
// none, and exactly once when the client retries it.
func TestKillsInCrossShardTransactions(t *testing.T) {
	BuildPrograms(t)
	proctest.Binary(t, "snipdb", "failpoints")
	t.Parallel()
	points := []failpoint.Name{
		failpoint.TxnCommitted, failpoint.PartPrepare,
		failpoint.TxnPrepared, failpoint.TxnFinished, failpoint.PartCommit, failpoint.PartFinish,
	}
	c, shards := StartShardedCluster(t, 1, "b", "c")
	const batch = "/v1/collections/e2e/batch"
	coordinator := shards["c"][0]
	coordinator.Must(http.StatusOK, http.MethodPost, batch, batchOfAll("before"), nil)
	for _, point := range points {
		before := titleOfAll(t, coordinator)
		armed := coordinator // its shard has the first document, so it is the commit-record shard
		switch point {
		case failpoint.PartPrepare:
			armed = shards["default"][0]
		case failpoint.PartFinish:
			armed = shards["b"][0]
		}
		armed.Arm(string(point) + "=kill")
		key := []string{wire.HeaderIdempotencyKey, string(point)}
		responded := make(chan struct{})
		go func() {
			defer close(responded)
			_, _ = coordinator.Do(context.Background(), http.MethodPost, batch, batchOfAll(string(point)), key...)
		}()
		proctest.Eventually(t, "a node dies at "+string(point), func() error {
			if armed.Running() {
				return ErrNotYet
			}
			return nil
		})
		armed.Arm("")
		armed.Start()
		c.WaitReady()
		<-responded
		if now := titleOfAll(t, c.Nodes[0]); now != before && now != string(point) {
			t.Errorf("%s: the title is %q", point, now)
		}
		for i := range 2 {
			c.Nodes[i].Must(http.StatusOK, http.MethodPost, batch, batchOfAll(string(point)), nil, key...)
		}
		for _, n := range c.Nodes {
			if now := titleOfAll(t, n); now != string(point) {
				t.Errorf("%s: after a repeated write, %s shows %q", point, n.ID, now)
			}
		}
		waitTxnsResolved(t, c, documentsOfAll)
	}
	withoutAShard(t, c, shards["b"][0])
}

// withoutAShard stops the only node of a shard. Requests that need the shard are refused, and change nothing.
func withoutAShard(t *testing.T, c *proctest.Cluster, gone *proctest.Node) {
	t.Helper()
	before := titleOfAll(t, gone)
	gone.Kill()
	send := func(method, path string, body any) int {
		t.Helper()
		response, err := c.Nodes[0].Do(context.Background(), method, path, body, wire.HeaderTimeout, "1s")
		if err != nil {
			t.Fatal(err)
		}
		return response.Status
	}
	for path, body := range map[string]any{
		"/v1/collections/e2e/batch":  batchOfAll("half"),
		"/v1/collections/e2e/search": map[string]any{"text": "x"},
		"/v1/collections/new/docs":   map[string]any{"content": "x"},
	} {
		if status := send(http.MethodPost, path, body); status != http.StatusServiceUnavailable {
			t.Errorf("POST %s without a shard: status %d", path, status)
		}
	}
	statuses := map[int]int{}
	for i := range documentsOfAll {
		statuses[send(http.MethodPatch, fmt.Sprintf("%s/d%d", Docs, i), map[string]any{"title": before})]++
	}
	if statuses[http.StatusOK] == 0 || statuses[http.StatusServiceUnavailable] == 0 || len(statuses) != 2 {
		t.Errorf("changes of single documents without a shard: %v", statuses)
	}
	gone.Start()
	gone.WaitReady()
	if now := titleOfAll(t, c.Nodes[0]); now != before {
		t.Errorf("a batch that was refused has changed %q to %q", before, now)
	}
	waitTxnsResolved(t, c, documentsOfAll)
}
