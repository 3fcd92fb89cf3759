package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// Pages with snippets have a size limit. Together they contain every document.
func TestListWithSnippets(t *testing.T) {
	n := startNode(t, nil)
	text := strings.Repeat("x", 200_000)
	const documents = 30 // 6 MB of text: two pages
	for i := range documents {
		n.want(t, 201, nil, "PUT", fmt.Sprintf("/v1/collections/c/docs/d%02d", i),
			`{"snippets":[{"content":"`+text+`"},{"content":"small","vector":[3,4],"model":"m"}]}`)
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/empty", `{}`)
	seen, pages := 0, 0
	for cursor := ""; ; pages++ {
		var page wire.DocumentList
		a := n.want(t, 200, &page, "GET", "/v1/collections/c/docs?with_snippets=true&with_embeddings=base64"+cursor, "")
		if len(a.body) > contentPageBytes+300_000 {
			t.Errorf("page %d has %d bytes", pages, len(a.body))
		}
		for _, d := range page.Items {
			if want := fmt.Sprintf("d%02d", seen); seen < documents &&
				(d.ID != want || len(d.Snippets) != 2 || d.Snippets[0].Content != text || d.Snippets[1].VectorBase64 == "") {
				t.Fatalf("document %d is %s with %d snippets", seen, d.ID, len(d.Snippets))
			}
			seen++
		}
		if page.NextCursor == "" {
			break
		}
		cursor = "&cursor=" + page.NextCursor
	}
	if seen != documents+1 || pages < 1 {
		t.Errorf("%d documents in %d pages", seen, pages+1)
	}
	n.want(t, 400, nil, "GET", "/v1/collections/c/docs?with_embeddings=true", "")
}

// An import of an export gives the same documents.
func TestImportOfAnExport(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/a/docs/1",
		`{"owner":{"type":"u","id":"1"},"title":"<T> ü","metadata":{"n":1.50},`+
			`"created_at":"2020-01-02T03:04:05.678Z","snippets":[{"content":"one","vector":[3,4],"model":"m"},{"content":"two"}]}`)
	n.want(t, 201, nil, "PUT", "/v1/collections/a/docs/2", `{"content":"`+strings.Repeat("y", 250_000)+`"}`)
	n.want(t, 201, nil, "PUT", "/v1/collections/a/docs/3", `{}`)
	export := n.want(t, 200, nil, "GET", "/v1/collections/a/export", "")
	if lines := bytes.Count(export.body, []byte("\n")); lines != 3 ||
		export.header.Get("Content-Type") != wire.TypeNDJSON {
		t.Fatalf("%d lines of %s", lines, export.header.Get("Content-Type"))
	}
	n.want(t, 200, nil, "POST", "/v1/collections/b/import", string(export.body), "Content-Type", wire.TypeNDJSON)
	again := n.want(t, 200, nil, "GET", "/v1/collections/b/export", "")
	if !bytes.Equal(again.body, export.body) {
		t.Errorf("exported, imported and exported again:\n%.600s\nwas\n%.600s", again.body, export.body)
	}
	var d wire.Document
	n.want(t, 200, &d, "GET", "/v1/collections/b/docs/1", "")
	if want := time.Date(2020, 1, 2, 3, 4, 5, 678e6, time.UTC); !d.CreatedAt.Equal(want) || d.UpdatedAt.Equal(want) {
		t.Errorf("created %v, updated %v", d.CreatedAt, d.UpdatedAt)
	}
	rest := n.want(t, 200, nil, "GET", "/v1/collections/a/export?after=1&owner_type=u&owner_id=1", "")
	if len(rest.body) != 0 {
		t.Errorf("after the only document of the owner there is %s", rest.body)
	}
	rest = n.want(t, 200, nil, "GET", "/v1/collections/a/export?after=2", "")
	if !bytes.HasPrefix(rest.body, []byte(`{"id":"3"`)) {
		t.Errorf("after 2 there is %.100s", rest.body)
	}
}

