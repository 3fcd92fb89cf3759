package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// lateVectors is a transport that ends a node's wait for vectors at once. Before each read, one of ann's texts gets
// its vector.
type lateVectors struct {
	t *testing.T
	n *node
}

func (l lateVectors) RoundTrip(r *http.Request) (*http.Response, error) {
	waits := r.URL.Query().Has(wire.ParamWait)
	if !waits && r.URL.Query().Has(wire.ParamWithSnippets) {
		l.embedOne()
	}
	response, err := l.n.client.Do(r)
	if err == nil {
		response.Header.Del(wire.HeaderWarning) // the node hasn't waited, because the collection has no embedder
		response.Header.Del(wire.HeaderWarningCodes)
	}
	return response, err
}

// embedOne stores a vector for one of ann's texts. It returns false if they all have one already.
func (l lateVectors) embedOne() bool {
	const ann = "owner_type=user&owner_id=ann"
	var list wire.DocumentList
	l.n.want(l.t, 200, &list, "GET", "/v1/collections/c/docs?with_snippets=true&"+ann, "")
	for _, doc := range list.Items {
		for _, s := range doc.Snippets {
			if !s.Embedded {
				id := strings.ReplaceAll(doc.ID, "/", "%2F")
				path := fmt.Sprintf("/v1/collections/c/docs/%s/snippets/%d?%s", id, s.Index, ann)
				l.n.want(l.t, 200, nil, "PATCH", path, `{"vector":[1,0]}`)
				return true
			}
		}
	}
	return false
}

func TestTheClientWaitsForTheVectorsOfItsOwnDocuments(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"per_owner"}`)
	n.upload(t, "name=f.jsonl", ownedRows("bob/x/a -/x/a bob/b")) // these namesakes never get vectors
	transport := lateVectors{t, n}
	cl, err := client.New([]string{n.url}, client.Options{
		HTTPClient: &http.Client{Transport: transport}, NoDiscovery: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	check := func(result any, meta client.Meta, err error) int {
		t.Helper()
		if err != nil || meta.Warning != "" || transport.embedOne() {
			t.Fatalf("%T has come before its vectors: %+v, %v", result, meta, err)
		}
		// The client's next read, perhaps on another node, must see the vectors.
		newest := n.do(t, "GET", "/v1/collections/c", "").header.Get(wire.HeaderIndex)
		if fmt.Sprint(meta.Index) != newest {
			t.Errorf("%T has the index %d, and its vectors %s", result, meta.Index, newest)
		}
		return meta.Status
	}
	ctx := t.Context()
	ann := client.OwnedBy(&wire.Owner{Type: "user", ID: "ann"})
	wait := client.WaitEmbedded()
	doc := wire.DocumentInput{Snippets: []wire.SnippetInput{{Content: "one"}, {Content: "two"}}}
	if status := check(cl.PutDocument(ctx, "c", "x/a", doc, ann, wait)); status != http.StatusCreated {
		t.Errorf("a new document has the status %d", status)
	}
	check(cl.PutSnippet(ctx, "c", "x/a", 0, wire.SnippetInput{Content: "three"}, ann, wait))
	check(cl.AppendSnippets(ctx, "c", "x/a", wire.SnippetsInput{Snippets: doc.Snippets}, ann, wait))
	check(cl.Batch(ctx, "c", []wire.Operation{{Op: wire.OpPutDoc, ID: "b", Doc: &doc}}, ann, wait))
	check(cl.Remember(ctx, "c", wire.RememberInput{Text: "Ann likes tea."}, ann, wait))
	file := client.File{Name: "g.jsonl", Data: []byte(ownedRows("ann/b ann/c")), Replace: true}
	check(cl.ImportFile(ctx, "c", file, wait))
	file = client.File{Name: "h.jsonl", Data: []byte(ownedRows("-/x/a")), Replace: true}
	check(cl.ImportFile(ctx, "c", file, ann, wait, client.IdempotencyKey("own")))
}
