package client

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// lastQuery returns the parameters of the last request.
func (c *fakeCluster) lastQuery() url.Values {
	all := c.requests()
	v, err := url.ParseQuery(all[len(all)-1].query)
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// Calls that report what one node knows reject a consistency level.
func TestStatusCallsRejectConsistency(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	for name, ask := range map[string]func(...ReadOption) error{
		"status":      func(o ...ReadOption) error { _, _, err := cl.Status(t.Context(), o...); return err },
		"members":     func(o ...ReadOption) error { _, _, err := cl.Members(t.Context(), o...); return err },
		"consistency": func(o ...ReadOption) error { _, _, err := cl.Consistency(t.Context(), o...); return err },
	} {
		for _, opt := range []ReadOption{
			WithConsistency(Linearizable()), WithConsistency(Local()), WithEmbeddings(AsBase64),
		} {
			if err := ask(OnEndpoint(c.urls()[0]), opt); err == nil || !strings.Contains(err.Error(), "OnEndpoint") {
				t.Errorf("%s: error %v", name, err)
			}
		}
	}
	if n := len(c.requests()); n != 0 {
		t.Errorf("%d requests were sent", n)
	}
}

func atSession(o *Options) { o.Consistency = AtIndex(0) }

func TestTheLevelOfARead(t *testing.T) {
	const ownWrite = "cluster_id=c1&consistency=session&min_index=1"
	for name, tc := range map[string]struct {
		setting   Consistency
		inSession bool
		call      []ReadOption
		want      string
	}{
		"by default":         {want: "cluster_id=c1&consistency=linearizable"},
		"in a session":       {inSession: true, want: "cluster_id=c1&consistency=linearizable"},
		"set once":           {setting: Bounded(time.Second), want: "cluster_id=c1&consistency=bounded&max_staleness=1s"},
		"too low a setting":  {setting: Local(), inSession: true, want: ownWrite},
		"session by name":    {call: []ReadOption{WithConsistency(AtIndex(0))}, want: ownWrite},
		"only a later index": {setting: Consistency{MinIndex: 9}, want: "cluster_id=c1&consistency=session&min_index=9"},
		"the node's default": {call: []ReadOption{WithConsistency(Consistency{})}, want: ""},
		"the call wins": {
			setting: Local(), call: []ReadOption{WithConsistency(Linearizable())}, want: "consistency=linearizable",
		},
	} {
		c := newFakeCluster(t, 1)
		cl := c.client(func(o *Options) { o.Consistency = tc.setting })
		if tc.inSession {
			cl = cl.NewSession().Client
		}
		if _, _, err := cl.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
			t.Fatal(err)
		}
		if _, _, err := cl.GetDocument(t.Context(), "c", "d", tc.call...); err != nil {
			t.Fatal(err)
		}
		if got := c.lastQuery().Encode(); got != tc.want {
			t.Errorf("%s: asked for %q, want %q", name, got, tc.want)
		}
	}
	if _, err := New([]string{"localhost:1"}, Options{Consistency: Consistency{Level: "strong"}}); err == nil {
		t.Error("an unknown level was accepted")
	}
}

// At the level session, a read sees this client's own writes, but need not see what earlier reads saw.
func TestClientReadsItsOwnWrites(t *testing.T) {
	c := newFakeCluster(t, 2)
	cl := c.client(atSession)
	reads := func(want string) {
		t.Helper()
		if _, _, err := cl.GetDocument(t.Context(), "c", "d"); err != nil && !IsNotFound(err) {
			t.Fatal(err)
		}
		if got := c.lastQuery().Encode(); got != want {
			t.Errorf("asked for %q, want %q", got, want)
		}
	}
	write := func() {
		t.Helper()
		if _, _, err := cl.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
			t.Fatal(err)
		}
	}
	reads("consistency=session&min_index=0")
	write()
	reads("cluster_id=c1&consistency=session&min_index=1")
	c.with(func() { c.index = 50 })
	reads("cluster_id=c1&consistency=session&min_index=1")
	reads("cluster_id=c1&consistency=session&min_index=1")
	if _, err := cl.Import(t.Context(), "c", strings.NewReader(ndjson(5)), ImportOptions{}); err != nil {
		t.Fatal(err)
	}
	reads("cluster_id=c1&consistency=session&min_index=55")
	c.with(func() { c.id, c.index = "c2", 10 })
	write()
	reads("cluster_id=c2&consistency=session&min_index=11")
	_, _, _ = cl.Limits(t.Context()) // the limits are data, too
	if got := c.lastQuery().Encode(); got != "cluster_id=c2&consistency=session&min_index=11" {
		t.Errorf("asked for limits at %q", got)
	}
}

