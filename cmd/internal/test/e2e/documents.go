package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const Docs = "/v1/collections/e2e/docs"

// The consistency levels as query strings. %d is the index that the read must include.
var Levels = []string{
	"consistency=session&min_index=%d",
	"consistency=linearizable",
	"consistency=bounded&max_staleness=5s",
	"consistency=local",
}

func atLevel(level string, index uint64) string {
	if level == Levels[0] {
		return fmt.Sprintf(level, index)
	}
	return level
}

// Document is a document that a test wrote, and the index of the write.
type Document struct {
	ID, Content string
	Index       uint64
}

// Put creates a document.
func Put(n *proctest.Node, id, content string) Document {
	answer := n.Must(http.StatusCreated, http.MethodPut, Docs+"/"+id, map[string]any{"content": content}, nil)
	return Document{id, content, answer.Index()}
}

// TryPut writes a document once, and returns the answer, whatever its status is.
func TryPut(n *proctest.Node, id, content string) (*proctest.Answer, error) {
	return n.Do(context.Background(), http.MethodPut, Docs+"/"+id, map[string]any{"content": content})
}

// ReadBack checks that a read with this consistency level returns the document.
func ReadBack(n *proctest.Node, d Document, level string) error {
	answer, err := n.Do(context.Background(), http.MethodGet, Docs+"/"+d.ID+"?"+atLevel(level, d.Index), nil)
	if err != nil {
		return err
	}
	var got struct {
		Snippets []struct{ Content string }
	}
	if answer.Status != http.StatusOK {
		return fmt.Errorf("%s from %s with %s: status %d: %.300s", d.ID, n.ID, level, answer.Status, answer.Body)
	}
	if err := answer.JSON(&got); err != nil {
		return err
	}
	if len(got.Snippets) != 1 || got.Snippets[0].Content != d.Content {
		return fmt.Errorf("%s from %s with %s: %.300s; want %q", d.ID, n.ID, level, answer.Body, d.Content)
	}
	if level == Levels[0] && answer.Index() < d.Index {
		return fmt.Errorf("%s from %s was read at %d, before %d", d.ID, n.ID, answer.Index(), d.Index)
	}
	return nil
}

// AllDocuments returns all documents with everything that clients see, by id.
func AllDocuments(t *testing.T, n *proctest.Node) map[string]string {
	t.Helper()
	var list struct {
		Items []json.RawMessage `json:"items"`
	}
	n.Must(http.StatusOK, http.MethodGet, Docs+"?limit=1000&with_snippets=true&consistency=linearizable", nil, &list)
	all := map[string]string{}
	for _, raw := range list.Items {
		var d struct{ ID string }
		if err := json.Unmarshal(raw, &d); err != nil || all[d.ID] != "" {
			t.Fatalf("%v, or listed twice: %s", err, raw)
		}
		all[d.ID] = string(raw)
	}
	return all
}

// OwnedBy is a document of one of many owners, whose slots are spread over both shards.
func OwnedBy(i int, content string) map[string]any {
	return map[string]any{"content": content, "owner": wire.Owner{Type: "agent", ID: fmt.Sprint("a", i)}}
}

// ListAll returns the documents of all pages of a listing.
func ListAll(n *proctest.Node, collection string, query url.Values, body any) (all []wire.Document) {
	for cursor := ""; ; {
		var page wire.DocumentList
		n.Must(http.StatusOK, http.MethodPost, collection+"/list?"+query.Encode()+cursor, body, &page)
		all = append(all, page.Items...)
		if page.NextCursor == "" {
			return all
		}
		cursor = "&cursor=" + page.NextCursor
	}
}

// Fill writes documents of 4 KiB through the nodes in turn, and repeats each write until it succeeds.
func Fill(t *testing.T, nodes []*proctest.Node, prefix string, count int) []Document {
	t.Helper()
	written := make([]Document, count)
	proctest.InParallel(t, 8, count, func(i int) (err error) {
		d := Document{ID: fmt.Sprintf("%s-%d", prefix, i), Content: strings.Repeat(prefix, 4096/len(prefix))}
		for until := time.Now().Add(proctest.Timeout); time.Now().Before(until); time.Sleep(20 * time.Millisecond) {
			var answer *proctest.Answer
			answer, err = TryPut(nodes[i%len(nodes)], d.ID, d.Content)
			if err == nil && answer.Status < 300 {
				d.Index = answer.Index()
				written[i] = d
				return nil
			}
			if err == nil {
				err = fmt.Errorf("%s: status %d: %.300s", d.ID, answer.Status, answer.Body)
			}
		}
		return err
	})
	return written
}

// ReadAll checks that the node has the documents.
func ReadAll(t *testing.T, n *proctest.Node, written []Document) {
	t.Helper()
	proctest.InParallel(t, 8, len(written), func(i int) error { return ReadBack(n, written[i], Levels[0]) })
}
