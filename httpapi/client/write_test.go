package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestWritesGoToTheLeader(t *testing.T) {
	c := newFakeCluster(t, 3)
	c.leader = 2
	cl := c.client(nil)
	eventually(t, "writes go straight to the leader", func() bool {
		_, meta, err := cl.PutDocument(t.Context(), "c", "d", content("x"))
		if err != nil {
			t.Fatal(err)
		}
		if meta.Node != "n3" {
			t.Fatalf("the answer is of %q, the leader is n3", meta.Node)
		}
		return meta.ForwardedBy == ""
	})
	if got := cl.Leader(); got != c.nodes[2].srv.URL {
		t.Fatalf("the leader is taken to be at %q, it is at %q", got, c.nodes[2].srv.URL)
	}
	// After a change of leader, the old leader forwards the write, and the client learns the
	// new address.
	c.with(func() { c.leader = 0 })
	eventually(t, "writes go straight to the new leader", func() bool {
		_, meta, err := cl.PutDocument(t.Context(), "c", "d", content("x"))
		return err == nil && meta.ForwardedBy == "" && meta.Node == "n1"
	})
}

func TestLeaderHint_Timed(t *testing.T) {
	testenv.Timed(t)
	c := newFakeCluster(t, 2)
	c.leader = 1
	c.setHook(func(n *fakeNode, w http.ResponseWriter, r *http.Request, _ []byte) bool {
		if n.n == 1 {
			return false
		}
		c.with(func() { n.headers(w, c.index, "") })
		writeProblem(w, wire.CodeNotLeader, OutcomeNotApplied, 1, c.nodes[1].srv.URL)
		return true
	})
	var events []RetryEvent
	// Only the follower is configured; the leader's address comes from the hint.
	cl := mustNew(t, []string{c.nodes[0].srv.URL}, Options{OnRetry: func(e RetryEvent) { events = append(events, e) }})
	begin := time.Now()
	_, meta, err := cl.PutDocument(t.Context(), "c", "d", content("x"))
	if err != nil {
		t.Fatal(err)
	}
	got := c.requests()
	if len(got) != 2 || got[0].node != "n1" || got[1].node != "n2" ||
		got[0].key == "" || got[0].key != got[1].key || got[0].body != got[1].body {
		t.Fatalf("sent %+v", got)
	}
	if meta.Attempts != 2 || len(events) != 1 || !events[0].Free || events[0].Wait != 0 {
		t.Fatalf("attempts %d, retries %+v", meta.Attempts, events)
	}
	if spent := time.Since(begin); spent > 900*time.Millisecond {
		t.Fatalf("the hint was followed after %v, although Retry-After is for those without one", spent)
	}
	if cl.core.budget.tokens < cl.core.opts.Budget.Burst {
		t.Fatalf("the hint spent budget: %g tokens are left", cl.core.budget.tokens)
	}
	// The next write goes there directly.
	if _, meta, err = cl.PutDocument(t.Context(), "c", "d", content("y")); err != nil || meta.Attempts != 1 {
		t.Fatalf("attempts %d, error %v", meta.Attempts, err)
	}
}

func TestIgnoredLeaderHints(t *testing.T) {
	for _, o := range []struct {
		endpoint, hint string
		discover       bool
	}{
		{"https://a:1", "http://b:1", true},
		{"http://a:1", "http://b:1", false},
		{"http://a:1", "ftp://b:1", true},
		{"http://a:1", "http://u:p@b:1", true},
		{"http://a:1", "", true},
	} {
		p, err := newPool([]string{o.endpoint}, o.discover)
		if err != nil {
			t.Fatal(err)
		}
		if e := p.hint(o.hint); e != nil {
			t.Errorf("with %+v the client would send its token to %s", o, e.url)
		}
	}
}

