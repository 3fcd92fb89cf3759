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
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// With the maximum number of writes in progress, another one is refused. Reads, health and admin routes still
// work.
func TestWriteLimitLeavesOtherRequestsAlone(t *testing.T) {
	registry := prometheus.NewRegistry()
	n := startNode(t, func(o *settings) {
		o.WriteConcurrency, o.QueueWait, o.Registerer, o.Gatherer = 2, 30*time.Millisecond, registry, registry
	})
	wantMetric := func(line string) {
		t.Helper()
		if a := n.do(t, "GET", "/metrics", ""); !strings.Contains(string(a.body), "snipdb_httpapi_"+line+"\n") {
			t.Errorf("the metrics have no line %s", line)
		}
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "")
	release := make(chan struct{})
	n.onPropose = func(ctx context.Context, _ *command.Command) error { <-release; return nil }
	done := make(chan answer, 2)
	for i := range 2 {
		go func() { done <- n.do(t, "PUT", fmt.Sprintf("/v1/collections/c/docs/d%d", i), `{}`) }()
	}
	gate := n.server.gates[classWrite]
	waitFor(t, "two writes in progress", func() bool { served, _ := gate.Load(); return served == 2 })
	a := n.want(t, 503, nil, "PUT", "/v1/collections/c/docs/x", `{}`)
	if p := a.problem(t); p.Code != wire.CodeOverloaded || p.Reason != "concurrency" || p.Outcome != "not_applied" ||
		a.header.Get("Retry-After") == "" {
		t.Errorf("%+v", p)
	}
	wantMetric(`refused_total{gate="write",reason="concurrency"} 1`)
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
	wantMetric(`requests_in_flight{class="write"} 0`)
}

func TestBodyMemoryLimit(t *testing.T) {
	n := startNode(t, func(o *settings) { o.BodyMemory, o.QueueWait = 16<<20, 20*time.Millisecond })
	release, err := n.server.memory.Reserve(context.Background(), 16<<20)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.server.memory.Reserve(fair.WithOwner(t.Context(), "the reserve"), 4<<20); err != nil {
		t.Fatal(err)
	}
	if p := n.want(t, 503, nil, "PUT", "/v1/collections/c/docs/x", `{}`).problem(t); p.Reason != "memory_low" {
		t.Errorf("%+v", p)
	}
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`) // admin routes need no body memory
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	if _, err := n.server.memory.Reserve(ctx, 1); !errors.Is(err, contract.ErrExpired) {
		t.Errorf("when the deadline passes first, the error is %v", err)
	}
	release()
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/x", `{}`)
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
	waitFor(t, "four connections", func() bool { return n.server.transport.Connections() == 4 })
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
	registry := prometheus.NewRegistry()
	newRouter(t, Options{Registerer: registry})
	for name, series := range map[string]int{
		"refused_total":        6*2 + 4, // six classes with two reasons each; connections, bodies, rates, deadlines
		"requests_in_flight":   6,
		"requests_waiting":     6,
		"request_bytes_total":  7,
		"response_bytes_total": 7,
		"forwarded_total":      3,
		"import_lines_total":   3,
	} {
		if got, err := testutil.GatherAndCount(registry, "snipdb_httpapi_"+name); got != series || err != nil {
			t.Errorf("%s: %d series, want %d (%v)", name, got, series, err)
		}
	}
}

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
