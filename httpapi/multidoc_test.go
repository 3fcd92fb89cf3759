package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const notes = "/v1/collections/notes"

func idsOf(items []wire.Document) (ids []string) {
	for _, d := range items {
		ids = append(ids, d.ID)
	}
	return ids
}

func TestManyIDs(t *testing.T) {
	n := startNode(t, nil)
	text := strings.Repeat("x", 900<<10)
	for i := range 8 {
		n.want(t, 201, nil, "PUT", fmt.Sprintf("%s/docs/d%d", notes, i), `{"content":["`+text+`"]}`)
	}
	var page wire.DocumentList
	n.want(t, 200, &page, "GET", notes+"/docs?id=d3&id=none&id=d1&id=d3", "")
	if got := idsOf(page.Items); !slices.Equal(got, []string{"d3", "d1"}) || page.NextCursor != "" {
		t.Errorf("found %q, then %q", got, page.NextCursor)
	}
	const all = "/docs?with_snippets=true&id=d7&id=d6&id=none&id=d5&id=d4&id=d3&id=d2&id=d1&id=d0"
	var ids []string
	for cursor, pages := "", 1; ; pages++ {
		var page wire.DocumentList
		n.want(t, 200, &page, "GET", notes+all+cursor, "")
		ids = append(ids, idsOf(page.Items)...)
		if page.NextCursor == "" {
			if pages != 2 || strings.Join(ids, "") != "d7d6d5d4d3d2d1d0" {
				t.Errorf("%d pages with %q", pages, ids)
			}
			break
		}
		cursor = "&cursor=" + page.NextCursor
	}
	var deleted wire.DeleteDocumentsResult
	n.want(t, 200, &deleted, "DELETE", notes+"/docs?id=d3&id=none&id=d1", "")
	if deleted.Deleted != 2 || deleted.More {
		t.Errorf("deleted %+v", deleted)
	}
	many := strings.Repeat("&id=x", snippet.MaxPage+1)
	for _, query := range []string{"id=d1&limit=5", "id=d1&order=id", "id=", many[1:], "id=d1&cursor=x"} {
		if p := n.want(t, 400, nil, "GET", notes+"/docs?"+query, "").problem(t); p.Code != wire.CodeInvalidParameter {
			t.Errorf("%.40s: %+v", query, p)
		}
	}
	uuids := strings.Repeat("&id=0190b3c8-7b1e-7cc4-8ae4-1f0b3f2d9a11", snippet.MaxPage)
	n.want(t, 200, nil, "GET", notes+"/docs?"+uuids[1:], "")
	n.want(t, 200, nil, "POST", notes+"/batch", `{"operations":[
		{"op":"delete_doc","id":"none","missing_ok":true},{"op":"delete_doc","id":"d0","missing_ok":true}]}`)
	n.want(t, 404, nil, "GET", notes+"/docs/d0", "")
}

func TestAFilterNarrowsIDs(t *testing.T) {
	for _, kind := range []string{"global", "per_owner"} {
		n := startNode(t, nil)
		n.want(t, 201, nil, "PUT", notes, `{"ids":"`+kind+`"}`)
		for id, team := range map[string]string{"a": "ops", "b": "dev", "c": "ops", "d": "ops"} {
			n.want(t, 201, nil, "PUT", notes+"/docs/"+id, `{"content":"x","metadata":{"team":"`+team+`"}}`)
		}
		n.want(t, 201, nil, "PUT", notes+"/docs/e",
			`{"content":"x","metadata":{"team":"ops"},"owner":{"type":"user","id":"ann"}}`)
		const named = notes + "/docs?id=c&id=b&id=none&id=e&id=a"
		found := func(query string) string {
			var page wire.DocumentList
			n.want(t, 200, &page, "GET", named+query, "")
			return strings.Join(idsOf(page.Items), "")
		}
		for query, want := range map[string]string{
			"&metadata.team=ops": "cea", `&filter={"team":"dev"}`: "b", "&created_before=2001-01-01T00:00:00Z": "",
			"&metadata.team=ops&owner_type=user&owner_id=ann": "e",
		} {
			if got := found(query); got != want {
				t.Errorf("%s ids, %s: found %q, want %q", kind, query, got, want)
			}
		}
		n.want(t, 400, nil, "DELETE", named+"&filter={}", "")
		n.want(t, 400, nil, "DELETE", named+`&filter={"id":{"$ne":"a"}}`, "")
		n.want(t, 200, nil, "DELETE", named+"&metadata.team=ops", "")
		// With ids per owner, ids alone don't delete an owner's document, so they don't with a filter either.
		if got, want := found("&id=d"), map[string]string{"global": "bd", "per_owner": "bed"}[kind]; got != want {
			t.Errorf("%s ids: %q are left, want %q", kind, got, want)
		}
	}
}

