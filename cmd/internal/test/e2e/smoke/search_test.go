package smoke

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// search returns the ids of the documents that match a text. The node must have applied the index.
func search(n *proctest.Node, text string, index uint64) ([]string, error) {
	path := fmt.Sprintf("/v1/collections/e2e/search?consistency=session&min_index=%d", index)
	answer, err := n.Do(context.Background(), http.MethodPost, path,
		wire.SearchInput{Text: text})
	if err != nil {
		return nil, err
	}
	var out wire.SearchResult
	if answer.Status != http.StatusOK {
		return nil, fmt.Errorf("a search for %q at %s: status %d: %.300s", text, n.ID, answer.Status, answer.Body)
	}
	if err := answer.JSON(&out); err != nil {
		return nil, err
	}
	ids := []string{}
	for _, hit := range out.Hits {
		ids = append(ids, hit.ID)
	}
	return ids, nil
}

// reindexUnderLoad changes the analyzer of a collection while clients write to it and search it on every
// node.
func reindexUnderLoad(t *testing.T, c *proctest.Cluster) {
	runner := Put(c.Nodes[0], "runner", "ella estaba corriendo")
	want := func(text string, ids ...string) error {
		for _, n := range c.Nodes {
			got, err := search(n, text, runner.Index)
			if err == nil && fmt.Sprint(got) != fmt.Sprint(ids) {
				err = fmt.Errorf("%s finds %v for %q, want %v", n.ID, got, text, ids)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	if err := want("correr"); err != nil {
		t.Fatal(err)
	}
	c.Nodes[1].Must(http.StatusConflict, http.MethodPut, "/v1/collections/e2e",
		map[string]any{"analyzer": "spanish"}, nil)

	writes := NewFlood(c.Nodes[0])
	done := make(chan struct{})
	searches := 0
	var load sync.WaitGroup
	stop := writes.Start("meanwhile", 4)
	load.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			if err := want("corriendo", "runner"); err != nil {
				t.Error(err)
				return
			}
			searches++
		}
	})
	if code, out := Snipctl(t, c.Nodes, "collection", "reindex", "e2e", "--analyzer", "spanish", "--wait"); code != 0 {
		t.Errorf("snipctl: code %d: %s", code, out)
	}
	if err := want("correr", "runner"); err != nil { // --wait waits for every node
		t.Error(err)
	}
	close(done)
	load.Wait()
	stop()
	writes.Report(t, "during the reindex")
	if searches == 0 || len(writes.Accepted) == 0 {
		t.Errorf("during the reindex %d searches and %d writes succeeded", searches, len(writes.Accepted))
	}
	late := Put(c.Nodes[2], "late", "otros corren también")
	runner.Index = late.Index
	if err := want("corres", "late", "runner"); err != nil {
		t.Error(err)
	}
}
