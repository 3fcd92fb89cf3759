package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

type muxHandlers = map[string]func(context.Context, []byte) ([]byte, error)

// startMultiplexers starts a node with these handlers, and a second node that calls it.
func startMultiplexers(t *testing.T, handlers muxHandlers) (to *Endpoint, serving, calling *Multiplexer) {
	t.Helper()
	issue := certificates(t)
	secure := func(node string) func(*Options, *member) {
		return func(o *Options, _ *member) { o.TLS = issue(node) }
	}
	b, a := start(t, "n2", "c1", secure("n2")), start(t, "n1", "c1", secure("n1"))
	serving, calling = b.NewMultiplexer(handlers), a.NewMultiplexer(nil)
	routes := http.NewServeMux()
	serving.Register(routes)
	b.Serve(routes)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		calling.Close(ctx)
		serving.Close(ctx)
		must(t, b.Shutdown(ctx))
	})
	return b, serving, calling
}

func TestManyRequestsShareAConnection(t *testing.T) {
	b, _, mux := startMultiplexers(t, muxHandlers{"echo": func(ctx context.Context, body []byte) ([]byte, error) {
		return append([]byte(Caller(ctx)+" "), body...), nil
	}})
	var wait sync.WaitGroup
	for i := range 200 {
		wait.Go(func() {
			body := bytes.Repeat([]byte{byte('a' + i%26)}, i*i*10)
			response, err := mux.Call(t.Context(), b.Addr(), "n2", "echo", body)
			if err != nil || string(response) != "n1 "+string(body) {
				t.Errorf("request %d: %d bytes, %v", i, len(response), err)
			}
		})
	}
	wait.Wait()
	if heard := mux.Heard(b.Addr(), "n2"); time.Since(heard) > time.Minute {
		t.Errorf("heard the node at %v", heard)
	}
	b.port.mu.Lock()
	defer b.port.mu.Unlock()
	if n := len(b.port.conns); n != 1 {
		t.Errorf("%d connections", n)
	}
}

// A slow request doesn't hold up others, and ends with its caller.
func TestMultiplexedRequestsAreIndependent(t *testing.T) {
	started, ended := make(chan struct{}), make(chan struct{})
	b, _, mux := startMultiplexers(t, muxHandlers{
		"slow": func(ctx context.Context, _ []byte) ([]byte, error) {
			close(started)
			<-ctx.Done()
			close(ended)
			return nil, ctx.Err()
		},
		"quick": func(context.Context, []byte) ([]byte, error) { return []byte("x"), nil },
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-started
		if _, err := mux.Call(t.Context(), b.Addr(), "n2", "quick", nil); err != nil {
			t.Error(err)
		}
		cancel()
	}()
	if _, err := mux.Call(ctx, b.Addr(), "n2", "slow", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("the error is %v", err)
	}
	<-ended
}

func TestMultiplexedErrorsKeepTheirMeaning(t *testing.T) {
	b, _, mux := startMultiplexers(t, muxHandlers{
		"refused": func(context.Context, []byte) ([]byte, error) {
			return nil, fmt.Errorf("wrapped: %w", contract.ErrNoLeader)
		},
		"panic": func(context.Context, []byte) ([]byte, error) { panic("a bug") },
		"large": func(context.Context, []byte) ([]byte, error) { return make([]byte, maxFrameBytes+1), nil },
	})
	for _, row := range []struct {
		node, route, text string
		is                error
	}{
		{"n2", "refused", "wrapped", contract.ErrNoLeader},
		{"n2", "panic", "the handler failed", nil},
		{"n2", "large", "response of", nil},
		{"n2", "absent", "does not know", nil},
		{"n3", "refused", "", ErrNotSent},
	} {
		_, err := mux.Call(t.Context(), b.Addr(), row.node, row.route, nil)
		if err == nil || !strings.Contains(err.Error(), row.text) || row.is != nil && !errors.Is(err, row.is) {
			t.Errorf("%s: the error is %v", row.route, err)
		}
	}
}

// A request that was in flight when the connection broke may have been applied. The next request gets a new
// connection.
func TestABrokenMultiplexedConnection(t *testing.T) {
	started := make(chan struct{})
	b, _, mux := startMultiplexers(t, muxHandlers{
		"wait": func(ctx context.Context, _ []byte) ([]byte, error) {
			close(started)
			<-ctx.Done()
			return nil, ctx.Err()
		},
		"quick": func(context.Context, []byte) ([]byte, error) { return nil, nil },
	})
	go func() {
		<-started
		b.port.closeConns(func(*conn) bool { return true })
	}()
	_, err := mux.Call(t.Context(), b.Addr(), "n2", "wait", nil)
	if err == nil || contract.Outcome(err) != contract.OutcomeUnknown {
		t.Errorf("the error is %v, outcome %v", err, contract.Outcome(err))
	}
	if _, err := mux.Call(t.Context(), b.Addr(), "n2", "quick", nil); err != nil {
		t.Error(err)
	}
}

// A node that stops completes the requests that it has begun, and refuses the rest as not applied.
func TestAMultiplexerStops(t *testing.T) {
	started, end := make(chan struct{}), make(chan struct{})
	b, serving, mux := startMultiplexers(t, muxHandlers{"wait": func(context.Context, []byte) ([]byte, error) {
		close(started)
		<-end
		return []byte("done"), nil
	}})
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		<-started
		go serving.Close(context.Background())
		within(t, "new requests are refused", func() bool {
			_, err := mux.Call(t.Context(), b.Addr(), "n2", "absent", nil)
			return errors.Is(err, contract.ErrNotReady) && contract.Outcome(err) == contract.OutcomeNotApplied
		})
		close(end)
	}()
	if response, err := mux.Call(t.Context(), b.Addr(), "n2", "wait", nil); err != nil || string(response) != "done" {
		t.Errorf("%q, %v", response, err)
	}
	<-closed
}

