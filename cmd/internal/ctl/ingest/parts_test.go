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

// smallProxy returns the URL of a proxy that refuses bodies above 1 MiB. If beforeBatch holds a function, the proxy
// calls it once, before the next batch.
func smallProxy(t *testing.T, base string, beforeBatch *atomic.Pointer[func()]) string {
	t.Helper()
	target, err := url.Parse(base)
	if err != nil {
		t.Fatal(err)
	}
	node := httputil.NewSingleHostReverseProxy(target)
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
	return proxy.URL
}

// snippets returns the JSON field "snippets", with n texts of 100 kB each.
func snippets(letter string, n int) string {
	one := fmt.Sprintf(`{"content":%q,"vector":[1,0]}`, strings.Repeat(letter, 100_000))
	return `"snippets":[` + strings.Repeat(one+",", n-1) + one + "]"
}

func TestACopyInPartsKeepsItsTime(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	proxy := smallProxy(t, base, new(atomic.Pointer[func()]))
	const created, saved = `"created_at":"1960-01-01T00:00:00Z",`, `"saved_at":"2021-01-01T00:00:00Z",`
	dir := t.TempDir()
	for _, flags := range [][]string{{"--only-missing"}, nil, nil} { // the last one repeats an import
		f := newFolder(t, proxy, fmt.Sprint("c", len(flags)), dir)
		f.Write("a.jsonl", `{"id":"a",`+created+saved+snippets("a", 12)+"}\n"+
			`{"id":"b",`+created+snippets("b", 12)+"}\n")
		wantText(t, f.Run("2 0 0 0", flags...), "written in parts")
		list := nodetest.Request(t, "POST", f.URL()+"/recall", `{"by_saved":true}`)
		var years []int
		for _, fact := range nodetest.Decode[wire.RecallResult](t, list).Facts {
			years = append(years, fact.SavedAt.Year())
		}
		if fmt.Sprint(years) != "[2021 1960]" {
			t.Errorf("%v: the copies were saved in %v", flags, years)
		}
	}
}

func TestPartsGiveTheExpiryOfOnePut(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	proxy := smallProxy(t, base, new(atomic.Pointer[func()]))
	const expiry = `"expires_at":"2999-01-01T00:00:00Z",`
	const mark = `"metadata":{"_snipdb_replaced_text":{"expires_ms":32472144000000,"own_expires_ms":%d}},`
	// One of these counts equals the number of snippets in the first part. With the last count, the import doesn't
	// change the text.
	for count := 1; count <= 12; count++ {
		f := newFolder(t, proxy, fmt.Sprint("c", count), t.TempDir())
		docs := fmt.Sprint(base, "/v1/collections/c", count, "/docs/")
		ownMs := count % 2 * 40_000_000_000_000
		for _, id := range []string{"whole", "parts"} {
			nodetest.Request(t, "PUT", docs+id, "{"+fmt.Sprintf(mark, ownMs)+expiry+snippets("a", count)+"}")
		}
		fields := expiry + snippets("a", 12)
		want := nodetest.Decode[wire.Document](t, nodetest.Request(t, "PUT", docs+"whole", "{"+fields+"}"))
		f.Write("a.jsonl", `{"id":"parts",`+fields+"}\n")
		wantText(t, importFolder(f).Messages, "written in parts")
		got := nodetest.Decode[wire.Document](t, nodetest.Request(t, "GET", docs+"parts", ""))
		if fmt.Sprint(got.ExpiresAt) != fmt.Sprint(want.ExpiresAt) {
			t.Errorf("after %d texts: it expires at %v, want %v", count, got.ExpiresAt, want.ExpiresAt)
		}
	}
}

func TestAFailedPartIsUndone(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	var beforeBatch atomic.Pointer[func()]
	f := newFolder(t, smallProxy(t, base, &beforeBatch), "c", t.TempDir())
	collection := base + "/v1/collections/c"
	nodetest.Request(t, "PUT", collection, `{"analyzer":"none","ids":"per_owner","quota":{"bytes":1500000}}`)
	f.Write("a.jsonl", `{"id":"a","owner":{"type":"user","id":"ana"},`+snippets("n", 20)+"}\n")
	const path = "/docs/a?owner_type=user&owner_id=ana"
	export := func() string { return string(nodetest.Request(t, "GET", collection+"/export?with_saved_at=true", "")) }
	nodetest.Request(t, "PUT", collection+"/docs/a", `{"content":"a namesake"}`)

	// The stored document is a former version. Appending a text would remove the expiry that it has inherited from its
	// successor.
	const mark = `"_snipdb_replaced_text":{"expires_ms":32472144000000,"own_expires_ms":0}`
	const head = `{"title":"Old","metadata":{"n":18446744073709551615,` + mark + `},` +
		`"expires_at":"2999-01-01T00:00:00Z",`
	// With an old created_at, the document's last change is later than the time of its text.
	const edited = head + `"created_at":"2020-01-01T00:00:00Z",`
	for _, old := range []string{
		"", head + snippets("o", 1) + "}", edited + snippets("e", 1) + "}", head + snippets("o", 12) + "}",
	} {
		if old != "" {
			nodetest.Request(t, "PUT", collection+path, old)
		}
		want := export()
		wantText(t, importFolder(f).Messages, "quota", "the earlier parts were undone")
		if got := export(); got != want {
			t.Errorf("the collection has %d bytes: %.400s\nwant %d bytes: %.400s", len(got), got, len(want), want)
		}
	}

	// The import is refused if the owner is above its quota, because an undo couldn't put the stored version back.
	want := export()
	nodetest.Request(t, "PUT", collection, `{"quota":{"bytes":1000000}}`)
	wantText(t, importFolder(f).Messages, "above its quota")
	if export() != want {
		t.Error("the stored version of an owner above its quota has changed")
	}
	nodetest.Request(t, "PUT", collection, `{"quota":{"bytes":1500000}}`)

	// If another writer replaces the document between two parts, the import neither appends to that version nor undoes
	// it.
	beforeBatch.Store(new(func() { nodetest.Request(t, "PUT", collection+path, "{"+snippets("r", 3)+"}") }))
	wantText(t, importFolder(f).Messages, "couldn't be undone")
	doc := nodetest.Decode[wire.Document](t, nodetest.Request(t, "GET", collection+path, ""))
	if doc.SnippetCount != 3 || doc.Snippets[0].Content[0] != 'r' {
		t.Errorf("the other writer's version has become one of %d snippets", doc.SnippetCount)
	}
}