// encoding/json would put U+FFFD in their place.
func TestInvalidUTF8IsRejected(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	const bad = "caf\xe9"
	embeddings := wire.EmbeddingsInput{Model: bad, Embeddings: []wire.EmbeddingInput{{Vector: wire.Floats{1}}}}
	operations := []wire.Operation{
		{Op: wire.OpPutDoc, ID: "d", Doc: &wire.DocumentInput{Snippets: []wire.SnippetInput{{Content: "x"}, {Content: bad}}}},
	}
	imported := func(yield func(wire.DocumentInput) bool) { yield(wire.DocumentInput{ID: "d", Title: bad}) }
	for want, call := range map[string]func() error{
		"/content/0": func() error { _, _, err := cl.PutDocument(t.Context(), "c", "d", content(bad)); return err },
		"/model":     func() error { _, _, err := cl.PutEmbeddings(t.Context(), "c", "d", embeddings); return err },
		"/operations/0/doc/snippets/1/content": func() error {
			_, _, err := cl.Batch(t.Context(), "c", operations)
			return err
		},
		"/title": func() error { _, err := cl.ImportDocuments(t.Context(), "c", imported, ImportOptions{}); return err },
	} {
		if err := call(); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("invalid UTF-8 within %q", want)) {
			t.Errorf("%s: %v", want, err)
		}
	}
	if len(c.docs) > 0 {
		t.Errorf("stored %+v", c.docs)
	}
}

func TestFailoverFromADeadNode(t *testing.T) {
	c := newFakeCluster(t, 2)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dead := "http://" + l.Addr().String()
	l.Close()
	retries := 0
	cl := mustNew(t, append(c.urls(), dead), Options{OnRetry: func(RetryEvent) { retries++ }, NoDiscovery: true})
	for range 50 {
		if _, _, err := cl.GetDocument(t.Context(), "c", "none"); !IsNotFound(err) {
			t.Fatal(err)
		}
		// This holds even without a key: a request that was never sent can go to another node.
		if _, _, err := cl.PutDocument(t.Context(), "c", "d", content("x"), WithoutIdempotencyKey()); err != nil {
			t.Fatal(err)
		}
	}
	if retries == 0 || retries > 10 {
		t.Fatalf("%d retries in 100 calls; the dead node must be tried, and then passed over", retries)
	}
}

func TestLostAnswerIsRetriedWithTheSameKey(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.setHook(once(isMethod(http.MethodPut), func(n *fakeNode, w http.ResponseWriter, r *http.Request, body []byte) {
		c.apply(r, body)
		reset(w)
	}))
	cl := c.client(nil)
	_, meta, err := cl.PutDocument(t.Context(), "c", "d", content("x"))
	if err != nil {
		t.Fatal(err)
	}
	got := c.requests()
	if len(got) != 2 || got[0].key != got[1].key || got[0].body != got[1].body {
		t.Fatalf("sent %+v", got)
	}
	if !meta.Replayed || meta.Index != 1 || c.applied[got[0].key] != 1 || c.docs["/v1/collections/c/docs/d"].puts != 1 {
		t.Fatalf("meta %+v, applied %v", meta, c.applied)
	}
}

func TestWritesWithoutKeyAreNotRetriedAfterSending(t *testing.T) {
	for name, fail := range map[string]func(n *fakeNode, w http.ResponseWriter){
		"reset": func(_ *fakeNode, w http.ResponseWriter) { reset(w) },
		"unknown": func(n *fakeNode, w http.ResponseWriter) {
			n.problem(w, wire.CodeOutcomeUnknown, OutcomeUnknownToNode, 1)
		},
		"proxy": func(_ *fakeNode, w http.ResponseWriter) { http.Error(w, "bad gateway", http.StatusBadGateway) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, 2)
			c.setHook(func(n *fakeNode, w http.ResponseWriter, r *http.Request, _ []byte) bool {
				fail(n, w)
				return true
			})
			cl := c.client(nil)
			for what, call := range map[string]func() error{
				"put": func() error {
					_, _, err := cl.PutDocument(t.Context(), "c", "d", content("x"), WithoutIdempotencyKey())
					return err
				},
				"add member": func() error {
					_, err := cl.AddMember(t.Context(), wire.MemberInput{ID: "n9", RaftAddr: "x:1"})
					return err
				},
				"snapshot": func() error { _, _, err := cl.Snapshot(t.Context(), c.urls()[0]); return err },
			} {
				before := len(c.requests())
				err := call()
				if !OutcomeUnknown(err) {
					t.Errorf("%s: the error %v does not say that the outcome is unknown", what, err)
				}
				var e *Error
				if !errors.As(err, &e) || e.GaveUp != GaveUpNoKey {
					t.Errorf("%s: gave up for %q", what, e.GaveUp)
				}
				got := c.requests()[before:]
				if len(got) != 1 || got[0].key != "" {
					t.Errorf("%s: sent %+v", what, got)
				}
			}
		})
	}
}

