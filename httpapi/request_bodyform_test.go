package httpapi

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const notesPath = "/v1/collections/notes"

func startWithLanguages(t *testing.T) *node {
	n := startNode(t, nil)
	for id, lang := range map[string]string{"a": "en", "b": "de", "c": "en"} {
		n.want(t, 201, nil, "PUT", notesPath+"/docs/"+id, fmt.Sprintf(`{"content":"x","metadata":{"lang":%q}}`, lang))
	}
	return n
}

func TestBodyFormsReadWhatQueryFormsRead(t *testing.T) {
	n := startWithLanguages(t)
	const filter = `{"lang": "en"}`
	inQuery, inBody := "filter="+url.QueryEscape(filter), `{"filter":`+filter+`}`
	for _, c := range []struct{ get, post, body string }{
		{"/docs?id=c&id=b", "/list", `{"ids":["c","b"]}`},
		{"/docs?limit=1&" + inQuery, "/list?limit=1", inBody}, // with the same cursor
		{"/docs?id=c&id=b&" + inQuery, "/list", `{"ids":["c","b"],"filter":` + filter + `}`},
		{"/docs", "/list", `{}`},
		{"/count?group_by=lang&" + inQuery, "/count?group_by=lang", inBody},
		{"/export?after=a&" + inQuery, "/export?after=a", inBody},
	} {
		want, got := n.do(t, "GET", notesPath+c.get, ""), n.do(t, "POST", notesPath+c.post, c.body)
		if got.status != 200 || string(got.body) != string(want.body) {
			t.Errorf("%s %s: status %d: %s\nwant %s", c.post, c.body, got.status, got.body, want.body)
		}
	}
}

func TestBodyFormsRefuseUnclearSelections(t *testing.T) {
	n := startWithLanguages(t)
	for _, c := range []struct{ path, body string }{
		{"/delete", `{}`},
		{"/delete", `{"filter":{}}`},
		{"/delete?updated_since=2020-01-01T00:00:00Z", `{"filter":null}`},
		{"/delete?metadata.lang=en", `{"ids":[]}`},
		{"/delete?metadata.lang=en", `{"ids":null}`},
		{"/delete", `{"ids":["a"],"filter":{}}`},
		{"/delete?id=a", `{"ids":["b"]}`},
		{"/delete", `{"ids":[` + strings.Repeat(`"a",`, snippet.MaxPage) + `"a"]}`},
		{"/patch", `{"metadata":{"x":1}}`},
		{"/patch", `{"filter":{"lang":"en"}}`},
		{"/patch", `{"ids":["a"],"filter":{},"metadata":{"x":1}}`},
	} {
		a := n.do(t, "POST", notesPath+c.path, c.body)
		if a.status/100 != 4 || a.problem(t).Outcome != "not_applied" {
			t.Errorf("%s %.60s: status %d: %s", c.path, c.body, a.status, a.body)
		}
	}
}

func TestWritesRefuseNullForACondition(t *testing.T) {
	n := startWithLanguages(t)
	const since, patch = "updated_since=2020-01-01T00:00:00Z", `{"metadata":{"x":1}}`
	batch := func(fields string) string { return `{"operations":[{"id":"a",` + fields + `}]}` }
	for _, c := range []struct{ method, path, body string }{
		{"PATCH", notesPath + "/docs?filter=null&" + since, patch},
		{"PATCH", notesPath + "/docs?filter=&" + since, patch},
		{"POST", notesPath + "/patch?" + since, `{"filter":null,"metadata":{"x":1}}`},
		{"DELETE", notesPath + "/docs?filter=null&metadata.lang=en", ""},
		{"DELETE", notesPath + "/docs?metadata.session=null", ""},
		{"POST", notesPath + "/remember", `{"text":"y","replaces":["a"],"owner":null}`},
		{"POST", notesPath + "/forget", `{"ids":["a"],"owner":null}`},
		{"POST", notesPath + "/batch", batch(`"op":"delete_doc","owner":null`)},
		{"POST", notesPath + "/batch", batch(`"op":"delete_doc","if_revision":null`)},
		{"POST", notesPath + "/batch", batch(`"op":"delete_doc","if_revision":0`)},
		{"POST", notesPath + "/batch", batch(`"op":"patch_doc","owner":null,"patch":` + patch)},
		{"POST", "/v1/tokens", `{"role":"read","owner":null}`},
		{"POST", "/v1/tokens", `{"role":"read","collections":null}`},
		{"POST", "/v1/tokens", `{"role":"read","collections":[]}`},
	} {
		a := n.do(t, c.method, c.path, c.body)
		if a.status/100 != 4 || !strings.Contains(a.problem(t).Detail, "is null") {
			t.Errorf("%s %s %s: status %d: %s", c.method, c.path, c.body, a.status, a.body)
		}
	}
}

// Generated clients send null for each field that has no value.
func TestReadsAndRecordsTakeNullAsAbsent(t *testing.T) {
	n := startWithLanguages(t)
	for _, c := range []struct{ path, body, absent string }{
		{"/search", `{"text":"x","ids":null,"owners":null,"filter":null}`, `{"text":"x"}`},
		{"/recall", `{"owner":null,"owners":null,"ids":null,"filter":null}`, `{}`},
		{"/list", `{"owners":null,"filter":null}`, `{}`},
		{"/count", `{"owners":null,"filter":null}`, `{}`},
	} {
		want, got := n.do(t, "POST", notesPath+c.path, c.absent), n.do(t, "POST", notesPath+c.path, c.body)
		if got.status != 200 || strings.Count(string(got.body), `"id"`) != strings.Count(string(want.body), `"id"`) {
			t.Errorf("%s %s: status %d: %s\nwant %s", c.path, c.body, got.status, got.body, want.body)
		}
	}
	n.want(t, 200, nil, "POST", notesPath+"/batch",
		`{"operations":[{"op":"put_doc","id":"d","owner":null,"if_revision":null,"doc":{"owner":null,"content":"x"}}]}`)
}

