package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// All clients must pass these cases. ../clients/CASES.md explains their format.

type sharedCase struct {
	Name    string
	Codes   wire.Retry // run it with each of these codes
	Timeout float64
	Calls   []struct {
		Call     string
		Args     callArgs
		Requests []*sharedRequest
		Returns  any
		Raises   map[string]string
		Within   *float64
	}
}

type callArgs struct {
	ID, Content, Text, Increment string
	Name                         string
	Owner                        []string // the type and the id
	Vector                       []float32
	Vectors                      bool
	Limit                        *int
	Approximate, Exact           bool
	IDs                          []string
	Metadata                     json.RawMessage
	Where                        json.RawMessage
	Count, Bytes                 int
	DryRun                       bool `json:"dry_run"`
}

type sharedRequest struct {
	Node, Request string
	Headers       map[string]string
	Query         map[string]any
	Body          any
	IDs           []string
	Pause         []float64
	Repeat        bool
	MaxBytes      int `json:"max_bytes"`
	MaxLines      int `json:"max_lines"`
	Answer        json.RawMessage
}

func TestSharedCases(t *testing.T) {
	text, err := os.ReadFile("../clients/cases.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []json.RawMessage
	if err := json.Unmarshal(text, &cases); err != nil {
		t.Fatal(err)
	}
	for _, text := range cases {
		var c sharedCase
		if err := json.Unmarshal(text, &c); err != nil {
			// With codes, it has "$status" where a number belongs. That doesn't matter yet.
			if wrong := (*json.UnmarshalTypeError)(nil); !errors.As(err, &wrong) {
				t.Fatal(err)
			}
		}
		if c.Codes == "" {
			t.Run(c.Name, func(t *testing.T) { runShared(t, text) })
			continue
		}
		ran := false
		for _, info := range wire.Codes {
			if info.Retry == c.Codes {
				ran = true
				text := bytes.ReplaceAll(text, []byte(`"$status"`), []byte(strconv.Itoa(info.Status)))
				text = bytes.ReplaceAll(text, []byte("$code"), []byte(info.Code))
				t.Run(c.Name+"/"+string(info.Code), func(t *testing.T) { runShared(t, text) })
			}
		}
		if !ran {
			t.Errorf("%s: no code has the retry %q", c.Name, c.Codes)
		}
	}
}

func runShared(t *testing.T, text []byte) {
	t.Helper()
	var c sharedCase
	if err := json.Unmarshal(text, &c); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		nodes := &scriptedNodes{t: t, names: map[string]string{}}
		cl := mustNew(t, []string{"http://n1:8001", "http://n2:8001"}, Options{
			HTTPClient: &http.Client{Transport: nodes},
			Timeout:    time.Duration(c.Timeout * float64(time.Second)),
		})
		for i, call := range c.Calls {
			nodes.script, nodes.answered, nodes.stored = call.Requests, time.Time{}, nil
			began := time.Now()
			got, err := makeCall(t, cl, call.Call, call.Args)
			if took := time.Since(began).Seconds(); call.Within != nil && took > *call.Within {
				t.Errorf("call %d took %.1f s", i+1, took)
			}
			if len(nodes.script) > 0 && !nodes.script[0].Repeat {
				t.Errorf("call %d: %d expected requests did not come; it returned %v, %v", i+1, len(nodes.script), got, err)
			}
			checkRaised(t, call.Raises, err)
			if err == nil && call.Returns != nil && !matches(call.Returns, plain(t, got)) {
				t.Errorf("call %d returned %s, not %s", i+1, plainText(t, got), plainText(t, call.Returns))
			}
			if n := call.Args.Count; n > 0 && err == nil {
				slices.Sort(nodes.stored)
				if len(nodes.stored) != n || len(slices.Compact(nodes.stored)) != n {
					t.Errorf("call %d stored %d documents, not each of %d once", i+1, len(nodes.stored), n)
				}
			}
		}
	})
}

func checkRaised(t *testing.T, want map[string]string, err error) {
	t.Helper()
	if want == nil || err == nil {
		if (want == nil) != (err == nil) {
			t.Errorf("the error is %v, expected was %v", err, want)
		}
		return
	}
	var e *Error
	if !errors.As(err, &e) {
		t.Fatalf("the error is %v", err)
	}
	got := map[string]string{"code": string(e.Problem.Code), "outcome": e.Problem.Outcome, "detail": e.Problem.Detail}
	if _, id, ok := strings.Cut(e.Problem.Detail, `(document "`); ok {
		got["id"] = strings.TrimSuffix(id, `")`)
	}
	for name, value := range want {
		if got[name] != value {
			t.Errorf("the error's %s is %q, expected was %q: %v", name, got[name], value, err)
		}
	}
}

