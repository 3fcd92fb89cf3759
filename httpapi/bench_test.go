package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// embeddingsJSON is a body with the vectors of ten snippets of dimension 1,024.
func embeddingsJSON() []byte {
	var b strings.Builder
	b.WriteString(`{"model":"m","embeddings":[`)
	for i := range 10 {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, `{"index":%d,"vector":[0.5`, i)
		for j := range 1023 {
			fmt.Fprintf(&b, ",%.8f", float64(j)/1000-0.5)
		}
		b.WriteString("]}")
	}
	b.WriteString("]}")
	return []byte(b.String())
}

// BenchmarkDecodeEmbeddings measures the decoding and checking of ten vectors with 1,024 dimensions.
func BenchmarkDecodeEmbeddings(b *testing.B) {
	body := embeddingsJSON()
	b.SetBytes(int64(len(body)))
	b.ReportAllocs()
	for b.Loop() {
		var in write.EmbeddingsBody
		if err := jsonbody.Decode(b.Context(), body, &in); err != nil {
			b.Fatal(err)
		}
		if _, err := new(write.Builder).PutEmbeddings("d", in.Model, in.Embeddings); err != nil {
			b.Fatal(err)
		}
	}
}

// instant answers every command at once.
type instant struct{ *backend }

func (instant) ProposeFor(_ context.Context, _ contract.Write, c *command.Command) (*command.Result, error) {
	put := c.GetMutation().GetPutDocument()
	doc := &command.ResultDocument{Collection: "c", Id: put.GetId(), Revision: 7, CreatedMs: 1, UpdatedMs: 1, SnippetCount: 1}
	return &command.Result{Outcome: command.Outcome_UPDATED, Index: 7, Term: 1, Document: doc}, nil
}

// BenchmarkPutDocument measures what this package does for a write: everything but net/http and
// the cluster.
func BenchmarkPutDocument(b *testing.B) {
	n := startNode(b, nil)
	n.server.backend = instant{n.backend}
	n.server.connectOperations()
	body := []byte(`{"content":["` + strings.Repeat("word ", 200) + `"]}`)
	b.ReportAllocs()
	for b.Loop() {
		w := n.server.ask(http.MethodPut, "/v1/collections/c/docs/d1", body, "Content-Type", wire.TypeJSON)
		if w.Code != http.StatusOK {
			b.Fatal(w.Body)
		}
	}
}

// BenchmarkGetDocument measures a local read without net/http and the cluster.
func BenchmarkGetDocument(b *testing.B) {
	n := startNode(b, nil)
	n.want(b, http.StatusCreated, nil, http.MethodPut, "/v1/collections/c", "")
	doc := `{"content":["` + strings.Repeat("word ", 200) + `"]}`
	n.want(b, http.StatusCreated, nil, http.MethodPut, "/v1/collections/c/docs/d1", doc)
	b.ReportAllocs()
	for b.Loop() {
		w := n.server.ask(http.MethodGet, "/v1/collections/c/docs/d1?consistency=local", nil)
		if w.Code != http.StatusOK {
			b.Fatal(w.Body)
		}
	}
}