func TestUpdatedSince(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	n := startNode(t, func(o *settings) { o.Now = func() time.Time { return now } })
	for _, id := range []string{"c", "b", "a"} {
		n.want(t, 201, nil, "PUT", "/v1/collections/x/docs/"+id, `{}`)
		now = now.Add(time.Second)
	}
	for query, want := range map[string]string{
		"updated_since=2026-01-01T00:00:01Z":                                            "a b",
		"updated_since=2026-01-01T00:00:00.0005Z":                                       "a b",
		"updated_before=2026-01-01T00:00:01Z":                                           "c",
		"updated_since=2026-01-01T01:00:01%2B01:00&updated_before=2026-01-01T00:00:02Z": "b",
	} {
		var list wire.DocumentList
		n.want(t, 200, &list, "GET", "/v1/collections/x/docs?order=id&"+query, "")
		var ids []string
		for _, d := range list.Items {
			ids = append(ids, d.ID)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	if p := n.want(t, 400, nil, "GET", "/v1/collections/x/docs?updated_since=yesterday",
		"").problem(t); !strings.Contains(p.Detail, "2026-01-31T12:00:00Z") {
		t.Errorf("%+v", p)
	}
}

// A deletion by filter deletes what matches and nothing else, and can be replayed.
func TestDeleteByFilter(t *testing.T) {
	n := startNode(t, nil)
	for i, lang := range []string{"en", "de", "en", "en"} {
		n.want(t, 201, nil, "PUT", fmt.Sprintf("/v1/collections/c/docs/%d", i), `{"metadata":{"lang":"`+lang+`"}}`)
	}
	const path = "/v1/collections/c/docs"
	// A document that changes before the deletion is applied is not deleted.
	changed := false
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if found := c.GetMutation().GetDeleteDocuments(); found != nil && !changed {
			changed = true
			found.Documents[0].Revision--
		}
		return nil
	}
	var gone wire.DeleteDocumentsResult
	n.want(t, 200, &gone, "DELETE", path+"?metadata.lang=en", "", wire.HeaderIdempotencyKey, "k")
	if gone.Deleted != 2 {
		t.Errorf("%+v", gone)
	}
	n.want(t, 200, &gone, "DELETE", path+"?metadata.lang=en", "", wire.HeaderIdempotencyKey, "k")
	if gone.Deleted != 2 {
		t.Errorf("replayed: %+v", gone)
	}
	if p := n.want(t, 422, nil, "DELETE", path+"?metadata.lang=de",
		"", wire.HeaderIdempotencyKey, "k").problem(t); p.Code != wire.CodeKeyReused {
		t.Errorf("another filter under the same key: %+v", p)
	}
	var left wire.DocumentList
	n.want(t, 200, &left, "GET", path, "")
	if len(left.Items) != 2 {
		t.Errorf("left: %+v", left)
	}
	n.want(t, 400, nil, "DELETE", path, "")
	n.want(t, 404, nil, "DELETE", "/v1/collections/none/docs?metadata.lang=en", "")
}

// The client of an interrupted export gets an error.
func TestInterruptedExport(t *testing.T) {
	testenv.Long(t)
	n := startNode(t, nil)
	text := strings.Repeat("x", 250_000)
	for i := range 200 {
		n.want(t, 201, nil, "PUT", fmt.Sprintf("/v1/collections/c/docs/%03d", i), `{"content":"`+text+`"}`)
	}
	resp, err := n.client.Get(n.url + "/v1/collections/c/export")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatal(resp.Status)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- n.server.Shutdown(t.Context()) }()
	<-n.server.running.Done()
	dec, documents := json.NewDecoder(resp.Body), 0
	for err == nil {
		var d wire.DocumentInput
		if err = dec.Decode(&d); err == nil {
			documents++
		}
	}
	if !strings.Contains(err.Error(), "unexpected EOF") || documents >= 200 {
		t.Errorf("%d documents, then %v", documents, err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}