func TestAppend(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 404, nil, "POST", notes+"/docs/chat/snippets", `{"content":"a"}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/chat", `{"content":"first"}`)
	answers := make(chan int)
	for i := range 8 {
		go func() {
			a := n.do(t, "POST", notes+"/docs/chat/snippets", fmt.Sprintf(`{"content":["%d","%d"]}`, i, i))
			answers <- a.status
		}()
	}
	for range 8 {
		if status := <-answers; status != 200 {
			t.Errorf("status %d", status)
		}
	}
	n.want(t, 200, nil, "POST", notes+"/batch",
		`{"operations":[{"op":"append_snippets","id":"chat","snippets":[{"content":"last"}]}]}`)
	var doc wire.Document
	n.want(t, 200, &doc, "GET", notes+"/docs/chat", "")
	if doc.SnippetCount != 18 || doc.Snippets[0].Content != "first" || doc.Snippets[17].Content != "last" {
		t.Errorf("the document has %d snippets: %+v", doc.SnippetCount, doc.Snippets)
	}
}

func TestExpiry(t *testing.T) {
	n := startNode(t, nil)
	past, future := `"2001-01-01T00:00:00Z"`, `"2101-01-01T00:00:00.000Z"`
	n.want(t, 201, nil, "PUT", notes+"/docs/old", `{"content":"tea","expires_at":`+past+`}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/new", `{"content":"tea","expires_at":`+future+`}`)
	n.want(t, 404, nil, "GET", notes+"/docs/old", "")
	var page wire.DocumentList
	n.want(t, 200, &page, "GET", notes+"/docs", "")
	var byID wire.DocumentList
	n.want(t, 200, &byID, "GET", notes+"/docs?id=old&id=new", "")
	var found wire.SearchResult
	n.want(t, 200, &found, "POST", notes+"/search", `{"text":"tea"}`)
	var count wire.CountResult
	n.want(t, 200, &count, "GET", notes+"/count", "")
	if len(page.Items) != 1 || len(byID.Items) != 1 || len(found.Hits) != 1 || count.Documents != 1 {
		t.Errorf("listed %d, by id %d, found %d, counted %d", len(page.Items), len(byID.Items), len(found.Hits), count.Documents)
	}
	if at, _ := json.Marshal(page.Items[0].ExpiresAt); string(at) != future {
		t.Errorf("expires at %s", at)
	}
	export := n.want(t, 200, nil, "GET", notes+"/export", "")
	if !strings.Contains(string(export.body), future) || strings.Contains(string(export.body), "old") {
		t.Errorf("exported %s", export.body)
	}
	for _, row := range []struct {
		patch string
		want  bool
	}{
		{`{"title":"x"}`, true}, {`{"expires_at":null}`, false}, {`{"expires_at":` + future + `}`, true},
	} {
		var doc wire.Document
		n.want(t, 200, &doc, "PATCH", notes+"/docs/new", row.patch)
		if (doc.ExpiresAt != nil) != row.want {
			t.Errorf("%s: %+v", row.patch, doc)
		}
	}
	deletion, err := n.state.Expired(t.Context(), time.Now().UnixMilli())
	if err != nil || len(deletion.GetMutation().GetDeleteDocuments().GetDocuments()) != 1 {
		t.Fatalf("to delete: %v, %v", deletion, err)
	}
	if r, err := n.apply(deletion); err != nil || r.GetUpdated() != 1 {
		t.Errorf("deleted %v, %v", r, err)
	}
	if deletion, err = n.state.Expired(t.Context(), time.Now().UnixMilli()); deletion != nil || err != nil {
		t.Errorf("then %v, %v", deletion, err)
	}
}

