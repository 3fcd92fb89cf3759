package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// A deletion or update by filter may take many requests. Together they read each non-matching document only twice,
// instead of once per request.
func TestSweepsGoOnWhereTheyEnded(t *testing.T) {
	testenv.Long(t)
	const documents = 4*snippet.MaxOwnerDelete + 600
	for _, sweep := range []struct{ method, body string }{
		{http.MethodDelete, ""},
		{http.MethodPatch, `{"metadata":{"seen":true}}`},
	} {
		t.Run(sweep.method, func(t *testing.T) {
			n := startNode(t, nil)
			for from := 0; from < documents; from += 500 {
				putDocuments(t, n, from, min(from+500, documents))
			}
			scans := 0
			n.onList = func(q snippet.ListQuery, _ *snippet.ListPage) {
				if q.Cursor == "" {
					scans++
				}
			}
			path := notes + "/docs?filter=" + url.QueryEscape(`{"odd":1}`)
			changed, requests := 0, 0
			for more := true; more; requests++ {
				var result struct {
					wire.DeleteDocumentsResult
					Updated int `json:"updated"`
				}
				n.want(t, 200, &result, sweep.method, path, sweep.body)
				changed += result.Deleted + result.Updated
				more = result.More
			}
			if changed != documents/2 || requests < 3 || scans != 2 {
				t.Errorf("%d of %d documents changed in %d requests, which began %d times at the oldest, want 2",
					changed, documents/2, requests, scans)
			}
		})
	}
}

// A document may get a time before the place where the last request ended, from a clock that is slow.
func TestSweepsMissNothing(t *testing.T) {
	n := startNode(t, nil)
	for from := 0; from < 2*snippet.MaxOwnerDelete; from += 500 {
		putDocuments(t, n, from, from+500)
	}
	path := notes + "/docs?filter=" + url.QueryEscape(`{"odd":{"$in":[0,1]}}`)
	var result wire.DeleteDocumentsResult
	n.want(t, 200, &result, "DELETE", path, "")
	n.now = func() time.Time { return time.Now().Add(-time.Hour) }
	putDocuments(t, n, 0, 10)
	for result.More {
		n.want(t, 200, &result, "DELETE", path, "")
	}
	var count wire.CountResult
	n.want(t, 200, &count, "GET", notes+"/count", "")
	if count.Documents != 0 {
		t.Errorf("%d documents are left", count.Documents)
	}
}

func putDocuments(t *testing.T, n *node, from, to int) {
	t.Helper()
	var lines strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&lines, `{"op":"put_doc","id":"d%d","doc":{"metadata":{"odd":%d}}},`, i, i%2)
	}
	n.want(t, 200, nil, "POST", notes+"/batch", `{"operations":[`+strings.TrimSuffix(lines.String(), ",")+`]}`)
}

// A sweep ends even if half the time of a request isn't enough to read all documents.
func TestLongSweepsEnd(t *testing.T) {
	n := startNode(t, nil)
	for from := 0; from < 3*snippet.MaxOwnerDelete; from += 500 {
		putDocuments(t, n, from, from+500)
	}
	ctx := context.Background() // it has no deadline, so each page is the last
	o := n.server.writer.Begin(ctx, write.Request{Collection: "notes"})
	for requests := 1; ; requests++ {
		result, err := o.PatchByFilter(ctx, snippet.ListQuery{}, nil, []byte(`{"absent":null}`))
		if err != nil || requests > 10 || result.GetUpdated() > 0 {
			t.Fatalf("request %d: %v, %+v", requests, err, result)
		}
		if !result.GetMore() {
			return
		}
	}
}

// The command's scope routes a write of listed documents to their owner's shard.
func TestWritesOfOneOwnersListedDocumentsHaveAScope(t *testing.T) {
	n := startNode(t, nil)
	var scopes []string
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if m := c.GetMutation(); m.GetDeleteDocuments() != nil || m.GetPatchDocuments() != nil {
			scopes = append(scopes, c.GetScope().GetId())
		}
		return nil
	}
	const docs, ana = "/v1/collections/c/docs?", "&owner_type=user&owner_id=ana"
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "{}")
	n.upload(t, "name=a.csv&sync=true"+ana, "id,text\n1,one\n")
	n.want(t, 200, nil, "PATCH", docs+"metadata.k=v"+ana, `{"metadata":{"a":1}}`)
	n.want(t, 200, nil, "DELETE", docs+"metadata.k=v"+ana, "")
	n.want(t, 200, nil, "DELETE", docs+"id=1"+ana, "")
	n.want(t, 200, nil, "DELETE", docs+"metadata.k=v", "")
	if got := strings.Join(scopes, ","); got != "ana,ana,ana," {
		t.Errorf("the scopes are %q", got)
	}
}
