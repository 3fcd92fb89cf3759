package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestReplayedAnswers(t *testing.T) {
	n := startNode(t, nil)
	requests := []struct{ method, path, body string }{
		{"POST", "/v1/collections/c/docs", `{"content":"x"}`}, // the server creates the id
		{"PUT", "/v1/collections/c/docs/d", `{"content":["x","y"],"metadata":{"k":"<&>"}}`},
		{"PUT", "/v1/collections/c/docs/d/embeddings", `{"model":"m","embeddings":[{"index":0,"vector":[1,2]}]}`},
		{"PUT", "/v1/collections/c/docs/d/snippets/1", `{"content":"z"}`},
		{"POST", "/v1/collections/c/batch", `{"operations":[{"op":"patch_doc","id":"d","patch":{"title":"t"}}]}`},
		{"DELETE", "/v1/collections/c/docs/d/snippets/0", ""},
		{"DELETE", "/v1/collections/c/docs/d", ""},
		{"DELETE", "/v1/collections/c/docs/d", ""}, // refused; the problem has the id of the first request
		{"PUT", "/v1/collections/new", `{"dimension":3,"approximate":true}`},
	}
	for i, r := range requests {
		key := fmt.Sprintf("key-%d", i)
		first := n.do(t, r.method, r.path, r.body, wire.HeaderIdempotencyKey, key)
		index := n.index
		again := n.do(t, r.method, r.path, r.body, wire.HeaderIdempotencyKey, key)
		if first.status != again.status || !bytes.Equal(first.body, again.body) {
			t.Errorf("%s %s: first %d %s\nthen %d %s", r.method, r.path, first.status, first.body, again.status, again.body)
		}
		if first.header.Get(wire.HeaderReplayed) != "" || again.header.Get(wire.HeaderReplayed) != "true" {
			t.Errorf("%s %s: replayed headers %q, %q", r.method, r.path, first.header.Get(wire.HeaderReplayed),
				again.header.Get(wire.HeaderReplayed))
		}
		if again.header.Get(wire.HeaderIndex) != fmt.Sprint(index) {
			t.Errorf("%s %s: the replay has index %s, the first answer had %d", r.method, r.path,
				again.header.Get(wire.HeaderIndex), index)
		}
	}
	p := n.want(t, 422, nil, "POST", "/v1/collections/c/docs",
		`{"content":"other"}`, wire.HeaderIdempotencyKey, "key-0").problem(t)
	if p.Code != wire.CodeKeyReused {
		t.Errorf("%+v", p)
	}
	// A timeout or another header does not make it another request.
	n.want(t, 201, nil, "POST", "/v1/collections/c/docs?timeout=3s",
		`{"content":"x"}`, wire.HeaderIdempotencyKey, "key-0", "X-Other", "1")
}

// A collection's setting for approximate searches stays until it is changed.
func TestApproximateIsASetting(t *testing.T) {
	n := startNode(t, nil)
	for _, tt := range []struct {
		body   string
		status int
		want   bool
	}{
		{`{}`, 201, false},
		{`{"approximate":true}`, 200, true},
		{`{"analyzer":"english"}`, 200, true},
		{`{"approximate":false}`, 200, false},
	} {
		var put, got wire.Collection
		n.want(t, tt.status, &put, "PUT", "/v1/collections/c", tt.body)
		n.want(t, 200, &got, "GET", "/v1/collections/c", "")
		if put.Approximate != tt.want || got.Approximate != tt.want {
			t.Errorf("%s: the answer says %v, and a read %v", tt.body, put.Approximate, got.Approximate)
		}
	}
	p := n.want(t, 400, nil, "PUT", "/v1/collections/c", `{"approximate":"yes"}`).problem(t)
	if p.Field != "approximate" {
		t.Errorf("%+v", p)
	}
}

