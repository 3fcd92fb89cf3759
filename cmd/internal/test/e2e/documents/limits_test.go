package documents

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// onOneShardAndTwo runs a test against a single node, and against two shards of one node each.
func onOneShardAndTwo(t *testing.T, test func(t *testing.T, nodes []*proctest.Node)) {
	BuildPrograms(t)
	t.Parallel()
	for _, name := range []string{"one", "two"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := proctest.Start(t, proctest.Options{Nodes: 1})
			if name == "two" {
				c.AddShard("b", 1)
			}
			test(t, c.Nodes)
		})
	}
}

// importAll stores documents in a collection, which is given by its path.
func importAll(t *testing.T, n *proctest.Node, collection string, documents []map[string]any) {
	t.Helper()
	var lines bytes.Buffer
	for _, d := range documents {
		if err := json.NewEncoder(&lines).Encode(d); err != nil {
			t.Fatal(err)
		}
	}
	var last wire.ImportResult
	response := n.Must(http.StatusOK, http.MethodPost, collection+"/import?results=errors", lines.Bytes(), &last,
		"Content-Type", wire.TypeNDJSON)
	if last.Code != "" {
		t.Fatalf("import: %.500s", response.Body)
	}
}

func TestDocumentedLimitsCanBeReachedOnOneShardAndTwo(t *testing.T) {
	onOneShardAndTwo(t, func(t *testing.T, nodes []*proctest.Node) {
		const collection, stored = "/v1/collections/limits", snippet.MaxPage
		longest := func(i, length int) string { return fmt.Sprintf("%s%06d", strings.Repeat("ä", length/2-3), i) }
		var ids, values []string
		var owners []wire.Owner
		var documents []map[string]any
		for i := range snippet.MaxSearchIDs {
			ids, values = append(ids, longest(i, snippet.MaxIDBytes)), append(values, longest(i, 48))
		}
		for i := range stored {
			owners = append(owners, wire.Owner{Type: longest(0, snippet.MaxOwnerBytes), ID: longest(i, snippet.MaxOwnerBytes)})
			documents = append(documents, map[string]any{
				"id": ids[i], "owner": owners[i], "content": "note", "metadata": map[string]any{"v": values[i]},
			})
		}
		// The filter has the most values and the most bytes at once.
		head, tail := `{"v":{"$in":["`+strings.Join(values, `","`), `"]}}`
		filter := head + strings.Repeat("x", snippet.MaxFilterBytes-len(head)-len(tail)) + tail
		byFilter := []byte(`{"filter":` + filter + `}`)
		byIDs := map[string]any{"ids": ids[:stored]}
		search, _ := json.Marshal(map[string]any{
			"text": "note" + strings.Repeat(" ", snippet.MaxSearchText-4), "ids": ids, "owners": owners,
			"filter": json.RawMessage(filter), "limit": snippet.MaxHits,
		})

		for _, c := range []struct {
			name, path string
			body       any
			// want occurs in the response this many times.
			want  string
			times int
		}{
			{"list by ids", "/list", byIDs, `"snippet_count"`, stored},
			{"list by filter", "/list?limit=1000", byFilter, `"snippet_count"`, stored},
			{"count", "/count", byFilter, `"documents":1000,`, 1},
			{"count by groups", "/count?group_by=v", byFilter, `"value"`, snippet.MaxGroups},
			{"export", "/export", byFilter, `"snippets"`, stored},
			{"search", "/search", search, `"score"`, stored},
			{"patch", "/patch", []byte(`{"filter":` + filter + `,"metadata":{"seen":true}}`), `"updated":1000,`, 1},
			{"delete by filter", "/delete", byFilter, `"deleted":1000,`, 1},
			{"delete by ids", "/delete", byIDs, `"deleted":1000,`, 1},
		} {
			if c.name == "list by ids" || c.name == "delete by ids" {
				importAll(t, nodes[0], collection, documents)
			}
			// On a busy machine, the largest requests outlast the default deadline.
			response := nodes[len(nodes)-1].Must(http.StatusOK, http.MethodPost, collection+c.path, c.body, nil,
				wire.HeaderTimeout, "20s")
			if got := bytes.Count(response.Body, []byte(c.want)); got != c.times {
				t.Errorf("%s: %s occurs %d times, want %d: %.300s", c.name, c.want, got, c.times, response.Body)
			}
		}
		for _, query := range []url.Values{{"id": ids[:stored]}, {"filter": {filter}}} {
			nodes[0].Must(http.StatusRequestURITooLong, http.MethodGet, collection+"/docs?"+query.Encode(), nil, nil)
		}

		// An owner's token for reading can use the body forms, and sees only that owner's document.
		importAll(t, nodes[0], collection, documents[:20])
		var admin, reader wire.Token
		nodes[0].Must(http.StatusCreated, http.MethodPost, "/v1/tokens", map[string]any{"role": "admin"}, &admin)
		nodes[0].Must(http.StatusCreated, http.MethodPost, "/v1/tokens", map[string]any{"role": "read", "owner": owners[7]},
			&reader, "Authorization", "Bearer "+admin.Token)
		for _, n := range nodes {
			as := []string{"Authorization", "Bearer " + reader.Token}
			for path, want := range map[string]string{"/list": `"id":"ä`, "/export": `"id":"ä`, "/count": `"documents":1,`} {
				body := n.Must(http.StatusOK, http.MethodPost, collection+path, byFilter, nil, as...).Body
				WantText(t, string(body), want)
				if bytes.Count(body, []byte(`"metadata"`)) > 1 {
					t.Errorf("%s shows other owners' documents: %.300s", path, body)
				}
			}
			n.Must(http.StatusForbidden, http.MethodPost, collection+"/delete", byFilter, nil, as...)
		}
	})
}

// A full page of documents with large metadata doesn't fit into one message between two nodes.
func TestLargestPageOfAnotherShard(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	c.AddShard("b", 1)
	const collection = "/v1/collections/large"
	metadata := map[string]any{"v": strings.Repeat("x", snippet.OldMetadataBytes-len(`{"v":""}`))}
	var ids []string
	var documents []map[string]any
	for i := range snippet.MaxPage {
		ids = append(ids, fmt.Sprint("d", i))
		documents = append(documents, map[string]any{
			"id": ids[i], "owner": wire.Owner{Type: "agent", ID: "a"}, "metadata": metadata,
		})
	}
	importAll(t, c.Nodes[0], collection, documents)
	// Under the race detector, moving 64 MiB between two nodes takes longer than the default timeout.
	const timeout = "60s"
	pages := url.Values{"limit": {"1000"}, "timeout": {timeout}}
	for _, n := range c.Nodes { // the owner's shard is remote for one of them
		if got := len(ListAll(n, collection, pages, map[string]any{})); got != len(ids) {
			t.Errorf("%s lists %d documents", n.ID, got)
		}
		var page wire.DocumentList
		n.Must(http.StatusOK, http.MethodPost, collection+"/list?timeout="+timeout, map[string]any{"ids": ids}, &page)
		if len(page.Items) == 0 || page.Items[0].ID != ids[0] {
			t.Errorf("%s returns %d documents by id", n.ID, len(page.Items))
		}
	}
}
