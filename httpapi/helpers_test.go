package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// parseArgument makes the test binary a child process of package sandbox.
const parseArgument = "parse"

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == parseArgument {
		os.Exit(sandbox.Main())
	}
	goleak.VerifyTestMain(m)
}

// node is a server with its backend and a client.
type node struct {
	*backend
	server *Server
	url    string
	client *http.Client
}

// startNode starts a server on a free port. change may set options and limits.
func startNode(tb testing.TB, change func(*settings)) *node {
	tb.Helper()
	o := newSettings(Options{Parser: sandbox.NewPool(sandbox.Options{Command: []string{os.Args[0], parseArgument}})})
	// These tests may get little CPU time. A test that is about a deadline sets its own.
	o.DefaultTimeout, o.Import.Idle = time.Minute, time.Minute
	o.DrainTime = time.Millisecond
	if change != nil {
		change(&o)
	}
	b := newBackend(tb)
	b.guard, b.now = NewGuard(b, o.Options), o.Now
	s, err := newServer(b, b, o)
	if err != nil {
		tb.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(listener) }()
	transport := &http.Transport{}
	scheme := "http://"
	if o.TLS != nil {
		scheme = "https://"
		transport.TLSClientConfig = o.TLS().Clone()
		transport.ForceAttemptHTTP2 = true
	}
	client := &http.Client{
		Transport:     transport,
		Timeout:       2 * time.Minute,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	n := &node{backend: b, server: s, url: scheme + listener.Addr().String(), client: client}
	b.leader.HTTPAddr = n.url
	tb.Cleanup(func() {
		transport.CloseIdleConnections()
		ctx, cancel := contextFor(5 * time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			tb.Errorf("shutdown: %v", err)
		}
		if err := <-served; err != nil {
			tb.Errorf("serve: %v", err)
		}
	})
	return n
}

// http2 makes a server and its client speak HTTP/2, which needs TLS.
func http2(t *testing.T) func(*settings) {
	t.Helper()
	dir := t.TempDir()
	key := filepath.Join(dir, "ca.key")
	if err := certs.CreateCA(dir, key, time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := certs.CreateNode(dir, key, "n1", []string{"127.0.0.1"}, time.Hour); err != nil {
		t.Fatal(err)
	}
	files, err := certs.OpenNode(dir, "n1", nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return func(o *settings) { o.TLS = files.Config }
}

// answer is a response with its body.
type answer struct {
	status int
	header http.Header
	body   []byte
}

func (a answer) problem(tb testing.TB) wire.Problem {
	tb.Helper()
	var p wire.Problem
	if err := json.Unmarshal(a.body, &p); err != nil {
		tb.Fatalf("status %d, body %q is no problem: %v", a.status, a.body, err)
	}
	return p
}

// do sends a request; headers come in pairs.
func (n *node) do(tb testing.TB, method, path, body string, headers ...string) answer {
	tb.Helper()
	var reader io.Reader
	if body != "" {
		reader = strings.NewReader(body)
	}
	req, err := http.NewRequest(method, n.url+path, reader)
	if err != nil {
		tb.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", wire.TypeJSON)
	}
	for i := 0; i+1 < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host
	}
	resp, err := n.client.Do(req)
	if err != nil {
		tb.Fatalf("%s %s: %v", method, path, err)
	}
	defer func() { _ = resp.Body.Close() }()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		tb.Fatalf("%s %s: read: %v", method, path, err)
	}
	return answer{resp.StatusCode, resp.Header, got}
}

// want sends a request, checks the status, and decodes the answer into out.
func (n *node) want(tb testing.TB, status int, out any, method, path, body string, headers ...string) answer {
	tb.Helper()
	a := n.do(tb, method, path, body, headers...)
	if a.status != status {
		tb.Fatalf("%s %s: status %d, want %d; body %s", method, path, a.status, status, a.body)
	}
	if out != nil {
		dec := json.NewDecoder(bytes.NewReader(a.body))
		dec.DisallowUnknownFields()
		if err := dec.Decode(out); err != nil {
			tb.Fatalf("%s %s: body %s: %v", method, path, a.body, err)
		}
	}
	return a
}

// startRequest opens a connection and sends the header of a request; the test sends the body. A negative
// size means a chunked body.
func (n *node) startRequest(tb testing.TB, method, path, contentType string, size int) *net.TCPConn {
	tb.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(n.url, "http://"))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	length := fmt.Sprintf("Content-Length: %d", size)
	if size < 0 {
		length = "Transfer-Encoding: chunked"
	}
	_, err = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: %s\r\n%s\r\n\r\n",
		method, path, contentType, length)
	if err != nil {
		tb.Fatal(err)
	}
	return conn.(*net.TCPConn)
}

// contextFor returns a context that ends after d.
func contextFor(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), d)
}