func TestBothFormsOfAWriteShareAnIdempotencyKey(t *testing.T) {
	n := startWithLanguages(t)
	english := "/docs?filter=" + url.QueryEscape(`{"lang":"en"}`)
	for i, c := range []struct{ method, path, body, post, same, other string }{
		{"PATCH", english, `{"metadata":{"x":1}}`, "/patch",
			`{"filter":{"lang":"en"},"metadata":{"x":1}}`, `{"filter":{"lang":"en"},"metadata":{"x":2}}`},
		{"DELETE", english, "", "/delete", `{"filter":{"lang":"en"}}`, `{"filter":{"lang":"de"}}`},
		{"DELETE", "/docs?id=b&id=z", "", "/delete", `{"ids":["b","z"]}`, `{"ids":["b"]}`},
	} {
		key := []string{wire.HeaderIdempotencyKey, fmt.Sprint("key", i)}
		first := n.do(t, "POST", notesPath+c.post, c.same, key...)
		again := n.do(t, c.method, notesPath+c.path, c.body, key...)
		if first.status != 200 || string(again.body) != string(first.body) || again.header.Get(wire.HeaderReplayed) == "" {
			t.Errorf("%s %s: first %s, then %s", c.method, c.path, first.body, again.body)
		}
		if a := n.do(t, "POST", notesPath+c.post, c.other, key...); a.problem(t).Code != wire.CodeKeyReused {
			t.Errorf("%s %s: %s", c.post, c.other, a.body)
		}
	}
}

func TestSweepsWithDifferentBodiesHaveTheirOwnCursors(t *testing.T) {
	n := startNode(t, nil)
	var lines strings.Builder
	for i := range snippet.MaxOwnerDelete + 1 {
		fmt.Fprintf(&lines, `{"id":"d%d","metadata":{"lang":"en"}}`+"\n", i)
	}
	n.want(t, 201, nil, "PUT", notesPath+"/docs/first", `{"content":"x","metadata":{"lang":"de"}}`)
	n.do(t, "POST", notesPath+"/import?results=errors", lines.String(), "Content-Type", wire.TypeNDJSON)
	var result wire.DeleteDocumentsResult
	if n.want(t, 200, &result, "POST", notesPath+"/delete", `{"filter":{"lang":"en"}}`); !result.More {
		t.Fatalf("the first sweep has ended: %+v", result)
	}
	if n.want(t, 200, &result, "POST", notesPath+"/delete", `{"filter":{"lang":"de"}}`); result.Deleted != 1 {
		t.Errorf("the second sweep: %+v", result)
	}
}

func TestLongBodyOfUnknownLength(t *testing.T) {
	n := startWithLanguages(t)
	for size, status := range map[int]int{usualSearchBody: 200, usualSearchBody + 1: 200, maxSearchBody + 1: 413} {
		body := transport.Pack([]byte("{" + strings.Repeat(" ", size-2) + "}"))
		if a := n.do(t, "POST", notesPath+"/count", string(body), "Content-Encoding", "gzip"); a.status != status {
			t.Errorf("%d bytes: status %d: %s", size, a.status, a.body)
		}
	}
}

func TestLongQueryIsExplained(t *testing.T) {
	for name, change := range map[string]func(*settings){"HTTP/1": nil, "HTTP/2": http2(t)} {
		n := startNode(t, change)
		for i := range transport.LongHeaderSlots + 1 { // each request must give its slot back
			size := 2 * transport.LongHeaderBytes / 3
			if i == 0 {
				size = snippet.MaxFilterBytes
			}
			p := n.do(t, "DELETE", notesPath+"/docs?filter="+strings.Repeat("%22", size), "").problem(t)
			if p.Code != wire.CodeQueryTooLong || p.Outcome != "not_applied" ||
				!strings.Contains(p.Detail, fmt.Sprint(wire.MaxQueryBytes)) || !strings.Contains(p.Detail, "/delete") {
				t.Fatalf("%s: %+v", name, p)
			}
		}
		p := n.do(t, "GET", "/livez", "", "X-Long", strings.Repeat("x", transport.MaxFieldBytes)).problem(t)
		if p.Code != wire.CodeInvalidParameter {
			t.Errorf("%s: a long header field: %+v", name, p)
		}
	}
}

// The limits on lists keep out neither a large document whose vectors are numbers, nor a file with long lists.
func TestLargeWritesMayHaveManyNumbers(t *testing.T) {
	n := startNode(t, nil)
	n.onPropose = func(context.Context, *command.Command) error { return contract.ErrNoLeader } // it has got that far
	const dimension, many = 4096, 1 << 20
	one := `{"content":"x","vector":[1` + strings.Repeat(",1", dimension-1) + `]}`
	long := strings.Repeat(" ", maxCommandBody)
	timeout := []string{wire.HeaderTimeout, "1m"}
	n.want(t, 503, nil, "PUT", notesPath+"/docs/d",
		`{"snippets":[`+one+strings.Repeat(","+one, many/dimension)+long+`]}`, timeout...)
	// A file that has passed the checks of its body is refused for its missing name.
	p := n.want(t, 400, nil, "POST", notesPath+"/files", strings.Repeat("{}\n", many)).problem(t)
	if p.Field != wire.ParamName {
		t.Errorf("a file: %+v", p)
	}
}
