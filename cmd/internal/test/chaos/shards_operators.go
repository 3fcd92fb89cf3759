package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// The faults in this file are what operators do with a cluster of several shards.

// replaceVolumes gives each node of a shard an empty disk. Like Kubernetes, it goes on to the next node as soon as
// /readyz of the last one is 200. If that came before the node's vote, the shard would be left without a leader.
func (r *shardRun) replaceVolumes() {
	for _, n := range r.shard() {
		n.Stop()
		n.Wipe()
		n.Start()
		n.WaitReady()
		self, err := n.Self()
		if err != nil {
			r.tb.Fatalf("%s is ready, but its membership can't be read: %v", n.ID, err)
		}
		if !self.Voter {
			r.tb.Fatalf("%s is ready without a vote: %+v", n.ID, self)
		}
	}
}

// loseNewShard lets a shard die while it joins, before it has documents, and removes it by force. Its node then comes
// back, and must serve nothing.
func (r *shardRun) loseNewShard() {
	defer r.load.AllowResets()()
	r.grown++
	name := fmt.Sprint("g", r.grown)
	n := r.cluster.AddNode(name+"1", "--shard", name, "--bootstrap-expect", "1")
	n.Arm(fmt.Sprintf("%s=kill@1", failpoint.PartPrepare)) // when it gets its first collection
	n.Start()
	_ = n.Wait()
	n.Arm("")
	r.hold()
	proctest.Eventually(r.tb, "shard "+name+" is removed", func() error {
		response, err := r.one(r.nodes).Do(context.Background(), http.MethodDelete,
			"/v1/cluster/shards/"+name+"?force=true", nil)
		if err == nil && response.Status != http.StatusNoContent {
			err = errors.New(string(response.Body))
		}
		return err
	})
	n.Start()
	proctest.Eventually(r.tb, n.ID+" says that its shard was removed", func() error {
		response, err := n.Do(context.Background(), http.MethodPut, pagedDocuments+"/late", map[string]any{"content": "x"})
		if err != nil {
			return err
		}
		if response.Status != http.StatusServiceUnavailable {
			r.tb.Fatalf("a write at %s, whose shard was removed: %d %s", n.ID, response.Status, response.Body)
		}
		response, err = n.Do(context.Background(), http.MethodGet, "/readyz", nil)
		if err == nil && !strings.Contains(string(response.Body), "was removed") {
			err = errors.New(string(response.Body))
		}
		return err
	})
	n.Kill()
}

const (
	pagedCollection = "/v1/collections/paged"
	pagedDocuments  = pagedCollection + "/docs"
	pagedCount      = 200
)

// writePagedDocuments writes the documents for pageAcross. They are written in one batch, so their timestamps tie.
func (r *shardRun) writePagedDocuments() {
	var operations []any
	for i := range pagedCount {
		operations = append(operations,
			map[string]any{"op": "put_doc", "id": fmt.Sprint("d", i), "doc": map[string]any{"content": "x"}})
	}
	batch := map[string]any{"operations": operations}
	r.nodes[0].Must(http.StatusOK, http.MethodPost, pagedCollection+"/batch", batch, nil)
}

// pageAcross reads half of a listing by time before a migration and the rest after it. Each document must come once.
func (r *shardRun) pageAcross(migrate func()) {
	var ids []string
	read := func(query string) (cursor string) {
		var page wire.DocumentList
		proctest.Eventually(r.tb, "a page is read", func() error {
			response, err := r.one(r.nodes).Do(context.Background(), http.MethodGet,
				pagedDocuments+"?consistency=linearizable&order=created_at&"+query, nil)
			if err != nil {
				return err
			}
			if response.Status != http.StatusOK {
				return errors.New(string(response.Body))
			}
			return response.JSON(&page)
		})
		for _, d := range page.Items {
			ids = append(ids, d.ID)
		}
		return page.NextCursor
	}
	cursor := read(fmt.Sprint("limit=", pagedCount/2))
	migrate()
	read(fmt.Sprintf("limit=%d&cursor=%s", pagedCount, cursor))
	different := len(slices.Compact(slices.Sorted(slices.Values(ids))))
	if len(ids) != pagedCount || different != pagedCount {
		r.tb.Errorf("paging across a migration gave %d documents, %d different ones; want %d",
			len(ids), different, pagedCount)
	}
}

// checkNoInternalErrors fails the run if a node has responded with 500, which none of this run's faults should cause.
// Clients retry such a response, so only the log shows it.
func (r *shardRun) checkNoInternalErrors() {
	for _, n := range r.cluster.Nodes {
		for line := range strings.Lines(n.Log()) {
			if strings.Contains(line, "a request failed") {
				r.tb.Errorf("%s had an internal error: %s", n.ID, line)
				break
			}
		}
	}
}