func TestCountsAndChangesByFilter(t *testing.T) {
	n := startNode(t, nil)
	for i := range 12 {
		n.want(t, 201, nil, "PUT", fmt.Sprintf("%s/docs/d%d", notes, i),
			fmt.Sprintf(`{"content":"x","metadata":{"lang":"%s","tags":["a","a","t%d"]}}`, []string{"de", "en", "en"}[i%3], i%2))
	}
	var count wire.CountResult
	a := n.want(t, 200, &count, "GET", notes+`/count?group_by=lang&filter={"tags":"t0"}`, "")
	if !count.Exact || count.Documents != 6 || !strings.Contains(string(a.body), `[{"value":"en","documents":4},{"value":"de","documents":2}]`) {
		t.Errorf("counted %s", a.body)
	}
	if a = n.want(t, 200, nil, "GET", notes+`/count?group_by=tags`, ""); !strings.Contains(string(a.body), `{"value":"a","documents":12}`) {
		t.Errorf("counted %s", a.body)
	}
	var patched wire.PatchDocumentsResult
	n.want(t, 200, &patched, "PATCH", notes+`/docs?filter={"lang":"de"}`, `{"metadata":{"lang":"nl","tags":null}}`)
	if patched.Updated != 4 || patched.More {
		t.Errorf("changed %+v", patched)
	}
	n.want(t, 200, &patched, "PATCH", notes+`/docs?filter={"lang":"nl"}`, `{"metadata":{"lang":"nl"}}`)
	if patched.Updated != 0 {
		t.Errorf("nothing to change: %+v", patched)
	}
	n.want(t, 400, nil, "PATCH", notes+"/docs", `{"metadata":{"lang":"nl"}}`)
	n.want(t, 422, nil, "PATCH", notes+"/docs?filter={}", `{}`)
}

func TestWriteThatWaitsForItsVectors(t *testing.T) {
	n := startNode(t, nil)
	mutate := func(m *command.Mutation) {
		t.Helper()
		m.Collection = "notes"
		r, err := n.apply(&command.Command{Op: &command.Command_Mutation{Mutation: m}, ProposedMs: 1})
		if err != nil || !r.GetOutcome().Applied() {
			t.Fatalf("%v, %v", r, err)
		}
	}
	mutate(&command.Mutation{Op: &command.Mutation_PutCollection{PutCollection: &command.PutCollection{
		Embedder: new("e"), Dimension: proto.Uint32(2),
	}}})
	answered := make(chan answer, 1)
	go func() {
		answered <- n.do(t, "PUT", notes+"/docs/d?wait=embedded", `{"content":["a","b"]}`)
	}()
	for n.do(t, "GET", notes+"/docs/d", "").status != http.StatusOK {
	}
	vector := make([]byte, 8)
	vector[3] = 0x3f // 0.5
	mutate(&command.Mutation{Op: &command.Mutation_SetVectors{SetVectors: &command.SetVectors{
		CollectionId: 1, Model: "e", Metric: "cosine",
		Vectors: []*command.NumberedVector{{Number: 0, Vector: vector}, {Number: 1, Vector: vector}},
	}}})
	written := <-answered
	if written.status != 201 {
		t.Errorf("with all vectors: status %d", written.status)
	}
	// The client's next read, perhaps on another node, must see the vectors.
	newest := n.do(t, "GET", notes, "").header.Get(wire.HeaderIndex)
	if index := written.header.Get(wire.HeaderIndex); index != newest {
		t.Errorf("the answer is of index %s, the vectors of %s", index, newest)
	}
	n.want(t, 202, nil, "POST", notes+"/docs/d/snippets?wait=embedded&timeout=1s", `{"content":"c"}`)
	// The text "c" still has no vector, which is no concern of the following writes.
	const embedded = `{"content":"with a vector","vector":[1,2]}`
	n.want(t, 200, nil, "POST", notes+"/docs/d/snippets?wait=embedded", `{"snippets":[`+embedded+`]}`)
	n.want(t, 200, nil, "PUT", notes+"/docs/d/snippets/0?wait=embedded", embedded)
	n.want(t, 202, nil, "PUT", notes+"/docs/d/snippets/1?wait=embedded&timeout=1s", `{"content":"new"}`)
	n.want(t, 202, nil, "PUT", "/v1/collections/plain/docs/d?wait=embedded", `{"content":"no embedder"}`)
	n.want(t, 201, nil, "PUT", "/v1/collections/plain/docs/e?wait=embedded", `{"snippets":[{"content":"x","vector":[1,2]}]}`)
	n.want(t, 400, nil, "PUT", "/v1/collections/plain/docs/e?wait=true", `{"content":"x"}`)
}

