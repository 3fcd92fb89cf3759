package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// waitFor polls until the condition holds.
func waitFor(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for !condition() {
		if time.Now().After(deadline) {
			tb.Fatalf("waited too long for: %s", what)
		}
		time.Sleep(time.Millisecond)
	}
}

// With the maximum number of writes in progress, another one is refused. Reads, health and admin routes still
// work.
func TestWriteLimitLeavesOtherRequestsAlone(t *testing.T) {
	n := startNode(t, func(o *settings) { o.WriteConcurrency, o.QueueWait = 2, 30*time.Millisecond })
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "")
	release := make(chan struct{})
	n.onPropose = func(ctx context.Context, _ *command.Command) error { <-release; return nil }
	done := make(chan answer, 2)
	for i := range 2 {
		go func() { done <- n.do(t, "PUT", fmt.Sprintf("/v1/collections/c/docs/d%d", i), `{}`) }()
	}
	gate := n.server.gates[classWrite]
	waitFor(t, "two writes in progress", func() bool { served, _ := gate.now(); return served == 2 })
	a := n.want(t, 503, nil, "PUT", "/v1/collections/c/docs/x", `{}`)
	if p := a.problem(t); p.Code != wire.CodeOverloaded || p.Reason != "concurrency" || p.Outcome != "not_applied" ||
		a.header.Get("Retry-After") == "" {
		t.Errorf("%+v", p)
	}
	if got := testutil.ToFloat64(n.server.metrics.refused.WithLabelValues("write", "concurrency")); got != 1 {
		t.Errorf("refused %v", got)
	}
	for _, path := range []string{
		"/livez", "/readyz", "/v1/cluster/status", "/v1/cluster/limits", "/v1/collections/c", "/openapi.json",
	} {
		n.want(t, 200, nil, "GET", path, "")
	}
	close(release)
	for range 2 {
		if a := <-done; a.status != 201 {
			t.Errorf("status %d: %s", a.status, a.body)
		}
	}
	if in := testutil.ToFloat64(n.server.metrics.inFlight.WithLabelValues("write")); in != 0 {
		t.Errorf("in flight %v", in)
	}
}

