package transport

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// countingListener counts the writes to its connections.
type countingListener struct {
	net.Listener
	writes *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countingConn{conn, l.writes}, err
}

type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestAResponseLeavesInOneWrite(t *testing.T) {
	s := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		length, _ := strconv.Atoi(r.URL.RawQuery)
		w.Header().Set("Content-Length", r.URL.RawQuery)
		Coalesce(r, length)
		_, _ = w.Write([]byte(strings.Repeat("x", length)))
	}), Options{
		MaxConnections: 8,
		MaxTimeout:     time.Minute,
		Logger:         slog.New(slog.DiscardHandler),
		Metrics:        NewMetrics(nil),
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var writes atomic.Int64
	served := make(chan error, 1)
	go func() { served <- s.Serve(countingListener{listener, &writes}) }()
	defer func() {
		if err := errors.Join(s.Shutdown(t.Context()), <-served); err != nil {
			t.Error(err)
		}
	}()
	client := &http.Client{Timeout: time.Minute}
	// The requests share a connection, so a short response after a long one shows that nothing stays held back.
	for _, length := range []int{httpBufferBytes + 1, 10, 9000, maxCoalescedBytes, 10, maxCoalescedBytes + 1, 10} {
		writes.Store(0)
		response, err := client.Get("http://" + listener.Addr().String() + "?" + strconv.Itoa(length))
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || string(body) != strings.Repeat("x", length) {
			t.Fatalf("got %d of %d bytes, and the error %v", len(body), length, err)
		}
		if length <= maxCoalescedBytes && writes.Load() != 1 {
			t.Errorf("%d bytes took %d writes", length, writes.Load())
		}
	}
}