func TestWritesWithoutKeyAreRetriedIfNotApplied(t *testing.T) {
	c := newFakeCluster(t, 2)
	c.setHook(once(isMethod(http.MethodPut), func(n *fakeNode, w http.ResponseWriter, _ *http.Request, _ []byte) {
		n.problem(w, wire.CodeNoLeader, OutcomeNotApplied, 0)
	}))
	_, meta, err := c.client(nil).PutDocument(t.Context(), "c", "d", content("x"), WithoutIdempotencyKey())
	if err != nil || meta.Attempts != 2 || len(c.requests()) != 2 {
		t.Fatalf("attempts %d, error %v", meta.Attempts, err)
	}
}

func TestIdempotencyKeyOption(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	for i, want := range []bool{false, true} {
		_, meta, err := cl.PutDocument(t.Context(), "c", "d", content("x"), IdempotencyKey("mine"))
		if err != nil || meta.Replayed != want {
			t.Fatalf("put %d: replayed %v, error %v", i, meta.Replayed, err)
		}
	}
	_, _, err := cl.PutDocument(t.Context(), "c", "d", content("other"), IdempotencyKey("mine"))
	if CodeOf(err) != wire.CodeKeyReused {
		t.Fatalf("error %v", err)
	}
	if got := c.requests(); len(got) != 3 {
		t.Fatalf("a final refusal was repeated: %d requests", len(got))
	}
}

// Once an answer was lost, only the state machine can say that the write was not applied: it checks the key first and
// stores its refusals under it. Those from before it, and write_conflict, say nothing about the earlier attempt.
func TestRefusalAfterALostAnswer(t *testing.T) {
	for _, row := range []struct {
		problem wire.Problem
		unknown bool
	}{
		{wire.Problem{Code: wire.CodeRevisionMismatch}, false},
		{wire.Problem{Code: wire.CodeNotFound}, false},
		{wire.Problem{Code: wire.CodeOwnerConflict}, false},
		{wire.Problem{Code: wire.CodeDimensionMismatch}, false},
		{wire.Problem{Code: wire.CodeDimensionMismatch, Field: "vector"}, true},
		{wire.Problem{Code: wire.CodeInvalidField, Field: "title"}, true},
		{wire.Problem{Code: wire.CodeRouteNotFound}, true},
		{wire.Problem{Code: wire.CodeWriteConflict}, true},
		{wire.Problem{Code: wire.CodeNoLeader}, true},
	} {
		for _, lost := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				s := &script{serve: func(n int, w http.ResponseWriter, _ *http.Request) error {
					if n == 1 && lost {
						return io.ErrUnexpectedEOF
					}
					row.problem.Outcome = OutcomeNotApplied
					w.Header().Set("Content-Type", wire.TypeProblem)
					w.WriteHeader(row.problem.Code.Info().Status)
					return json.NewEncoder(w).Encode(row.problem)
				}}
				_, err := put(s.client(t, 1, Options{MaxAttempts: 2}), IfMatch(3))
				if CodeOf(err) != row.problem.Code || OutcomeUnknown(err) != (lost && row.unknown) {
					t.Errorf("%+v after a lost answer (%v): unknown %v, error %v", row.problem, lost, OutcomeUnknown(err), err)
				}
			})
		}
	}
}

func TestFailoverFromAHangingNode_Timed(t *testing.T) {
	testenv.Timed(t)
	c := newFakeCluster(t, 2)
	cl := c.client(func(o *Options) { o.AttemptTimeout = time.Second })
	if _, _, err := cl.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the leader is known", func() bool { return cl.Leader() == c.nodes[0].srv.URL })
	c.setHook(func(n *fakeNode, w http.ResponseWriter, r *http.Request, _ []byte) bool {
		if n.n != 0 {
			return false
		}
		<-r.Context().Done() // as a stopped process: the connection stays, nothing comes
		return true
	})
	begin := time.Now()
	_, meta, err := cl.PutDocument(t.Context(), "c", "d", content("y"))
	if err != nil || meta.Attempts != 2 || meta.ForwardedBy != "n2" {
		t.Fatalf("meta %+v, error %v", meta, err)
	}
	if spent := time.Since(begin); spent > cl.core.opts.Timeout*3/4 {
		t.Fatalf("it took %v", spent)
	}
}