// A replay repeats the first answer, even if the same request would be refused now.
func TestReplayAfterTheCollectionChanged(t *testing.T) {
	n := startNode(t, nil)
	requests := []struct{ method, path, body string }{
		{"PUT", "/docs/d", `{"snippets":[{"content":"x","vector":[1,2,3]}]}`},
		{"POST", "/docs", `{"snippets":[{"content":"x","vector":[1,2,3]}]}`},
		{"PUT", "/docs/d/snippets/0", `{"content":"y","vector":[1,2,3]}`},
		{"PATCH", "/docs/d/snippets/0", `{"vector":[1,2,3]}`},
		{"PUT", "/docs/d/embeddings", `{"embeddings":[{"index":0,"vector":[1,2,3]}]}`},
		{"POST", "/batch", `{"operations":[{"op":"put_doc","id":"e","doc":{"snippets":[{"content":"x","vector":[1,2,3]}]}}]}`},
		{"PUT", "/docs/d/embeddings?dimension=3", rawBody(1, 2, 3)},
	}
	media := func(body string) string {
		if body[0] != '{' {
			return wire.TypeVector
		}
		return wire.TypeJSON
	}
	const c = "/v1/collections/c"
	var first []answer
	for i, r := range requests {
		a := n.do(t, r.method, c+r.path, r.body, wire.HeaderIdempotencyKey, fmt.Sprint("k", i), "Content-Type", media(r.body))
		if a.status >= 300 {
			t.Fatalf("%s %s: %d %s", r.method, r.path, a.status, a.body)
		}
		first = append(first, a)
	}
	n.want(t, 204, nil, "DELETE", c, "")
	n.want(t, 201, nil, "PUT", c, `{"dimension":4}`)
	n.want(t, 201, nil, "PUT", c+"/docs/d", `{"content":"x"}`)
	before := string(n.dump())
	for i, r := range requests {
		again := n.do(t, r.method, c+r.path, r.body, wire.HeaderIdempotencyKey, fmt.Sprint("k", i), "Content-Type", media(r.body))
		if again.status != first[i].status || !bytes.Equal(again.body, first[i].body) ||
			again.header.Get(wire.HeaderReplayed) != "true" {
			t.Errorf("%s %s: first %d %s\nthen %d %s", r.method, r.path, first[i].status, first[i].body, again.status,
				again.body)
		}
		for name, headers := range map[string][]string{
			"no key": nil, "a new key": {wire.HeaderIdempotencyKey, fmt.Sprint("new", i)},
		} {
			headers = append(headers, "Content-Type", media(r.body))
			if p := n.want(t, 422, nil, r.method, c+r.path, r.body, headers...).problem(t); p.Code != wire.CodeDimensionMismatch {
				t.Errorf("%s %s with %s: %+v", r.method, r.path, name, p)
			}
		}
	}
	if after := string(n.dump()); after != before {
		t.Errorf("something was changed:\n%s\n%s", before, after)
	}
}

