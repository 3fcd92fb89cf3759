package ingest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAFailedPartIsUndone(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	target, err := url.Parse(base)
	if err != nil {
		t.Fatal(err)
	}
	node := httputil.NewSingleHostReverseProxy(target)
	var beforeBatch atomic.Pointer[func()] // runs once
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 1<<20 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/batch") {
			if rival := beforeBatch.Swap(nil); rival != nil {
				(*rival)()
			}
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)

	f := newFolder(t, proxy.URL, "c", t.TempDir())
	collection := base + "/v1/collections/c"
	nodetest.Request(t, "PUT", collection, `{"analyzer":"none","ids":"per_owner","quota":{"bytes":1500000}}`)
	snippets := func(letter string, n int) string {
		one := fmt.Sprintf(`{"content":%q,"vector":[1,0]}`, strings.Repeat(letter, 100_000))
		return `"snippets":[` + strings.Repeat(one+",", n-1) + one + "]"
	}
	f.Write("a.jsonl", `{"id":"a","owner":{"type":"user","id":"ana"},`+snippets("n", 20)+"}\n")
	const path = "/docs/a?owner_type=user&owner_id=ana"
	export := func() string { return string(nodetest.Request(t, "GET", collection+"/export", "")) }
	nodetest.Request(t, "PUT", collection+"/docs/a", `{"content":"a namesake"}`)

	const head = `{"title":"Old","metadata":{"n":18446744073709551615},"expires_at":"2999-01-01T00:00:00Z",`
	for _, old := range []string{"", head + snippets("o", 1) + "}", head + snippets("o", 12) + "}"} {
		if old != "" {
			nodetest.Request(t, "PUT", collection+path, old)
		}
		want := export()
		wantText(t, importFolder(f).Messages, "quota", "the earlier parts were undone")
		if got := export(); got != want {
			t.Errorf("the collection has %d bytes: %.400s\nwant %d bytes: %.400s", len(got), got, len(want), want)
		}
	}

	// Above its quota, the owner couldn't get the stored version back.
	want := export()
	nodetest.Request(t, "PUT", collection, `{"quota":{"bytes":1000000}}`)
	wantText(t, importFolder(f).Messages, "above its quota")
	if export() != want {
		t.Error("the stored version of an owner above its quota has changed")
	}
	nodetest.Request(t, "PUT", collection, `{"quota":{"bytes":1500000}}`)

	// Another writer's version is neither continued nor undone.
	beforeBatch.Store(new(func() { nodetest.Request(t, "PUT", collection+path, "{"+snippets("r", 3)+"}") }))
	wantText(t, importFolder(f).Messages, "couldn't be undone")
	doc := nodetest.Decode[wire.Document](t, nodetest.Request(t, "GET", collection+path, ""))
	if doc.SnippetCount != 3 || doc.Snippets[0].Content[0] != 'r' {
		t.Errorf("the other writer's version has become one of %d snippets", doc.SnippetCount)
	}
}
