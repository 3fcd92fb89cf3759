package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// wrongRequest is an invalid request with the expected problem.
type wrongRequest struct {
	method, path, body string
	headers            []string // in pairs
	status             int
	code               wire.Code
	field              string // "-": not compared
}

// Every invalid request gets the documented answer, from the leader and through a follower, and changes
// nothing.
func TestWrongRequests(t *testing.T) {
	leader, follower := startPair(t, nil)
	leader.want(t, 201, nil, "PUT", "/v1/collections/c", `{"dimension":3,"metric":"dot"}`)
	leader.want(t, 201, nil, "PUT", "/v1/collections/c/docs/d", `{"owner":{"type":"u","id":"1"},"title":"T",
		"snippets":[{"content":"one","vector":[1,2,3],"model":"m"},{"content":"two"}]}`)
	before := leader.dump()
	requests := wrongRequests(t)
	for i := range routes {
		requests = append(requests, wrongAnywhere(&routes[i])...)
	}
	for _, r := range requests {
		for _, n := range []*node{leader, follower} {
			r.check(t, n)
		}
		if after := leader.dump(); !bytes.Equal(before, after) {
			t.Fatalf("%s changed something", r)
		}
	}
}

func (r wrongRequest) String() string {
	return fmt.Sprintf("%s %.120s %.200s %q", r.method, r.path, r.body, r.headers)
}

func (r wrongRequest) check(t *testing.T, n *node) {
	t.Helper()
	a := n.do(t, r.method, r.path, r.body, r.headers...)
	for _, name := range []string{
		wire.HeaderIndex, wire.HeaderTerm, wire.HeaderNode, wire.HeaderCluster, wire.HeaderRequestID,
	} {
		if a.header.Get(name) == "" {
			t.Errorf("%s: the header %s is missing", r, name)
		}
	}
	var p wire.Problem
	dec := json.NewDecoder(bytes.NewReader(a.body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&p); err != nil || a.header.Get("Content-Type") != wire.TypeProblem {
		t.Errorf("%s: status %d, %s is not a problem: %v", r, a.status, a.body, err)
		return
	}
	if a.status != r.status || p.Status != r.status || p.Code != r.code || r.field != "-" && p.Field != r.field {
		t.Errorf("%s: want %d %s %s, got %s", r, r.status, r.code, r.field, a.body)
	}
	if p.Detail == "" || p.RequestID == "" ||
		p.Type != wire.TypePrefix+string(p.Code) || p.Title != p.Code.Info().Title {
		t.Errorf("%s: the problem is incomplete: %s", r, a.body)
	}
	if p.Outcome != "" && p.Outcome != "not_applied" || (p.Outcome == "") == r.hasOutcome() {
		t.Errorf("%s: the outcome is %q", r, p.Outcome)
	}
	if r.status == 405 && a.header.Get("Allow") == "" {
		t.Errorf("%s: no Allow", r)
	}
}

// hasOutcome reports whether the answer must have an outcome: whether the request is a write.
func (r wrongRequest) hasOutcome() bool {
	path, _, _ := strings.Cut(r.path, "?")
	for i := range routes {
		if pattern := pathParameter.ReplaceAllString(routes[i].Path, "[^/]+"); r.method == routes[i].Method &&
			regexp.MustCompile("^"+pattern+"$").MatchString(path) {
			return routes[i].writes()
		}
	}
	return isWrite(r.method)
}

// repeated matches long texts in testdata/wrong-requests.txt: <x*1000>.
var repeated = regexp.MustCompile(`<([^*<>]+)\*(\d+)>`)

// wrongRequests reads testdata/wrong-requests.txt.
func wrongRequests(t *testing.T) (out []wrongRequest) {
	t.Helper()
	text, err := os.ReadFile("testdata/wrong-requests.txt")
	if err != nil {
		t.Fatal(err)
	}
	expand := func(s string) string {
		return repeated.ReplaceAllStringFunc(s, func(match string) string {
			parts := repeated.FindStringSubmatch(match)
			n, _ := strconv.Atoi(parts[2])
			return strings.Repeat(parts[1], n)
		})
	}
	var method, path string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if line == "" || line[0] == '#' {
			continue
		}
		if line[0] > '9' {
			method, path, _ = strings.Cut(expand(line), " ")
			continue
		}
		columns := append(strings.SplitN(line, " ", 4), "")
		status, err := strconv.Atoi(columns[0])
		if err != nil || len(columns) < 4 {
			t.Fatalf("wrong-requests.txt: %q", line)
		}
		r := wrongRequest{
			method: method,
			path:   path,
			body:   expand(columns[3]),
			status: status,
			code:   wire.Code(columns[1]),
			field:  columns[2],
		}
		if strings.HasPrefix(r.body, "?") {
			query, content, _ := strings.Cut(r.body, " ")
			r.path += query
			r.body = content
		}
		out = append(out, r)
	}
	return out
}

