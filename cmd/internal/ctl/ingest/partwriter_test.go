package ingest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// wantWhole checks that the document at a URL has count texts of one letter, and returns it.
func wantWhole(t *testing.T, url, letter string, count int) wire.Document {
	t.Helper()
	doc := nodetest.Decode[wire.Document](t, nodetest.Request(t, "GET", url, ""))
	got := ""
	for _, s := range doc.Snippets {
		got += s.Content[:1]
	}
	if want := strings.Repeat(letter, count); got != want {
		t.Errorf("the texts begin with %q, want %q", got, want)
	}
	return doc
}

func TestAPatchBetweenPartsCostsNoText(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	url := base + "/v1/collections/c/docs/a"
	var batches, refused atomic.Int32
	proxy := proxyTo(t, base, func(r *http.Request) int {
		if r.ContentLength > 1<<20 {
			return http.StatusRequestEntityTooLarge
		}
		if !strings.HasSuffix(r.URL.Path, "/batch") {
			return 0
		}
		n := batches.Add(1)
		if n%2 == 1 { // every part has one conflict
			nodetest.Request(t, "PATCH", url, fmt.Sprintf(`{"metadata":{"n":%d},"expires_at":null}`, n))
		}
		if n == refused.Load() {
			return http.StatusForbidden
		}
		return 0
	})
	f := newFolder(t, proxy, "c", t.TempDir())
	f.Write("a.jsonl", `{"id":"a","expires_at":"2999-01-01T00:00:00Z",`+snippets("o", 12)+"}\n")
	f.Run("1 0 0 0")
	if doc := wantWhole(t, url, "o", 12); string(doc.Metadata) != `{"n":5}` || doc.ExpiresAt != nil {
		t.Errorf("the patch is lost: %s, %v", doc.Metadata, doc.ExpiresAt)
	}

	// During the undo too, a patch causes a conflict before each part.
	refused.Store(batches.Load() + 3)
	f.Write("a.jsonl", `{"id":"a",`+snippets("n", 13)+"}\n")
	wantText(t, importFolder(f).Messages, "the earlier parts were undone")
	wantWhole(t, url, "o", 12)
}

func TestAnInterruptedWriteInPartsIsUndone(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	url := base + "/v1/collections/c/docs/a"
	nodetest.Request(t, "PUT", url, "{"+snippets("o", 2)+"}")
	for _, interrupted := range []int32{1, 2} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var parts atomic.Int32
		proxy := proxyTo(t, base, func(r *http.Request) int {
			if r.ContentLength > 1<<20 {
				return http.StatusRequestEntityTooLarge
			}
			if r.ContentLength < 100_000 || parts.Add(1) != interrupted {
				return 0
			}
			// The part is applied, but the import doesn't learn that.
			part, _ := http.NewRequest(r.Method, base+r.URL.RequestURI(), r.Body)
			part.Header = r.Header
			part.Close = true
			if response, err := http.DefaultClient.Do(part); err != nil {
				t.Error(err)
			} else {
				response.Body.Close()
			}
			cancel()
			return http.StatusGatewayTimeout
		})
		f := newFolder(t, proxy, "c", t.TempDir())
		f.Write("a.jsonl", `{"id":"a",`+snippets("n", 12)+"}\n")
		j, _ := newJob(f, io.Discard, nil)
		_, err := j.Import(ctx)
		wantText(t, fmt.Sprint(err), "interrupted")
		wantWhole(t, url, "o", 2)
	}
}