func TestVectorsOfHitsAsBase64(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/d", `{"snippets":[{"content":"x","vector":[3,4]}]}`)
	var found wire.SearchResult
	n.want(t, 200, &found, "POST", notes+"/search", `{"text":"x","embeddings_base64":true}`)
	v, err := wire.DecodeBase64(found.Hits[0].VectorBase64)
	if err != nil || found.Hits[0].Vector != nil || !slices.Equal(snippet.Vector(v).Floats(), []float32{0.6, 0.8}) {
		t.Errorf("%+v, %v", found.Hits[0], err)
	}
	var coll wire.Collection
	if n.want(t, 200, &coll, "GET", notes, ""); !coll.Normalized {
		t.Errorf("%+v", coll)
	}
}

// Programs ask for a collection before they use it, also with a token that may not change it.
func TestTokenOfAnOwnerConfirmsACollection(t *testing.T) {
	n := startSecured(t)
	agent := n.as(n.token(t, `{"role":"write","owner":{"type":"agent","id":"a9"}}`))
	n.want(t, 201, nil, "PUT", "/v1/collections/fresh", `{"dimension":3}`, n.as(rootToken)...)
	n.want(t, 201, nil, "PUT", "/v1/collections/fresh/docs/d", `{}`, n.as(rootToken)...)
	var coll wire.Collection
	n.want(t, 200, &coll, "PUT", "/v1/collections/fresh", `{"dimension":3,"metric":"cosine"}`, agent...)
	if coll.Dimension != 3 || coll.Documents != 0 {
		t.Errorf("%+v", coll)
	}
	n.want(t, 403, nil, "PUT", "/v1/collections/fresh", `{"dimension":4}`, agent...)
}

func TestErrorsNameWhatExists(t *testing.T) {
	n := startNode(t, nil)
	p := n.want(t, 400, nil, "POST", notes+"/search", `{"query":"x"}`).problem(t)
	if !strings.Contains(p.Detail, "text, ") {
		t.Errorf("%q", p.Detail)
	}
	p = n.want(t, 400, nil, "POST", notes+"/batch", `{"operations":[{"op":"put_doc","document":{}}]}`).problem(t)
	if !strings.Contains(p.Detail, " doc, ") {
		t.Errorf("%q", p.Detail)
	}
	p = n.want(t, 400, nil, "GET", notes+"/docs?page=2", "").problem(t)
	if !strings.Contains(p.Detail, "cursor, ") {
		t.Errorf("%q", p.Detail)
	}
}
