package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
)

// The text index isn't replicated state, but an older release still has to read it: the index is sent in snapshots, and
// a downgraded node finds it on its disk. The old release in this test is the last one with a different index format.
//
//test:older
func TestUpgradeKeepsTheTextIndexReadableForAnOlderRelease(t *testing.T) {
	skipIfShort(t)
	old, next := proctest.Release(t, fifthRelease), proctest.Binary(t, "snipdb")
	t.Parallel()
	c := proctest.Start(t, proctest.Options{
		Args: []string{"--trailing-log-bytes", "16KiB"},
		NodeArgs: func(n *proctest.Node) []string {
			n.Binary = old
			return nil
		},
	})
	replace := func(n *proctest.Node, server string) {
		n.Stop()
		n.Binary = server
		n.Start()
		n.WaitReady()
	}
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	writeSegment(t, c, 1, c.Nodes...)
	replace(n1, next)
	replace(n2, next)
	wantSegmentsFound(t, n2, 1)

	n3.Stop()
	writeSegment(t, c, 2, n1, n2)
	for _, n := range []*proctest.Node{n1, n2} {
		n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
	}
	n3.Start()
	n3.WaitLog("snapshot installed")
	n3.WaitReady()
	wantSegmentsFound(t, n3, 2)
	replace(n1, old)
	wantSegmentsFound(t, n1, 2)

	replace(n1, next)
	replace(n3, next)
	proctest.Eventually(t, "the level has risen", func() error { return hasLevel(n1, storage.FormatLevel) })
	writeSegment(t, c, 3, c.Nodes...)
	replace(n1, next)
	wantSegmentsFound(t, n1, 3)
	if code, out := snipctl(t, c.Nodes, "check", "consistency", "--deep"); code != 0 {
		t.Errorf("the deep check exits with %d: %s", code, out)
	}
}

// segmentDocuments is how many documents of 512 snippets fill one segment of the text index.
const segmentDocuments = 32

// segmentWord is the id of a document, and the text of its snippets.
func segmentWord(segment, document int) string { return fmt.Sprint(1000*segment + document) }

// writeSegment writes enough documents to fill the n-th segment of the text index, and waits until the nodes have
// written that segment. It then deletes the first of these documents.
func writeSegment(t *testing.T, c *proctest.Cluster, n int, nodes ...*proctest.Node) {
	t.Helper()
	const docs = "/v1/collections/words/docs/"
	leader := c.LeaderOf(nodes)
	var written uint64
	for i := range segmentDocuments {
		word := segmentWord(n, i)
		body := map[string]any{"content": strings.Fields(strings.Repeat(word+" ", 512))}
		written = leader.Must(http.StatusCreated, http.MethodPut, docs+word, body, nil).Index()
	}
	for _, node := range nodes {
		node.WaitApplied(written)
		proctest.Eventually(t, node.ID+" has written the segment", func() error {
			// Without a search, the node would let its delta grow for two more minutes.
			query := map[string]any{"text": segmentWord(n, 0), "limit": 1}
			node.Must(http.StatusOK, http.MethodPost, "/v1/collections/words/search?consistency=local", query, nil)
			if node.Metric(`snipdb_storage_word_segments{group="default"}`) < float64(n) {
				return errors.New("its texts are still in the delta")
			}
			return nil
		})
	}
	deleted := leader.Must(http.StatusNoContent, http.MethodDelete, docs+segmentWord(n, 0), nil, nil)
	for _, node := range nodes {
		node.WaitApplied(deleted.Index())
	}
}

// wantSegmentsFound checks that n finds each document that writeSegment has written and not deleted, and that n hasn't
// had to rebuild its text index.
func wantSegmentsFound(t *testing.T, n *proctest.Node, segments int) {
	t.Helper()
	for segment := 1; segment <= segments; segment++ {
		for i := range segmentDocuments {
			word := segmentWord(segment, i)
			var result struct{ Hits []wire.Hit }
			query := map[string]any{"text": word, "limit": 1}
			n.Must(http.StatusOK, http.MethodPost, "/v1/collections/words/search?consistency=local", query, &result)
			if found := len(result.Hits) > 0; found != (i > 0) {
				t.Fatalf("%s finds %+v for %s", n.ID, result.Hits, word)
			}
		}
	}
	if strings.Contains(n.Log(), "rebuilding the text index") {
		t.Errorf("%s couldn't use its text index", n.ID)
	}
}
