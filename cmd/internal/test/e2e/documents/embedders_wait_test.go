package documents

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAnImportWaitsForItsVectors(t *testing.T) {
	t.Parallel()
	m := NewModelServer(t)
	base, stop := RunningWith(t, m.Config("words")+"\ndefault-embedder: words\n", t.TempDir(), io.Discard)
	defer stop()
	lastLine := func(collection, timeout string, lines int) wire.ImportResult {
		var body strings.Builder
		for i := range lines {
			fmt.Fprintf(&body, `{"id":"d%d","content":"text %d of %d"}`+"\n", i, i, lines)
		}
		_, results := nodetest.Send(t, "POST", base+"/v1/collections/"+collection+"/import?wait=embedded", body.String(),
			"Content-Type", wire.TypeNDJSON, wire.HeaderTimeout, timeout)
		results = bytes.TrimSpace(results)
		return Decode[wire.ImportResult](t, results[bytes.LastIndexByte(results, '\n')+1:])
	}
	for _, lines := range []int{2, 2500} { // a long import also waits in between
		last := lastLine("notes", "60s", lines)
		c := Decode[wire.Collection](t, nodetest.Request(t, "GET", base+"/v1/collections/notes", ""))
		if last.Status != http.StatusOK || last.Index <= last.Revision || c.Embedded != uint64(lines) {
			t.Errorf("%d of %d texts have a vector after %+v", c.Embedded, lines, last)
		}
	}
	nodetest.Request(t, "PUT", base+"/v1/collections/words", `{"embedder":""}`)
	if last := lastLine("words", "60s", 2); last.Status != http.StatusAccepted ||
		!strings.Contains(last.Warning, "has no embedder") {
		t.Errorf("without an embedder: %+v", last)
	}
	m.Set(func(_ int, _ []string, w http.ResponseWriter) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	if last := lastLine("notes", "3s", 1); last.Status != http.StatusAccepted || last.Applied != 1 || last.Index != 0 {
		t.Errorf("while the model fails: %+v", last)
	}
}

func TestAnImportWaitsForTheVectorsOfAllShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	options := NewModelServer(t).Cluster("words")
	options.Nodes = 1
	cluster := proctest.Start(t, options)
	nodes := append(cluster.AddShard("b", 1), cluster.Nodes[0])
	const lines = 100
	for i, ids := range []string{"global", "per_owner"} {
		c := "/v1/collections/" + ids
		settings := wire.CollectionInput{Embedder: new("words"), IDs: &ids}
		nodes[i].Must(http.StatusCreated, http.MethodPut, c, settings, nil)
		var body bytes.Buffer
		for k := range lines {
			fmt.Fprintf(&body, `{"id":"d%d","content":"text %[1]d","owner":{"type":"user","id":"%[1]d"}}`+"\n", k)
		}
		var last wire.ImportResult
		nodes[i].Must(http.StatusOK, http.MethodPost, c+"/import?wait=embedded&results=errors&timeout=60s",
			body.Bytes(), &last, "Content-Type", wire.TypeNDJSON)
		var got wire.Collection
		nodes[1-i].Must(http.StatusOK, http.MethodGet, c+"?consistency=linearizable", nil, &got)
		if last.Status != http.StatusOK || got.Embedded != lines {
			t.Errorf("%s ids: %d of %d texts have a vector after %+v", ids, got.Embedded, lines, last)
		}
	}
}