func TestBodyMemoryLimit(t *testing.T) {
	n := startNode(t, func(o *settings) { o.BodyMemory, o.QueueWait = 16<<20, 20*time.Millisecond })
	release, err := n.server.reserveMemory(context.Background(), 16<<20)
	if err != nil {
		t.Fatal(err)
	}
	if p := n.want(t, 503, nil, "PUT", "/v1/collections/c/docs/x", `{}`).problem(t); p.Reason != "memory_low" {
		t.Errorf("%+v", p)
	}
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`) // admin routes need no body memory
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	if _, err := n.server.reserveMemory(ctx, 1); !errors.Is(err, contract.ErrExpired) {
		t.Errorf("when the deadline passes first, the error is %v", err)
	}
	release()
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/x", `{}`)
}

// single is a write of one document.
func single(collection, token string) contract.Write {
	return contract.Write{Collection: collection, Token: token, Operations: 1}
}

func TestRateLimits(t *testing.T) {
	now := time.Unix(1_000, 0)
	r := newRateLimits(func() time.Time { return now })
	rules := []*command.RateLimit{
		{Scope: "collection", Name: "c", WritesPerSecond: 2, Burst: 2},
		{Scope: "token", Name: "*", WritesPerSecond: 1, Burst: 1},
	}
	check := func(collection, token string, ok bool) {
		t.Helper()
		// A new slice each time: it must not reset the allowances.
		if err := r.admit(append([]*command.RateLimit{}, rules...), single(collection, token), true); (err == nil) != ok {
			t.Errorf("%s %s: %v", collection, token, err)
		}
	}
	check("c", "", true)
	check("c", "", true)
	check("c", "", false)
	check("other", "", true)
	check("other", "t1", true)
	check("other", "t1", false)
	check("other", "t2", true) // each token has its own limit
	now = now.Add(time.Second)
	check("c", "t1", true)
	check("c", "t1", false) // refused because of the token; this does not use the collection's allowance
	check("c", "", true)
	check("c", "", false)
	rules = rules[1:]
	check("c", "", true)
}

// Waiting lines of an aborted import leave the allowance to others.
func TestCanceledWaitersUseNoAllowance(t *testing.T) {
	now := time.Unix(1_000, 0)
	r := newRateLimits(func() time.Time { return now })
	rules := []*command.RateLimit{
		{Scope: "collection", Name: "c", WritesPerSecond: 1, Burst: 1},
		{Scope: "token", Name: "*", WritesPerSecond: 1000, Burst: 1},
	}
	if err := r.admit(rules, single("c", "t"), true); err != nil {
		t.Fatal(err)
	}
	ctx, abort := context.WithCancel(t.Context())
	var lines, looked sync.WaitGroup
	looked.Add(1)
	first := sync.OnceFunc(looked.Done)
	turn := semaphore.NewWeighted(1)
	for range 64 {
		lines.Go(func() {
			err := waitTurn(ctx, turn, func() error {
				first()
				return r.admit(rules, line("c", "t"), true)
			})
			if !errors.Is(err, errGaveUp) {
				t.Errorf("the wait ends with %v", err)
			}
		})
	}
	looked.Wait()
	abort()
	lines.Wait()
	now = now.Add(time.Second)
	if err := r.admit(rules, single("c", "t"), true); err != nil {
		t.Errorf("a second later: %v", err)
	}
	if err := r.admit(rules, single("c", "t"), true); err == nil {
		t.Error("two writes in a second are accepted")
	}
}

// Each shard's leader has allowances of its own, and learns ten times a second what the others have used.
func TestShardsShareRateLimits(t *testing.T) {
	rules := []*command.RateLimit{{Scope: "token", Name: "*", WritesPerSecond: 50, Burst: 50}}
	for what, shares := range map[string][2]int{"both": {1, 1}, "one": {1, 0}, "one more than the other": {1, 5}} {
		now := time.Unix(1_000, 0)
		leaders := [2]*rateLimits{}
		for i := range leaders {
			leaders[i] = newRateLimits(func() time.Time { return now })
			leaders[i].used = map[limitKey]int{}
		}
		written := 0
		const seconds = 60
		for range seconds * 10 {
			now = now.Add(time.Second / 10)
			for i, r := range leaders {
				for range 20 * shares[i] { // far more than the limit
					// The copy of the rules on other shards' nodes is often replaced.
					copied := []*command.RateLimit{proto.CloneOf(rules[0])}
					if r.take(copied, single("c", "t"), true) == 0 {
						written++
					}
				}
			}
			for i, r := range leaders {
				leaders[1-i].addUse(rules, r.takeUse())
			}
		}
		if least, most := 50*(seconds-1), 50*(seconds+2); written < least || written > most {
			t.Errorf("%s: %d writes in %d seconds at 50 a second", what, written, seconds)
		}
	}
}

func TestNumberOfRateLimitersIsBounded(t *testing.T) {
	now := time.Unix(1_000, 0)
	r := newRateLimits(func() time.Time { return now })
	rules := []*command.RateLimit{{Scope: "token", Name: "*", WritesPerSecond: 1, Burst: 1}}
	for i := range maxLimiters + 500 {
		r.take(rules, single("c", fmt.Sprint("t", i)), true)
	}
	if len(r.limiters) > maxLimiters {
		t.Errorf("%d limiters", len(r.limiters))
	}
}

func TestRateLimitedWritesAnswer429(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits",
		`{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":0.1,"burst":1},
			{"scope":"token","name":"tok","writes_per_second":0.1,"burst":1}]}`)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a", `{}`)
	a := n.want(t, 429, nil, "PUT", "/v1/collections/c/docs/a", `{}`)
	if p := a.problem(t); p.Code != wire.CodeRateLimited || p.Reason != "rate_limited" || p.Outcome != "not_applied" ||
		a.header.Get("Retry-After") == "" {
		t.Errorf("%+v", p)
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/d/docs/a", `{}`, "Authorization", "Bearer tok.secret")
	n.want(t, 429, nil, "PUT", "/v1/collections/d/docs/a", `{}`, "Authorization", "Bearer tok.secret")
	n.want(t, 200, nil, "PUT", "/v1/collections/d/docs/a", `{}`)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`) // admin routes have no limit
	n.want(t, 200, nil, "PUT", "/v1/collections/c/docs/a", `{}`)
}