func TestSessionConsistency(t *testing.T) {
	c := newFakeCluster(t, 2)
	s := c.client(atSession).NewSession()
	// Nothing seen yet, so no minimum index.
	if _, _, err := s.GetDocument(t.Context(), "c", "d"); !IsNotFound(err) {
		t.Fatal(err)
	}
	if q := c.lastQuery(); q.Get("min_index") != "0" || q.Has("cluster_id") {
		t.Fatalf("the first read asked for %v", q)
	}
	for want := uint64(1); want <= 3; want++ {
		if _, _, err := s.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
			t.Fatal(err)
		}
		if q := c.lastQuery(); len(q) != 0 {
			t.Fatalf("a write carries %v", q)
		}
		if _, _, err := s.GetDocument(t.Context(), "c", "d"); err != nil {
			t.Fatal(err)
		}
		q := c.lastQuery()
		if q.Get("consistency") != "session" || q.Get("min_index") != fmt.Sprint(want) ||
			q.Get("cluster_id") != "c1" || s.Index() != want {
			t.Fatalf("after write %d the read asked for %v", want, q)
		}
	}
	// A read with a higher index advances the session; one with a lower index does not.
	for _, step := range []struct{ index, want uint64 }{{50, 50}, {20, 50}} {
		c.with(func() { c.index = step.index })
		if _, _, err := s.GetDocument(t.Context(), "c", "d"); err != nil {
			t.Fatal(err)
		}
		if s.Index() != step.want {
			t.Fatalf("the session is at %d after an answer at %d", s.Index(), step.index)
		}
	}
	// Sessions are independent of each other and of the client.
	client := s.Client
	if other := client.NewSession(); other.Index() != 0 || other.Cluster() != "" {
		t.Fatalf("a new session begins at %d", other.Index())
	}
	// WithConsistency overrides the session.
	if _, _, err := s.GetDocument(t.Context(), "c", "d", WithConsistency(Linearizable())); err != nil {
		t.Fatal(err)
	}
	if q := c.lastQuery(); q.Get("consistency") != "linearizable" || q.Has("min_index") {
		t.Fatalf("asked for %v", q)
	}
}

// Imports and bulk writes count as writes of the session. The session is updated before
// the caller sees the result.
func TestSessionIncludesImports(t *testing.T) {
	c := newFakeCluster(t, 1)
	s := c.client(nil).NewSession()
	lines := 0
	check := func(res wire.ImportResult) error {
		lines++
		if res.Revision == 0 || s.Index() != res.Revision {
			return fmt.Errorf("the session is at %d, the line at %d", s.Index(), res.Revision)
		}
		return nil
	}
	_, err := s.Import(t.Context(), "c", strings.NewReader(ndjson(5)), ImportOptions{OnResult: check})
	if err != nil || lines != 5 || s.Cluster() != "c1" {
		t.Fatalf("%d lines, cluster %q: %v", lines, s.Cluster(), err)
	}
	before := s.Index()
	w, err := s.NewBulkWriter("c", BulkOptions{})
	if err != nil {
		t.Fatal(err)
	}
	doc := content("x")
	doc.ID = "bulk"
	if err := w.Put(t.Context(), doc); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(t.Context()); err != nil || s.Index() <= before {
		t.Fatalf("the session is at %d after a bulk write, was at %d: %v", s.Index(), before, err)
	}
}

