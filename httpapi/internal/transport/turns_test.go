package transport

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// quickClient is a connection on which the next request is always there.
type quickClient struct {
	net.Conn
	requests io.Reader
}

func (c quickClient) Read(p []byte) (int, error)  { return c.requests.Read(p) }
func (c quickClient) Write(p []byte) (int, error) { return len(p), nil }

// queuedListener accepts the connections of a channel.
type queuedListener chan net.Conn

func (l queuedListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l queuedListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l queuedListener) Close() error {
	close(l)
	return nil
}

func TestBusyConnectionsTakeTurns(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const requestsEach = 100
	paths := make(chan string, 2*requestsEach)
	var handled sync.WaitGroup
	handled.Add(cap(paths))
	s := NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		paths <- r.URL.Path
		handled.Done()
	}), Options{
		MaxConnections: 8,
		MaxTimeout:     time.Minute,
		Logger:         slog.New(slog.DiscardHandler),
		Metrics:        NewMetrics(nil),
	})
	listener := make(queuedListener, 2)
	for _, path := range []string{"/a", "/b"} {
		conn, _ := net.Pipe()
		requests := strings.Repeat("GET "+path+" HTTP/1.1\r\nHost: localhost\r\n\r\n", requestsEach)
		listener <- quickClient{conn, strings.NewReader(requests)}
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(listener) }()
	handled.Wait()
	if err := errors.Join(s.Shutdown(t.Context()), <-served); err != nil {
		t.Error(err)
	}
	close(paths)
	turns := 0
	last := ""
	for path := range paths {
		if path != last {
			turns++
		}
		last = path
	}
	if turns < requestsEach/2 {
		t.Errorf("two connections with %d requests each have taken %d turns", requestsEach, turns)
	}
}

func TestAResponseOnAnotherConnectionEndsAStreak(t *testing.T) {
	a, b := net.Pipe()
	var s streak
	var lengths []int
	for _, conn := range []net.Conn{a, a, a, b, a, a} {
		lengths = append(lengths, s.add(conn))
	}
	if want := []int{1, 2, 3, 1, 1, 2}; !slices.Equal(lengths, want) {
		t.Errorf("the streaks have the lengths %v, want %v", lengths, want)
	}
}