// A node with a full disk refuses writes before it reads their body. Deletions, reads and admin routes
// still work.
func TestWritesAreRefusedBeforeTheirBodyIsRead(t *testing.T) {
	n := startNode(t, nil)
	const path = "/v1/collections/c/docs/d"
	n.want(t, 201, nil, "PUT", path, `{"content":"x"}`)
	var asked int64
	n.onAdmit = func(bytes int64, deletes bool) error {
		asked = bytes
		if deletes {
			return nil
		}
		return &contract.OverloadError{Reason: contract.DiskLow, RetryAfter: 3 * time.Second, Detail: "full"}
	}
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.GetMutation().GetPutDocument() != nil {
			t.Error("a refused write was proposed")
		}
		return nil
	}
	const broken = `{"content":`
	var p wire.Problem
	a := n.want(t, 503, &p, "PUT", path, broken)
	if p.Reason != string(contract.DiskLow) || p.Outcome != contract.OutcomeNotApplied ||
		a.header.Get("Retry-After") == "" || asked != int64(len(broken)) {
		t.Errorf("%+v, Retry-After %q, asked about %d bytes", p, a.header.Get("Retry-After"), asked)
	}
	n.want(t, 400, nil, "POST", "/v1/collections/c/batch", broken) // a batch may have only deletions, so it is read
	n.want(t, 200, nil, "GET", path, "")
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`)
	n.want(t, 204, nil, "DELETE", path, "")
}

// With only reserved connections left, health and admin routes still work.
func TestReservedConnections(t *testing.T) {
	n := startNode(t, func(o *settings) { o.MaxConnections, o.ReservedConnections = 8, 4 })
	for range 4 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(n.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
	}
	waitFor(t, "four connections", func() bool { return n.server.conns.Load() == 4 })
	a := n.want(t, 503, nil, "GET", "/v1/collections", "")
	if p := a.problem(t); p.Reason != "concurrency" {
		t.Errorf("%+v %v", p, a.header)
	}
	n.want(t, 200, nil, "GET", "/readyz", "")
	n.want(t, 200, nil, "GET", "/v1/cluster/status", "")
}

// If clients could take all of the process's files, the other nodes couldn't connect any more.
func TestConnectionsLeaveFilesForTheNodes(t *testing.T) {
	for files, want := range map[int][2]int{0: {4096, 64}, 1 << 20: {4096, 64}, 600: {300, 64}, 64: {32, 16}, 1: {2, 1}} {
		if s := newSettings(Options{MaxFiles: files}); s.MaxConnections != want[0] || s.ReservedConnections != want[1] {
			t.Errorf("with %d files: %d connections, %d reserved", files, s.MaxConnections, s.ReservedConnections)
		}
	}
}

func TestSlowBodiesTimeOut(t *testing.T) {
	n := startNode(t, nil)
	conn := n.startRequest(t, "PUT", "/v1/collections/c/docs/d?timeout=50ms", wire.TypeJSON, 100)
	if _, err := io.WriteString(conn, "{"); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || resp.StatusCode != http.StatusGatewayTimeout {
		t.Errorf("%v, %v", resp, err)
	}
}

// Alerts need series that exist before their first event.
func TestMetricsExistFromTheStart(t *testing.T) {
	m := newMetrics(prometheus.NewRegistry())
	for _, row := range []struct {
		what   string
		c      prometheus.Collector
		series int
	}{
		// Five classes with two reasons each; connections, bodies, rates, deadlines.
		{"refusals by gate and reason", m.refused, 5*2 + 4},
		{"requests in flight by class", m.inFlight, 5},
		{"requests waiting by class", m.waiting, 5},
		{"bytes received by class", m.received, 6},
		{"bytes sent by class", m.sent, 6},
		{"forwarded by result", m.forwarded, 3},
		{"import lines by result", m.importLines, 3},
	} {
		if got := testutil.CollectAndCount(row.c); got != row.series {
			t.Errorf("%s: %d series, want %d", row.what, got, row.series)
		}
	}
}