func TestSessionDetectsAnotherCluster(t *testing.T) {
	for name, step := range map[string]func(s *Session) error{
		"a read":  func(s *Session) error { _, _, err := s.GetDocument(t.Context(), "c", "d"); return err },
		"a write": func(s *Session) error { _, _, err := s.PutDocument(t.Context(), "c", "d", content("x")); return err },
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, 1)
			s := c.client(nil).NewSession()
			if _, _, err := s.PutDocument(t.Context(), "c", "d", content("x")); err != nil {
				t.Fatal(err)
			}
			c.with(func() { c.id = "c2" })
			if err := step(s); !IsWrongCluster(err) {
				t.Fatalf("error %v", err)
			}
			if s.Index() != 0 || s.Cluster() != "" {
				t.Fatalf("the session was not reset: %d, %q", s.Index(), s.Cluster())
			}
			if _, _, err := s.GetDocument(t.Context(), "c", "d"); err != nil || s.Cluster() != "c2" {
				t.Fatalf("afterwards: %q, %v", s.Cluster(), err)
			}
		})
	}
}

func TestSessionIsResetOnWrongCluster(t *testing.T) {
	c := newFakeCluster(t, 1)
	s := c.client(atSession).NewSession()
	s.session.cluster, s.session.index = "old", 7
	c.setHook(once(isMethod(http.MethodGet), func(n *fakeNode, w http.ResponseWriter, _ *http.Request, _ []byte) {
		n.problem(w, wire.CodeWrongCluster, "", 0)
	}))
	if _, _, err := s.GetDocument(t.Context(), "c", "d"); !IsWrongCluster(err) {
		t.Fatal(err)
	}
	q := c.lastQuery()
	if q.Get("min_index") != "7" || q.Get("cluster_id") != "old" {
		t.Fatalf("asked for %v", q)
	}
	if s.Index() != 0 {
		t.Fatalf("the session is still at %d", s.Index())
	}
}

func TestSessionWithConcurrentWrites(t *testing.T) {
	c := newFakeCluster(t, 2)
	s := c.client(nil).NewSession()
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for range 20 {
				_, meta, err := s.PutDocument(t.Context(), "c", "d", content("x"))
				if err != nil {
					t.Error(err)
					return
				}
				if at := s.Index(); at < meta.Index {
					t.Errorf("the session is at %d, a write of it at %d", at, meta.Index)
				}
			}
		})
	}
	wg.Wait()
	if s.Index() != 320 {
		t.Errorf("the session is at %d after 320 writes", s.Index())
	}
}

func TestConsistencyParameters(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl := c.client(nil)
	for want, opts := range map[string][]ReadOption{
		"consistency=bounded&max_staleness=500ms":         {WithConsistency(Bounded(500 * time.Millisecond))},
		"consistency=local":                               {WithConsistency(Local())},
		"consistency=session&min_index=42":                {WithConsistency(AtIndex(42))},
		"consistency=linearizable":                        {WithConsistency(Linearizable())},
		"consistency=linearizable&with_embeddings=base64": {WithConsistency(Linearizable()), WithEmbeddings(AsBase64)},
	} {
		if _, _, err := cl.GetDocument(t.Context(), "c", "d", opts...); !IsNotFound(err) {
			t.Fatal(err)
		}
		if got := c.lastQuery().Encode(); got != want {
			t.Errorf("sent %q, want %q", got, want)
		}
	}
	for _, bad := range []Consistency{{Level: "strong"}, {Level: LevelBounded}} {
		if _, _, err := cl.GetDocument(t.Context(), "c", "d", WithConsistency(bad)); err == nil {
			t.Errorf("%+v was taken", bad)
		}
	}
}