func TestDeadlineIsSent(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if _, _, err := cl.PutDocument(ctx, "c", "d", content("x")); err != nil {
		t.Fatal(err)
	}
	d, err := time.ParseDuration(c.requests()[0].timeout)
	if err != nil || d > 2*time.Second || d < 1500*time.Millisecond {
		t.Fatalf("%s is %q (%v)", wire.HeaderTimeout, c.requests()[0].timeout, err)
	}
	c.setHook(func(_ *fakeNode, _ http.ResponseWriter, r *http.Request, _ []byte) bool {
		<-r.Context().Done()
		return true
	})
	ctx, cancel = context.WithTimeout(t.Context(), time.Second) // for the request to get there
	defer cancel()
	_, _, err = cl.PutDocument(ctx, "c", "d", content("x"))
	if !errors.Is(err, context.DeadlineExceeded) || !OutcomeUnknown(err) {
		t.Fatalf("error %v", err)
	}
	if n := len(c.requests()); n != 2 {
		t.Fatalf("%d requests; nothing may be sent after the deadline", n)
	}
}

func TestConnectionsAreReused(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	const workers, each = 200, 10
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for range each {
				if _, _, err := cl.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	c.with(func() {
		// net/http may dial a connection that it then does not need.
		if c.conns > 2*workers {
			t.Errorf("%d connections for %d workers", c.conns, workers)
		}
		if c.index != workers*each {
			t.Errorf("%d writes were applied, %d were made", c.index, workers*each)
		}
	})
}

func TestCallsAfterClose(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	cl.Close()
	cl.Close()
	if _, _, err := cl.GetDocument(t.Context(), "c", "d"); !errors.Is(err, ErrClosed) {
		t.Fatalf("error %v", err)
	}
	if _, err := cl.Import(t.Context(), "c", http.NoBody, ImportOptions{}); !errors.Is(err, ErrClosed) {
		t.Fatalf("error %v", err)
	}
}

func TestMaxAnswerBytes(t *testing.T) {
	c := newFakeCluster(t, 1)
	for _, chunked := range []bool{false, true} {
		c.setHook(func(n *fakeNode, w http.ResponseWriter, r *http.Request, _ []byte) bool {
			if chunked {
				_ = http.NewResponseController(w).Flush()
			}
			_, _ = w.Write(make([]byte, 2000))
			return true
		})
		before := len(c.requests())
		_, _, err := c.client(func(o *Options) { o.MaxAnswerBytes = 1000 }).GetDocument(t.Context(), "c", "d")
		if !errors.Is(err, ErrAnswerTooLarge) || errors.Is(err, ErrUnavailable) {
			t.Errorf("chunked %v: error %v", chunked, err)
		}
		if n := len(c.requests()) - before; n != 1 {
			t.Errorf("chunked %v: %d requests", chunked, n)
		}
	}
}

// A failed write counts as not applied only if it was never sent or a node says so.
func TestUnexplainedFailuresAreUnknown(t *testing.T) {
	c := newFakeCluster(t, 1)
	for name, answer := range map[string]func(w http.ResponseWriter){
		"a proxy's refusal":  func(w http.ResponseWriter) { http.Error(w, "slow down", http.StatusRequestTimeout) },
		"an answer too long": func(w http.ResponseWriter) { _, _ = w.Write(make([]byte, 2000)) },
		"an unreadable one":  func(w http.ResponseWriter) { _, _ = w.Write([]byte("{")) },
		"another cluster's": func(w http.ResponseWriter) {
			w.Header().Set(wire.HeaderCluster, "other")
			w.Header().Set(wire.HeaderIndex, "7")
			_, _ = w.Write([]byte("{}"))
		},
	} {
		cl := c.client(func(o *Options) { o.MaxAnswerBytes = 1000 }).NewSession()
		c.setHook(nil)
		if _, _, err := cl.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
			t.Fatal(err)
		}
		c.setHook(func(_ *fakeNode, w http.ResponseWriter, _ *http.Request, _ []byte) bool {
			answer(w)
			return true
		})
		_, _, err := cl.PutDocument(t.Context(), "c", "d", content("x"))
		if err == nil || !OutcomeUnknown(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	var reached atomic.Bool
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached.Store(true) }))
	defer other.Close()
	c := newFakeCluster(t, 1)
	c.setHook(func(_ *fakeNode, w http.ResponseWriter, r *http.Request, _ []byte) bool {
		http.Redirect(w, r, other.URL, http.StatusTemporaryRedirect)
		return true
	})
	_, _, err := c.client(nil).PutDocument(t.Context(), "c", "d", content("x"))
	var e *Error
	if !errors.As(err, &e) || e.Status != http.StatusTemporaryRedirect || reached.Load() {
		t.Fatalf("error %v, followed %v", err, reached.Load())
	}
}
