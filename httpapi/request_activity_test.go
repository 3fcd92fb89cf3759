package httpapi

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// linesWith returns the lines of the log that have all of the words.
func (n *securedNode) linesWith(t *testing.T, words string) (lines []string) {
	t.Helper()
	for line := range strings.Lines(n.readLog(t)) {
		has := strings.Fields(line)
		if !slices.ContainsFunc(strings.Fields(words), func(w string) bool { return !slices.Contains(has, w) }) {
			lines = append(lines, line)
		}
	}
	return lines
}

func TestDeletionsAreLoggedWithTheirOwner(t *testing.T) {
	const (
		ann     = `{"type":"user","id":"ann"}`
		notes   = "/v1/collections/julep"
		points  = "/collections/p/points"
		ofAnn   = "owner=user/ann "
		byID    = "msg=changes action=delete_by_id " + ofAnn
		matches = `"filter":{"must":[{"key":"tag","match":{"value":"SECRET"}}]}`
	)
	n := startSecured(t)
	n.server.recorder.Close() // so sums are logged at once
	root := n.as(rootToken)
	annsToken := n.token(t, `{"role":"write","owner":`+ann+`}`)
	n.want(t, 200, nil, "PUT", "/collections/p", `{"vectors":{"size":2,"distance":"Dot"}}`, root...)
	for i, c := range []struct{ method, path, body, want string }{
		{"DELETE", notes + "/docs/SECRET1", "", byID + "count=1 collection=julep"},
		{"DELETE", notes + "/docs?id=SECRET1&id=SECRET2&id=none", "", byID + "count=2"},
		{"POST", notes + "/delete?owner_type=user&owner_id=ann", `{"ids":["SECRET1","theirs"]}`, byID + "count=1"},
		{"POST", notes + "/batch", `{"operations":[{"op":"delete_doc","id":"SECRET1"},
			{"op":"delete_doc","id":"none","missing_ok":true}]}`, byID + "count=1"},
		{"POST", notes + "/forget", `{"ids":["SECRET1"],"owner":` + ann + `}`, byID + "count=1"},
		{"DELETE", notes + "/docs/SECRET1/snippets/0", "", ofAnn + "action=delete_snippet count=1"},
		{"DELETE", notes + "/docs?metadata.tag=SECRET", "", ofAnn + "msg=change action=delete_by_filter count=2"},
		{"PATCH", notes + "/docs?metadata.tag=SECRET", `{"metadata":{"a":"SECRET"}}`,
			ofAnn + "action=update_by_filter count=2"},
		{"DELETE", notes + "/docs?owner_type=user&owner_id=ann", "", ofAnn + "action=delete_owner count=2 status=200"},
		{"POST", notes + "/batch", `{"operations":[{"op":"delete_owner","owner":` + ann + `}]}`,
			ofAnn + "action=delete_owner count=2"},
		{"DELETE", "/julep/users/ann/docs/SECRET1", "", byID + "count=1"},
		{"DELETE", "/julep/users/ann/docs", `{"delete_all":true}`, ofAnn + "action=delete_by_filter count=2"},
		{"POST", points + "/delete", `{"points":[1,2,3]}`, byID + "count=2 collection=p"},
		{"POST", points + "/delete", `{"points":[1,2]}`, byID + "count=2 collection=p"},
		{"POST", points + "/delete", `{` + matches + `}`, ofAnn + "action=delete_by_filter count=2"},
		{"POST", points + "/payload", `{"payload":{"a":1},` + matches + `}`, ofAnn + "action=update_by_filter count=2"},
		{"PUT", notes, `{"approximate":true}`, "action=update_collection count=3"},
		{"DELETE", notes, "", "action=delete_collection collection=julep count=3"},
		{"DELETE", "/collections/p", "", "action=delete_collection collection=p count=2"},
	} {
		for _, id := range []string{"1", "2"} {
			doc := `{"owner":` + ann + `,"content":"SECRET","metadata":{"tag":"SECRET"}}`
			n.do(t, "PUT", notes+"/docs/SECRET"+id, doc, root...)
			point := `{"points":[{"id":` + id + `,"vector":[1,0],"payload":{"tag":"SECRET"}}]}`
			n.want(t, 200, nil, "PUT", points, point, n.as(annsToken)...)
		}
		id := fmt.Sprint("request-", i)
		a := n.do(t, c.method, c.path, c.body, append(root, wire.HeaderRequestID, id)...)
		n.do(t, "GET", "/livez", "") // the connection serves this request only after the previous one is logged
		count := 0
		for _, line := range n.linesWith(t, "request_id="+id) {
			_, text, _ := strings.Cut(line, " count=")
			var one int
			_, _ = fmt.Sscan(text, &one)
			count += one
		}
		want, wantCount, _ := strings.Cut(c.want, "count=")
		wantCount, rest, _ := strings.Cut(wantCount, " ")
		lines := n.linesWith(t, "who=root request_id="+id+" "+want+rest+" index="+a.header.Get(wire.HeaderIndex))
		if a.status >= 300 || len(lines) == 0 || fmt.Sprint(count) != wantCount {
			t.Errorf("%s %s: %d %s\nwant %s, got %q", c.method, c.path, a.status, a.body, c.want,
				n.linesWith(t, "request_id="+id))
		}
	}
	if log := n.readLog(t); strings.Contains(log, "SECRET") {
		t.Errorf("the log has a text, an id or a filter's value:\n%s", log)
	}
}