// A new leader may not have applied everything yet. So before it refuses a vector, it checks the newest
// state.
func TestVectorsAreCheckedAgainstTheNewestState(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"dimension":3}`)
	var levels []contract.Level
	n.onView = func(_ context.Context, c contract.Consistency) error {
		if levels = append(levels, c.Level); c.Level == contract.Linearizable {
			n.configure("c", &command.PutCollection{Dimension: proto.Uint32(2)})
		}
		return nil
	}
	const path = "/v1/collections/c/docs/d"
	n.want(t, 201, nil, "PUT", path, `{"snippets":[{"content":"x","vector":[3,4]}]}`)
	if want := []contract.Level{contract.Local, contract.Linearizable}; !slices.Equal(levels, want) {
		t.Errorf("read at %v, want %v", levels, want)
	}
	// A vector that fits needs no linearizable read. One that does not fit is reported with its field.
	levels = nil
	n.want(t, 200, nil, "PUT", path, `{"snippets":[{"content":"x","vector":[5,12]}]}`)
	if want := []contract.Level{contract.Local}; !slices.Equal(levels, want) {
		t.Errorf("read at %v, want %v", levels, want)
	}
	p := n.want(t, 422, nil, "PUT", path, `{"snippets":[{"content":"x","vector":[1,2,3]}]}`).problem(t)
	if p.Code != wire.CodeDimensionMismatch || p.Field != "snippets[0].vector" {
		t.Errorf("%+v", p)
	}
	// Without a linearizable read, the refusal is temporary.
	n.onView = func(_ context.Context, c contract.Consistency) error {
		if c.Level == contract.Linearizable {
			return contract.ErrNoLeader
		}
		return nil
	}
	p = n.want(t, 503, nil, "PUT", path, `{"snippets":[{"content":"x","vector":[1,2,3]}]}`).problem(t)
	if p.Code != wire.CodeNoLeader || p.Outcome != contract.OutcomeNotApplied {
		t.Errorf("%+v", p)
	}
}

func TestRequestHash(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/d", `{"content":"x"}`)
	const path, body = "/v1/collections/c/docs/d", `{"title":"t"}`
	n.want(t, 200, nil, "PATCH", path, body, wire.HeaderIdempotencyKey, "k")
	for name, a := range map[string]answer{
		"method":    n.do(t, "PUT", path, body, wire.HeaderIdempotencyKey, "k"),
		"path":      n.do(t, "PATCH", path+"2", body, wire.HeaderIdempotencyKey, "k"),
		"condition": n.do(t, "PATCH", path, body, wire.HeaderIdempotencyKey, "k", "If-Match", "*"),
		"body":      n.do(t, "PATCH", path, body+" ", wire.HeaderIdempotencyKey, "k"),
	} {
		if a.status != 422 || a.problem(t).Code != wire.CodeKeyReused {
			t.Errorf("another %s: %d %s", name, a.status, a.body)
		}
	}
}

func TestMetricChangesDuringAWrite(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "")
	changes := 1
	n.onPropose = func(context.Context, *command.Command) error {
		if changes > 0 {
			changes--
			n.configure("c", &command.PutCollection{Metric: new("dot")})
		}
		return nil
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/d", `{"snippets":[{"content":"x","vector":[3,4]}]}`)
	var s wire.Snippet
	n.want(t, 200, &s, "GET", "/v1/collections/c/docs/d/snippets/0?with_embeddings=true", "")
	if s.Vector[0] != 3 {
		t.Errorf("the vector was prepared for the old metric: %v", s.Vector)
	}
}

// Of several concurrent writers with the same If-Match, one succeeds.
func TestConcurrentIfMatch(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/d", `{"title":"0"}`)
	tag := `"2"`
	for round := range 20 {
		answers := make([]answer, 4)
		var wg sync.WaitGroup
		for i := range answers {
			wg.Go(func() {
				answers[i] = n.do(t, "PATCH", "/v1/collections/c/docs/d", fmt.Sprintf(`{"title":"%d.%d"}`, round, i),
					"If-Match", tag)
			})
		}
		wg.Wait()
		won := 0
		for _, a := range answers {
			switch a.status {
			case 200:
				won++
				tag = a.header.Get("ETag")
			case 412:
			default:
				t.Fatalf("status %d: %s", a.status, a.body)
			}
		}
		if won != 1 {
			t.Fatalf("round %d: %d writers won", round, won)
		}
	}
}

func TestWriteErrorsHaveAnOutcome(t *testing.T) {
	n := startNode(t, nil)
	for _, row := range []struct {
		err     error
		status  int
		outcome string
	}{
		{&contract.OutcomeUnknownError{Cause: errPlain}, 504, "unknown"},
		{&contract.OverloadError{Reason: contract.ApplyLag, RetryAfter: 3 * time.Second}, 503, "not_applied"},
		{contract.ErrNoLeader, 503, "not_applied"},
		{contract.ErrExpired, 504, "not_applied"},
		{context.DeadlineExceeded, 504, "unknown"}, // it may have been proposed
		{errPlain, 504, "unknown"},
	} {
		n.onPropose = func(context.Context, *command.Command) error { return fmt.Errorf("somewhere: %w", row.err) }
		p := n.want(t, row.status, nil, "PUT", "/v1/collections/c/docs/d", `{}`).problem(t)
		if p.Outcome != row.outcome || strings.Contains(p.Detail, "somewhere") {
			t.Errorf("%v: %+v", row.err, p)
		}
	}
	n.onPropose = func(context.Context, *command.Command) error { panic("deliberate") }
	if p := n.want(t, 504, nil, "PUT", "/v1/collections/c/docs/d", `{}`).problem(t); p.Outcome != "unknown" {
		t.Errorf("a panic in the proposal: %+v", p)
	}
	n.onView = func(context.Context, contract.Consistency) error { panic("deliberate") }
	if p := n.want(t, 500, nil, "GET", "/v1/collections/c", "").problem(t); p.Outcome != "" || p.RequestID == "" {
		t.Errorf("a panic in a read: %+v", p)
	}
}

func TestExpiredWriteIsNotProposed(t *testing.T) {
	n := startNode(t, nil)
	var proposed atomic.Bool
	n.onPropose = func(context.Context, *command.Command) error { proposed.Store(true); return nil }
	n.onView = func(ctx context.Context, _ contract.Consistency) error { <-ctx.Done(); return nil }
	p := n.want(t, 504, nil, "PUT", "/v1/collections/c/docs/d?timeout=20ms",
		`{"snippets":[{"content":"x","vector":[1]}]}`).problem(t)
	if proposed.Load() || p.Outcome != "not_applied" || p.Code != wire.CodeTimeout {
		t.Errorf("proposed %v, %+v", proposed.Load(), p)
	}
}

func TestReadTimeouts_Timed(t *testing.T) {
	testenv.Timed(t)
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "")
	var seen contract.Consistency
	n.onView = func(ctx context.Context, c contract.Consistency) error { seen = c; <-ctx.Done(); return ctx.Err() }
	for _, row := range []struct {
		query string
		code  wire.Code
		want  contract.Consistency
	}{
		{"consistency=bounded&max_staleness=500ms", wire.CodeTooStale, contract.Consistency{Level: contract.Bounded, MaxStaleness: 500 * time.Millisecond}},
		{"consistency=session&min_index=99", wire.CodeBehind, contract.Consistency{Level: contract.Session, MinIndex: 99}},
		{"consistency=linearizable", wire.CodeBehind, contract.Consistency{Level: contract.Linearizable}},
	} {
		a := n.want(t, 503, nil, "GET", "/v1/collections/c?timeout=20ms&"+row.query, "")
		p := a.problem(t)
		if p.Code != row.code || a.header.Get("Retry-After") == "" || seen != row.want || p.Outcome != "" {
			t.Errorf("%s: %+v, asked for %+v", row.query, p, seen)
		}
	}
	n.onView = nil
	n.want(t, 200, nil, "GET", "/v1/collections/c?consistency=session&min_index=2&cluster_id=cluster-1", "")
	if p := n.want(t, 409, nil, "GET", "/v1/collections/c?cluster_id=other",
		"").problem(t); p.Code != wire.CodeWrongCluster {
		t.Errorf("%+v", p)
	}
	p := n.want(t, 400, nil, "GET", "/v1/collections/c?min_index=x", "").problem(t)
	if !strings.Contains(p.Detail, wire.HeaderIndex) {
		t.Errorf("%q does not say where an index comes from", p.Detail)
	}
}

func TestTooLargeDocuments(t *testing.T) {
	n := startNode(t, nil)
	text := strings.Repeat("x", 800<<10)
	p := n.want(t, 413, nil, "PUT", "/v1/collections/c/docs/d",
		`{"content":["`+text+`","`+text+`","`+text+`"]}`).problem(t)
	if p.Code != wire.CodeDocumentTooLarge {
		t.Errorf("%+v", p)
	}
	p = n.want(t, 413, nil, "PUT", "/v1/collections/c/docs/d",
		`{"title":"`+strings.Repeat("x", transport.MaxFileBytes)+`"}`).problem(t)
	if p.Code != wire.CodeBodyTooLarge || p.Outcome != "not_applied" {
		t.Errorf("%+v", p)
	}
}