// makeCall translates a call of a case to the Go client.
func makeCall(t *testing.T, cl *Client, call string, a callArgs) (any, error) {
	t.Helper()
	ctx, filter := t.Context(), Filter{Match: string(a.Where)}
	if a.IDs != nil {
		filter.IDs = Only(a.IDs)
	}
	switch call {
	case "put":
		in := content(a.Content)
		if a.Vector != nil {
			in = wire.DocumentInput{Snippets: []wire.SnippetInput{{Content: a.Content, Vector: a.Vector}}}
		}
		return first(cl.PutDocument(ctx, "notes", a.ID, in))
	case "put_many":
		return nil, putMany(ctx, cl, a)
	case "put_file":
		owner := OwnedBy(&wire.Owner{Type: a.Owner[0], ID: a.Owner[1]})
		return first(cl.ImportFile(ctx, "notes", File{Name: a.Name, Data: []byte(a.Content)}, owner))
	case "remember":
		return first(cl.Remember(ctx, "notes", wire.RememberInput{Text: a.Text}))
	case "get":
		if !a.Vectors {
			return first(cl.GetDocument(ctx, "notes", a.ID))
		}
		doc, err := first(cl.GetDocument(ctx, "notes", a.ID, WithEmbeddings(AsBase64)))
		for i := range doc.Snippets {
			if doc.Snippets[i].Vector, err = SnippetVector(doc.Snippets[i]); err != nil {
				return nil, err
			}
		}
		return doc, err
	case "search":
		in := wire.SearchInput{Text: a.Text, Vector: a.Vector, Limit: a.Limit, Approximate: a.Approximate, Exact: a.Exact}
		found, err := first(cl.Search(ctx, "notes", in))
		if err != nil {
			return nil, err
		}
		return found.Hits, nil
	case "update":
		return first(cl.UpdateDocument(ctx, "notes", a.ID, func(doc *wire.Document) (wire.DocumentPatch, error) {
			var metadata map[string]int
			err := json.Unmarshal(doc.Metadata, &metadata)
			changed := fmt.Appendf(nil, `{%q: %d}`, a.Increment, metadata[a.Increment]+1)
			return wire.DocumentPatch{Metadata: changed}, err
		}))
	case "list":
		var all []wire.Document
		for q := (ListQuery{Filter: filter}); ; {
			page, err := first(cl.ListDocuments(ctx, "notes", q))
			if err != nil || page.NextCursor == "" {
				return append(all, page.Items...), err
			}
			all, q.Cursor = append(all, page.Items...), page.NextCursor
		}
	case "delete":
		deleted, _, err := cl.DeleteMatching(ctx, "notes", filter)
		return deleted, err
	case "update_many":
		updated, _, err := cl.PatchMatching(ctx, "notes", filter, wire.MetadataPatch{Metadata: a.Metadata})
		return updated, err
	case "forget":
		return first(cl.Forget(ctx, "notes", wire.ForgetInput{IDs: a.IDs, DryRun: a.DryRun}))
	case "count":
		found, err := first(cl.CountDocuments(ctx, "notes", filter, ""))
		if err != nil {
			return nil, err
		}
		return found.Documents, nil
	}
	t.Fatalf("the call %q is unknown", call)
	return nil, nil
}

// first drops the Meta of a call.
func first[T any](out *T, _ Meta, err error) (*T, error) {
	if out == nil {
		out = new(T)
	}
	return out, err
}

// putMany returns the first refusal, if there is one.
func putMany(ctx context.Context, cl *Client, a callArgs) error {
	var refused error
	_, err := cl.ImportDocuments(ctx, "notes", func(yield func(wire.DocumentInput) bool) {
		for i := range a.Count {
			in := content(strings.Repeat("x", a.Bytes))
			in.ID = fmt.Sprintf("n%d", i+1)
			if !yield(in) {
				return
			}
		}
	}, ImportOptions{OnResult: func(res wire.ImportResult) error {
		if refused == nil && !applied(res) {
			refused = lineError(&request{method: http.MethodPost}, "", &res)
		}
		return nil
	}})
	return errors.Join(err, refused)
}

// scriptedNodes answers as a case says.
type scriptedNodes struct {
	t        *testing.T
	script   []*sharedRequest
	answered time.Time // the last request
	names    map[string]string
	stored   []string // ids of an import
}

func (n *scriptedNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/readyz" { // a probe
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	body, _ := io.ReadAll(r.Body)
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil {
		trace.WroteHeaders()
	}
	if len(n.script) == 0 {
		n.t.Errorf("unexpected: %s %s", r.Method, r.URL)
		return nil, io.ErrUnexpectedEOF
	}
	want := n.script[0]
	if !want.Repeat {
		n.script = n.script[1:]
	}
	n.check(want, r, body)
	resp, err := n.answer(want, r, body)
	n.answered = time.Now()
	return resp, err
}