func TestOnlyWhatWasDeletedIsCounted(t *testing.T) {
	n := startSecured(t)
	token := n.token(t, `{"role":"write","owner":{"type":"agent","id":"a1"}}`)
	id, _, _ := strings.Cut(token, ".")
	for range 2 {
		n.want(t, 204, nil, "DELETE", "/v1/collections/notes/docs/mine", "",
			append(n.as(token), wire.HeaderIdempotencyKey, "k")...)
	}
	n.want(t, 404, nil, "DELETE", "/v1/collections/notes/docs/theirs", "", n.as(token)...)
	n.want(t, 200, nil, "DELETE", "/v1/collections/notes/docs?metadata.a=b", "", n.as(token)...)
	n.server.recorder.Close()
	applied := n.linesWith(t, "owner=agent/a1 action=delete_by_id count=1 who="+id)
	others := slices.Concat(n.linesWith(t, "msg=change"), n.linesWith(t, "owner=agent/bob"))
	if len(applied) != 1 || len(n.linesWith(t, "replayed=1")) != 1 || len(others) > 0 {
		t.Error(n.readLog(t))
	}
}

func TestSlowRequestsNameTheirOwner(t *testing.T) {
	n := startSecured(t)
	slow := &securedNode{log: n.log}
	slow.node = startNode(t, func(o *settings) {
		o.Logger = n.server.opts.Logger
		o.SlowRequest = time.Nanosecond
	})
	const notes = "/v1/collections/notes"
	for owner, c := range map[string]struct{ method, path, body string }{
		"user/a":  {"PUT", notes + "/docs/SECRET", `{"owner":{"type":"user","id":"a"},"content":"SECRET"}`},
		"u/a,u/b": {"POST", notes + "/list", `{"owners":[{"type":"u","id":"a"},{"type":"u","id":"b"}]}`},
		"user/b":  {"POST", notes + "/search", `{"owners":[{"type":"user","id":"b"}],"text":"SECRET"}`},
		"user/c":  {"POST", notes + "/recall", `{"owner":{"type":"user","id":"c"},"text":"SECRET"}`},
		"user/d":  {"GET", notes + "/docs?owner_type=user&owner_id=d&metadata.a=SECRET", ""},
		"user/e":  {"POST", "/julep/users/e/search", `{"text":"SECRET"}`},
		"user/f,user/g": {
			"POST", notes + "/search", `{"owners":[{"type":"user","id":"f"},{"type":"user","id":"g"}],"text":"a"}`,
		},
	} {
		slow.do(t, c.method, c.path, c.body)
		var got wire.Activity
		slow.want(t, 200, &got, "GET", "/v1/cluster/activity", "")
		counted := slices.ContainsFunc(got.Items, func(item wire.OwnerActivity) bool {
			return item.Owner == owner && item.Requests == 1 && item.Slow == 1 && item.RunningMS > 0
		})
		if !counted || len(slow.linesWith(t, `msg="slow request" owner=`+owner)) != 1 {
			t.Errorf("%s: %+v\n%s", owner, got, slow.readLog(t))
		}
	}
	if log := slow.readLog(t); strings.Contains(log, "SECRET") {
		t.Errorf("the log has a text, an id or a filter's value:\n%s", log)
	}
}

func TestAnExpiringTokenIsReported(t *testing.T) {
	n := startSecured(t)
	token := n.token(t, `{"role":"read","expires_in":"1h"}`)
	id, _, _ := strings.Cut(token, ".")
	wantReport := func(want string) {
		t.Helper()
		var report wire.Report
		n.want(t, 200, &report, "GET", "/v1/cluster/report", "", n.as(rootToken)...)
		got := ""
		for _, o := range report.Observations {
			got += o.Subject + ": " + o.Error
		}
		if !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q, want %q", got, want)
		}
	}
	n.want(t, 401, nil, "GET", "/v1/collections", "", n.as(id+".wrong")...)
	wantReport("")
	n.want(t, 200, nil, "GET", "/v1/collections", "", n.as(token)...)
	wantReport(id + ": it is in use")
	n.later.Store(int64(2 * time.Hour))
	n.want(t, 401, nil, "GET", "/v1/collections", "", n.as(token)...)
	wantReport(id + ": its requests are refused")
	if len(n.linesWith(t, "status=401 who="+id)) != 1 {
		t.Error(n.readLog(t))
	}
	n.want(t, 204, nil, "DELETE", "/v1/tokens/"+id, "", n.as(rootToken)...)
	wantReport("")
}
