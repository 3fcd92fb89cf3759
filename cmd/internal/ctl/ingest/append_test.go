package ingest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// smallNode returns a URL at which a node seems to take at most 1 MiB. It calls beforeBatch with the number of each
// batch, and drops the batch if that returns false.
func smallNode(t *testing.T, base string, beforeBatch func(n int32) bool) string {
	t.Helper()
	target, err := url.Parse(base)
	if err != nil {
		t.Fatal(err)
	}
	node := httputil.NewSingleHostReverseProxy(target)
	var batches atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.ContentLength > 1<<20:
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			_ = json.NewEncoder(w).Encode(wire.Problem{Code: wire.CodeBodyTooLarge, Outcome: "not_applied"})
		case strings.HasSuffix(r.URL.Path, "/batch") && !beforeBatch(batches.Add(1)):
			w.WriteHeader(http.StatusBadGateway)
		default:
			node.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// largeLine returns the line of an export with 12 texts of 100 kB. The document is a former version of a fact, which
// an append would cost its inherited expiry.
func largeLine(letter string) string {
	snippets := make([]string, 12)
	for i := range snippets {
		snippets[i] = fmt.Sprintf(`{"content":"%d %s","vector":[1,0]}`, i, strings.Repeat(letter, 100_000))
	}
	return `{"id":"a","owner":{"type":"user","id":"ana"},"title":"Chat","metadata":{"n":18446744073709551615,` +
		`"_snipdb_replaced_text":{"expires_ms":32472144000000,"own_expires_ms":0}},` +
		`"created_at":"2020-01-01T00:00:00Z","saved_at":"2021-01-01T00:00:00Z","expires_at":"2999-01-01T00:00:00Z",` +
		`"snippets":[` + strings.Join(snippets, ",") + "]}\n"
}

func TestAnExportsDocumentThatIsTooLargeForTheNodes(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	const path = "/docs/a?owner_type=user&owner_id=ana"
	count := 0
	// start returns a folder with largeLine, and the direct URL of its new collection.
	start := func(t *testing.T, through string) (*foldertest.Folder, string) {
		count++
		f := newFolder(t, through, fmt.Sprint("c", count), exportOf(t, "{}", largeLine("a")))
		collection := base + "/v1/collections/" + f.Collection
		nodetest.Request(t, "PUT", collection, `{"analyzer":"none","ids":"per_owner","embedder":""}`)
		return f, collection
	}
	export := func(collection string) string {
		return string(nodetest.Request(t, "GET", collection+"/export?with_saved_at=true", ""))
	}
	wantExport := func(t *testing.T, collection, want string) {
		t.Helper()
		if got := export(collection); got != want {
			t.Errorf("the collection has %d bytes: %.400s\nwant %d bytes: %.400s", len(got), got, len(want), want)
		}
	}
	always := func(int32) bool { return true }
	f, collection := start(t, base)
	f.Run("1 0 0 0")
	afterOnePut := export(collection)

	for again, flags := range map[string][]string{"1 0 0 0": nil, "0 1 0 0": {"--only-missing"}} {
		t.Run(fmt.Sprint("a repetition completes it", flags), func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			f, collection := start(t, smallNode(t, base, func(n int32) bool {
				if n == 2 {
					interrupt()
				}
				return n != 2
			}))
			j, _ := newJob(f, io.Discard, flags)
			report, _ := j.Import(ctx)
			wantText(t, fmt.Sprint(report.Notes), "repeat the import")
			wantText(t, export(collection), `"_import_incomplete":"6 of 12`)
			f.Run("1 0 0 0", flags...)
			wantExport(t, collection, afterOnePut)
			f.Run(again, flags...)
			wantExport(t, collection, afterOnePut)
		})
	}
	t.Run("it replaces nothing, and continues no other document", func(t *testing.T) {
		f, collection := start(t, smallNode(t, base, always))
		f.Run("1 0 0 0")
		nodetest.Request(t, "DELETE", collection+"/docs/a/snippets/11?owner_type=user&owner_id=ana", "")
		want := export(collection)
		wantText(t, f.Run("0 0 0 1"), "delete that one first")
		wantText(t, f.Run("0 0 0 0", "--only-missing"), "differs in text")
		wantExport(t, collection, want)
	})
	t.Run("a patch in between costs no text, and stays", func(t *testing.T) {
		var f *foldertest.Folder
		var collection string
		f, collection = start(t, smallNode(t, base, func(n int32) bool {
			if n%2 == 1 {
				nodetest.Request(t, "PATCH", collection+path, `{"metadata":{"tag":1}}`)
			}
			return true
		}))
		f.Run("1 0 0 0")
		wantExport(t, collection, strings.Replace(afterOnePut, `551615}`, `551615,"tag":1}`, 1))
	})
	t.Run("another writer's append stays the last", func(t *testing.T) {
		var f *foldertest.Folder
		var collection string
		f, collection = start(t, smallNode(t, base, func(int32) bool {
			nodetest.Request(t, "POST", collection+"/docs/a/snippets?owner_type=user&owner_id=ana", `{"content":"hi"}`)
			return true
		}))
		f.Run("0 0 0 1")
		wantText(t, export(collection), `"content":"hi"}]`)
	})
	t.Run("a quota leaves no part of it", func(t *testing.T) {
		f, collection := start(t, smallNode(t, base, always))
		nodetest.Request(t, "PUT", collection, `{"quota":{"bytes":800000}}`)
		wantText(t, f.Run("0 0 0 1"), "quota")
		wantExport(t, collection, "")
	})
	t.Run("a proxy's limit refuses it whole", func(t *testing.T) {
		f, collection := start(t, proxyTo(t, base, func(r *http.Request) int {
			if r.ContentLength > 1<<20 {
				return http.StatusRequestEntityTooLarge
			}
			return 0
		}))
		wantText(t, f.Run("0 0 0 1"), "client_max_body_size")
		wantText(t, f.Run("0 0 0 1", "--only-missing"), "client_max_body_size")
		wantExport(t, collection, "")
	})
}