func (n *scriptedNodes) check(want *sharedRequest, r *http.Request, body []byte) {
	t := n.t
	t.Helper()
	if got := r.Method + " " + r.URL.Path; want.Request != "" && want.Request != got {
		t.Errorf("the request is %s, expected was %s", got, want.Request)
	}
	n.checkName("the node", want.Node, r.URL.Host)
	for name, value := range want.Headers {
		n.checkName(name, value, r.Header.Get(name))
	}
	for name, value := range want.Query {
		got := r.URL.Query().Get(name)
		var parsed any
		_ = json.Unmarshal([]byte(got), &parsed)
		if value == nil && got != "" || value != nil && value != got && !matches(value, parsed) {
			t.Errorf("%s is %q in the query, expected was %v", name, got, value)
		}
	}
	if want.Body != nil {
		var got any
		if err := json.Unmarshal(body, &got); err != nil || !matches(want.Body, got) {
			t.Errorf("the body is %s, expected was %v", body, want.Body)
		}
	}
	if got := lineIDs(body); want.IDs != nil && !slices.Equal(got, want.IDs) {
		t.Errorf("the documents are %v, expected were %v", got, want.IDs)
	}
	if want.MaxBytes > 0 && len(body) > want.MaxBytes || want.MaxLines > 0 && len(lineIDs(body)) > want.MaxLines {
		t.Errorf("the body has %d bytes and %d lines", len(body), len(lineIDs(body)))
	}
	if pause := time.Since(n.answered).Seconds(); want.Pause != nil && (pause < want.Pause[0] || pause > want.Pause[1]) {
		t.Errorf("the pause was %.2f s, expected were %v", pause, want.Pause)
	}
}

// checkName compares a value. Equal names that begin with $ stand for equal values, others for others.
func (n *scriptedNodes) checkName(what, want, got string) {
	n.t.Helper()
	if strings.HasPrefix(want, "$") {
		if n.names[want] == "" && !slices.Contains(slices.Collect(maps.Values(n.names)), got) {
			n.names[want] = got
		}
		want = n.names[want]
		if want == "" {
			n.t.Errorf("%s is %q, as for an earlier request", what, got)
			return
		}
	}
	if want != "" && want != got {
		n.t.Errorf("%s is %q, expected was %q", what, got, want)
	}
}

func lineIDs(body []byte) []string {
	var ids []string
	for line := range bytes.Lines(body) {
		var doc struct{ ID string }
		_ = json.Unmarshal(line, &doc)
		ids = append(ids, doc.ID)
	}
	return ids
}

func (n *scriptedNodes) answer(want *sharedRequest, r *http.Request, body []byte) (*http.Response, error) {
	switch string(want.Answer) {
	case `"lost"`:
		return nil, io.ErrUnexpectedEOF
	case `"silence"`:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case `"stored"`:
		var out bytes.Buffer
		ids := lineIDs(body)
		for i, id := range ids {
			fmt.Fprintf(&out, `{"line":%d,"id":%q,"status":201,"revision":%d}`+"\n", i+1, id, i+1)
		}
		fmt.Fprintf(&out, `{"done":true,"last_line":%d,"applied":%d}`+"\n", len(ids), len(ids))
		n.stored = append(n.stored, ids...)
		return response(200, wire.TypeNDJSON, &out), nil
	}
	var a struct {
		Status  int
		Headers map[string]string
		Body    json.RawMessage
		Lines   []json.RawMessage
		Then    string
	}
	if err := json.Unmarshal(want.Answer, &a); err != nil {
		n.t.Fatal(err)
	}
	kind, text := wire.TypeJSON, io.Reader(bytes.NewReader(a.Body))
	var page string
	switch {
	case json.Unmarshal(a.Body, &page) == nil:
		kind, text = "text/html", strings.NewReader(page)
	case a.Lines != nil:
		kind, text = wire.TypeNDJSON, bytes.NewReader(append(bytes.Join(anyBytes(a.Lines), []byte("\n")), '\n'))
		for _, line := range a.Lines {
			var res wire.ImportResult
			if err := json.Unmarshal(line, &res); err == nil && applied(res) {
				n.stored = append(n.stored, res.ID)
			}
		}
	case a.Status >= 400:
		kind = wire.TypeProblem
	}
	if a.Then == "lost" {
		text = io.MultiReader(text, lostReader{})
	}
	resp := response(a.Status, kind, text)
	for name, value := range a.Headers {
		resp.Header.Set(name, value)
	}
	return resp, nil
}

func response(status int, kind string, body io.Reader) *http.Response {
	return &http.Response{
		StatusCode: status, Header: http.Header{"Content-Type": {kind}}, Body: io.NopCloser(body), ContentLength: -1,
	}
}

func anyBytes(lines []json.RawMessage) (out [][]byte) {
	for _, line := range lines {
		var compact bytes.Buffer
		_ = json.Compact(&compact, line)
		out = append(out, compact.Bytes())
	}
	return out
}

type lostReader struct{}

func (lostReader) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// matches reports whether got has what want has. Objects may have more fields.
func matches(want, got any) bool {
	switch want := want.(type) {
	case map[string]any:
		fields, ok := got.(map[string]any)
		for name, value := range want {
			ok = ok && matches(value, fields[name])
		}
		return ok
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(want, list, matches)
	}
	return reflect.DeepEqual(want, got)
}

func plainText(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// plain returns a result as JSON decodes it.
func plain(t *testing.T, v any) (out any) {
	t.Helper()
	if err := json.Unmarshal([]byte(plainText(t, v)), &out); err != nil {
		t.Fatal(err)
	}
	return out
}
