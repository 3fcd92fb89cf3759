package ingest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A slow source is no reason for a message; a cluster that doesn't answer is.
func TestImportProgress(t *testing.T) {
	r := &importRun{source: files.Source{Share: func(items int) float64 { return float64(items) / 200 }}}
	r.report = Report{Documents: 49, Snippets: 200, Bytes: 2048, Failed: 1}
	want := "49 documents, 200 snippets, 2.0KiB, 20 snippets/s, 25 %, 30s left, 1 failed"
	if got := r.line(10*time.Second, time.Time{}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	r.wait(time.Now().Add(-time.Minute))
	if got := r.line(10*time.Second, time.Time{}); got != want+", no answer from the cluster for 1m0s" {
		t.Errorf("got %q", got)
	}
	r.setSampling(true)
	if got := r.line(10*time.Second, time.Time{}); got != want+", waiting for the collection's model for 1m0s" {
		t.Errorf("during a sample, got %q", got)
	}
}

// A small file is read to its end before the first result arrives.
func TestTheProgressCountsOnlyDocumentsWithAResult(t *testing.T) {
	r := &importRun{source: files.Source{Share: func(int) float64 { return 1 }}, sent: make([]sentDocument, 3)}
	r.wait(time.Now().Add(-time.Minute))
	want := "0 documents, 0 snippets, 0B, 0 snippets/s, refused by the cluster for 1m0s"
	if got := r.line(time.Second, time.Now()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	r.report.Documents = 1
	if got := r.shareDone(); got != 0.25 {
		t.Errorf("with one of four documents, the share is %v", got)
	}
}

// The window is that of the collection's model, or of the model that a new collection gets.
func TestImportFindsTheWindow(t *testing.T) {
	for _, c := range []struct {
		status int  // of the collection
		flag   bool // --window 0
		want   int
	}{{200, false, 128}, {404, false, 512}, {403, false, files.UsualWindow}, {200, true, 0}} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", wire.TypeJSON)
			if r.URL.Path == "/v1/cluster/status" {
				embedders := []wire.Embedder{{MaxTokens: 64}, {MaxTokens: 512, Default: true}}
				_ = json.NewEncoder(w).Encode(wire.Status{Nodes: []wire.NodeStatus{{}, {Embedders: embedders}}})
				return
			}
			w.WriteHeader(c.status)
			_ = json.NewEncoder(w).Encode(wire.Collection{Embedding: &wire.Embedding{MaxTokens: 128}})
		}))
		defer node.Close()
		cl, err := client.New([]string{node.URL}, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		j := Job{Client: cl, Collection: "c", HasWindow: c.flag}
		if o, err := j.collectionOptions(t.Context()); err != nil || o.Window != c.want {
			t.Errorf("with status %d: got %d, %v; want %d", c.status, o.Window, err, c.want)
		}
	}
}

// A token for one owner learns from an empty PUT whether there is a model. A dry run must not create the collection.
func TestTheWindowWithAnOwnersToken(t *testing.T) {
	for _, c := range []struct {
		dryRun   bool
		listing  int
		embedder string
		want     int
	}{
		{true, 200, "", 0}, {false, 200, "model", files.UsualWindow},
		{true, 404, "", files.UsualWindow}, {false, 404, "", 0},
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
		mux.HandleFunc("GET /v1/collections/c/docs", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.listing)
			_ = json.NewEncoder(w).Encode(wire.DocumentList{})
		})
		mux.HandleFunc("PUT /v1/collections/c", func(w http.ResponseWriter, _ *http.Request) {
			if c.dryRun && c.listing != http.StatusOK {
				t.Error("the collection is created")
			}
			_ = json.NewEncoder(w).Encode(wire.Collection{Embedder: c.embedder})
		})
		node := httptest.NewServer(mux)
		defer node.Close()
		cl, err := client.New([]string{node.URL}, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		j := Job{Client: cl, Collection: "c", DryRun: c.dryRun}
		if o, err := j.collectionOptions(t.Context()); err != nil || o.Window != c.want {
			t.Errorf("%+v: got %d, %v", c, o.Window, err)
		}
	}
}