// wrongAnywhere returns the invalid requests that apply to every route of its kind.
func wrongAnywhere(r *route) (out []wrongRequest) {
	path := strings.NewReplacer(
		":collection", "c", ":id", "d", ":index", "0", ":node", "nope", ":shard", "b",
	).Replace(r.Path)
	good := bodyExample(r)
	var media []string
	if len(r.Body.Types) > 0 {
		media = []string{"Content-Type", r.Body.Types[0]}
	}
	add := func(status int, code wire.Code, field, query, body string, headers ...string) {
		headers = append(slices.Clone(media), headers...)
		out = append(out, wrongRequest{r.Method, path + query, body, headers, status, code, field})
	}
	parameter := func(field, query string) { add(400, wire.CodeInvalidParameter, field, "?"+query, good) }
	parameter("nonsense", "nonsense=1")
	parameter("timeout", "timeout=1s&timeout=2s")
	parameter("timeout", "timeout=soon")
	parameter("timeout", "timeout=0s")
	parameter("", "a=%zz")
	add(400, wire.CodeInvalidParameter, wire.HeaderTimeout, "", good, wire.HeaderTimeout, "-1s")
	if r.Kind == onAnyNode {
		parameter("consistency", "consistency=eventual")
		parameter("max_staleness", "consistency=bounded")
		parameter("max_staleness", "consistency=bounded&max_staleness=0")
		parameter("max_staleness", "max_staleness=1s")
		parameter("min_index", "min_index=-1")
		parameter("min_index", "consistency=local&min_index=1")
		add(409, wire.CodeWrongCluster, "cluster_id", "?cluster_id=nope", good)
	}
	if r.writes() {
		parameter("redirect", "redirect=maybe")
		tags := []string{"", "42", `W/"abc"`, `"abc"`, `"0"`, `"1", "2"`}
		if !r.Conditional {
			tags = []string{`"1"`}
		}
		for _, tag := range tags {
			add(400, wire.CodeInvalidParameter, "If-Match", "", good, "If-Match", tag)
		}
	}
	if r.Conditional {
		if !strings.HasSuffix(r.Path, "/reembed") { // fails earlier, because the nodes have no embedder
			add(412, wire.CodeRevisionMismatch, "", "", good, "If-Match", `"1"`)
		}
		add(400, wire.CodeInvalidParameter, "If-None-Match", "", good, "If-None-Match", `"1"`)
		add(400, wire.CodeInvalidParameter, "If-Match", "", good, "If-Match", "*", "If-None-Match", "*")
		for _, key := range []string{strings.Repeat("k", 129), "a b", "schlüssel"} {
			add(400, wire.CodeInvalidParameter, wire.HeaderIdempotencyKey, "", good, wire.HeaderIdempotencyKey, key)
		}
	}
	switch {
	case r.Kind == byStream, r.Body.File:
	case len(r.Body.Types) == 0:
		add(400, wire.CodeInvalidJSON, "", "", "{}")
	default:
		unknown := strings.TrimSuffix(good, "}") + `,"nonsense":1}`
		for _, body := range []string{
			"[]", "null", `{"a":`, "{a:1}", good + good, good + " // x", "{\"\xff\":1}", unknown,
		} {
			add(400, wire.CodeInvalidJSON, "-", "", body)
		}
		if !r.Body.Optional {
			add(400, wire.CodeInvalidJSON, "", "", "")
		}
		add(415, wire.CodeUnsupportedType, "Content-Type", "", good, "Content-Type", "text/plain")
		add(415, wire.CodeUnsupportedType, "Content-Type", "", good, "Content-Type", "application/json; "+
			"charset=latin1")
		add(413, wire.CodeBodyTooLarge, "", "", good+strings.Repeat(" ", int(r.Body.Max)))
	}
	for _, method := range []string{"GET", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"} {
		if !slices.ContainsFunc(routes, func(other route) bool { return other.Path == r.Path && other.Method == method }) {
			out = append(out, wrongRequest{method: method, path: path, status: 405, code: wire.CodeMethodNotAllowed})
		}
	}
	return out
}

// Invalid lines of an import get the same answers as invalid PUT requests.
func TestWrongImportLines(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/d",
		`{"owner":{"type":"u","id":"1"},"snippets":[{"content":"x","vector":[1,2,3]}]}`)
	before := n.dump()
	lines := []struct {
		text   string
		status int
		code   wire.Code
	}{
		{`{"id":"x","contant":"y"}`, 400, wire.CodeInvalidJSON},
		{`[]`, 400, wire.CodeInvalidJSON},
		{`{"id":"x"} {}`, 400, wire.CodeInvalidJSON},
		{`{"id":"x","title":"\ud800"}`, 400, wire.CodeInvalidJSON},
		{`{"content":"no id"}`, 422, wire.CodeInvalidField},
		{`{"id":"x","content":""}`, 422, wire.CodeInvalidField},
		{`{"id":"x","snippets":[{"content":"y","vector":[0,0,0]}]}`, 422, wire.CodeInvalidVector},
		{`{"id":"x","snippets":[{"content":"y","vector":[1,2]}]}`, 422, wire.CodeDimensionMismatch},
		{`{"id":"d","owner":{"type":"u","id":"2"}}`, 409, wire.CodeOwnerConflict},
	}
	var body strings.Builder
	for _, l := range lines {
		body.WriteString(l.text + "\n")
	}
	results := n.imported(t, "", body.String())
	if len(results) != len(lines)+1 {
		t.Fatalf("%+v", results)
	}
	for i, l := range lines {
		r := results[i]
		if r.Line != i+1 || r.Status != l.status || r.Code != string(l.code) || r.Outcome != "not_applied" {
			t.Errorf("%s: want %d %s, got %+v", l.text, l.status, l.code, r)
		}
	}
	if !bytes.Equal(before, n.dump()) {
		t.Error("the wrong lines changed something")
	}
}
