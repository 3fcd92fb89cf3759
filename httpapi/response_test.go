package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func (b *backend) Staleness() time.Duration { return time.Duration(b.staleness.Load()) }

// keepsConnection reads a path, and reports whether the client's next request uses the same connection.
func (n *node) keepsConnection(t *testing.T, path string) bool {
	t.Helper()
	localAddr := func(path string) (addr string) {
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { addr = c.Conn.LocalAddr().String() }}
		ctx := httptrace.WithClientTrace(t.Context(), trace)
		request, err := http.NewRequestWithContext(ctx, http.MethodHead, n.url+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		response, err := n.client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		return addr
	}
	first := localAddr(path)
	return localAddr("/livez?consistency=local") == first
}

func overBothProtocols(t *testing.T, change func(*settings), test func(*testing.T, *node)) {
	t.Run("HTTP/1.1", func(t *testing.T) { test(t, startNode(t, change)) })
	t.Run("HTTP/2", func(t *testing.T) {
		secure := http2(t)
		test(t, startNode(t, func(o *settings) {
			secure(o)
			change(o)
		}))
	})
}

// Behind a load balancer, only a new connection can reach another node.
func TestANodeThatCannotServeClosesTheConnection(t *testing.T) {
	overBothProtocols(t, func(*settings) {}, func(t *testing.T, n *node) {
		for err, kept := range map[error]bool{
			contract.ErrNoLeader: false,
			contract.ErrNotReady: false,
			contract.ErrBehind:   false,
			contract.ErrTooStale: false,
			&contract.OverloadError{Reason: contract.Concurrency}: true,
			nil: true,
		} {
			n.onView = func(context.Context, contract.Consistency) error { return err }
			if got := n.keepsConnection(t, "/v1/collections"); got != kept {
				t.Errorf("after the error %v, the connection is kept: %v", err, got)
			}
		}
	})
}

func TestAStaleNodeClosesOldConnections(t *testing.T) {
	overBothProtocols(t, func(o *settings) { o.StaleAfter = time.Nanosecond }, func(t *testing.T, n *node) {
		if !n.keepsConnection(t, "/v1/collections") {
			t.Error("a node that is up to date closes the connection")
		}
		n.staleness.Store(int64(time.Hour))
		if !n.keepsConnection(t, "/v1/collections?consistency=local") {
			t.Error("a local read closes the connection")
		}
		if n.keepsConnection(t, "/v1/collections") {
			t.Error("a reader stays at the stale node")
		}
	})
	n := startNode(t, func(o *settings) { o.StaleAfter = time.Hour })
	n.staleness.Store(int64(2 * time.Hour))
	if !n.keepsConnection(t, "/v1/collections") {
		t.Error("a client that comes back needs a connection for each request")
	}
}

func TestAnImportWaitsUntilANewLeaderIsReady(t *testing.T) {
	n := startNode(t, nil)
	n.onAdmit = func(int64, bool) error {
		n.ready = contract.ErrNotReady // the leader has changed while the admission check waited
		return nil
	}
	n.onView = func(_ context.Context, c contract.Consistency) error {
		if c.Level == contract.Linearizable {
			n.ready, n.onAdmit = nil, nil
		}
		return nil
	}
	n.want(t, http.StatusOK, nil, http.MethodPost, "/v1/collections/c/import", `{"id":"d","content":"x"}`,
		"Content-Type", wire.TypeNDJSON)
}

// A load balancer has passed the connection on, and a request follows only after the node has begun to stop.
func TestAStoppingNodeAnswersOneMoreRequestOnEachConnection(t *testing.T) {
	n := startNode(t, func(o *settings) { o.DrainTime = time.Hour })
	addr := strings.TrimPrefix(n.url, "http://")
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		return conn
	}
	get := func(conn net.Conn) (closes bool) {
		fmt.Fprintf(conn, "GET /livez HTTP/1.1\r\nHost: %s\r\n\r\n", addr)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("response %v, error %v", response, err)
		}
		_ = response.Body.Close()
		return response.Close
	}
	unused, kept := dial(), dial()
	if get(kept) { // connections are accepted in their order, so the server has both now
		t.Fatal("a running node closes the connection")
	}

	ctx, cancel := contextFor(time.Minute)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- n.server.transport.Shutdown(ctx) }()
	for {
		later, err := net.Dial("tcp", addr)
		if err != nil {
			break
		}
		_ = later.Close()
	}
	if !get(unused) || !get(kept) {
		t.Error("a stopping node keeps a connection open")
	}
	if err := <-stopped; err != nil || ctx.Err() != nil {
		t.Errorf("the stop doesn't end with the last connection: %v", err)
	}
}

func TestAnIdleConnectionDelaysAStopOnlyForTheDrainTime(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, http.StatusOK, nil, http.MethodGet, "/livez", "")
	ctx, cancel := contextFor(time.Minute)
	defer cancel()
	if err := n.server.transport.Shutdown(ctx); err != nil || ctx.Err() != nil {
		t.Errorf("the stop has waited for the connection: %v", err)
	}
}