// The request is registered but hasn't arrived, like one that is in transit when the node closes the connection.
func TestARequestThatAStoppingNodeNeverGotIsNotApplied(t *testing.T) {
	b, serving, mux := startMultiplexers(t, muxHandlers{"echo": func(_ context.Context, body []byte) ([]byte, error) {
		return body, nil
	}})
	_, err := mux.Call(t.Context(), b.Addr(), "n2", "echo", nil)
	must(t, err)
	conn, err := mux.peer(b.Addr(), "n2").connected(t.Context())
	must(t, err)
	_, inTransit := conn.begin()
	serving.Close(t.Context())
	if err := (<-inTransit).err; contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("the outcome is unknown: %v", err)
	}
}

// The port still accepts connections for a moment after the Multiplexer has said goodbye to those that it had.
func TestAWriteOnANewConnectionToAStoppingNodeIsNotApplied(t *testing.T) {
	b, serving, mux := startMultiplexers(t, nil)
	serving.Close(t.Context())
	_, err := mux.CallWrite(t.Context(), b.Addr(), "n2", "write", nil)
	if !errors.Is(err, ErrNotSent) {
		t.Errorf("the error is %v, outcome %v", err, contract.Outcome(err))
	}
}

// Writing fails as soon as the stopping node has closed the connection, which may be before its last frame is read.
func TestAFailedWriteDoesNotHideThatANodeHasGoneAway(t *testing.T) {
	_, serving, mux := startMultiplexers(t, nil)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	must(t, err)
	far, err := listener.Accept()
	must(t, err)
	defer far.Close()
	remove := serving.addCaller(&frameWriter{mux: serving, conn: far})
	serving.goAway()
	remove()

	out := &frameWriter{mux: mux, conn: near, waiting: []byte("a request")}
	conn := &muxConn{out: out, heard: new(atomic.Int64), waiting: map[uint64]chan reply{}}
	_, pending := conn.begin()
	must(t, near.(*net.TCPConn).CloseWrite())
	out.write()
	conn.read(t.Context())
	if err := (<-pending).err; contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("the outcome is unknown: %v", err)
	}
}
