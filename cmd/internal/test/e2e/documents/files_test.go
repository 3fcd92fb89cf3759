package documents

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This test runs the real server binary, because that binary also parses the uploads. It uses two shards, and a token
// that is limited to one owner. If an upload or a split write is retried at a node of the other shard, it must not be
// applied twice.
func TestUploadsWithShardsAndOwners(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	nodes := []*proctest.Node{c.Nodes[0], c.AddShard("b", 1)[0]}
	_, root := nodes[0].Credentials()
	agent := newToken(nodes[0], wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: "a1"}})
	const collection, rows = "/v1/collections/uploads", 600
	csv := "id,text\n"
	for i := range rows {
		csv += fmt.Sprintf("r%d,row number %d\n", i, i)
	}
	long := strings.Repeat("A paragraph with a few words in it.\n\n", 15_000) // more than one command
	stored := 0
	for who, token := range map[string]string{"root": root, "agent": agent} {
		as := func(key string) []string {
			return []string{"Authorization", "Bearer " + token, wire.HeaderIdempotencyKey, key}
		}
		var counts [2]int
		for attempt, n := range nodes {
			var table, text wire.FileResult
			var doc wire.Document
			files := collection + "/files?id_prefix=" + who + "-&name="
			n.Must(http.StatusOK, http.MethodPost, files+"a.csv", []byte(csv), &table, as("table")...)
			n.Must(http.StatusOK, http.MethodPost, files+"a.txt", []byte(long), &text, as("text")...)
			n.Must(http.StatusOK, http.MethodPost, collection+"/docs/"+who+"-a.txt/snippets",
				wire.SnippetsInput{Content: wire.Content{long[:50_000]}, Split: true}, nil, as("append")...)
			if attempt == 0 {
				n.Must(http.StatusNoContent, http.MethodDelete, collection+"/docs/"+who+"-r599",
					nil, nil, as("delete")...)
			}
			n.Must(http.StatusOK, http.MethodGet, collection+"/docs/"+who+"-a.txt?consistency=linearizable",
				nil, &doc, as("-")...)
			counts[attempt] = doc.SnippetCount
			isWhole := table.Documents == rows && text.Documents == 1 && doc.SnippetCount >= text.Snippets+2
			if !isWhole || (doc.Owner != nil) != (who == "agent") {
				t.Errorf("%s at %s: %d rows; %+v; %d snippets of %v",
					who, n.ID, table.Documents, text, doc.SnippetCount, doc.Owner)
			}
		}
		stored += rows // one row was deleted, and the text added
		var count wire.CountResult
		nodes[0].Must(http.StatusOK, http.MethodGet, collection+"/count?consistency=linearizable", nil, &count)
		if count.Documents != stored || counts[0] != counts[1] {
			t.Errorf("%s: %d documents, want %d; snippets before and after the retry: %v",
				who, count.Documents, stored, counts)
		}
	}
}
