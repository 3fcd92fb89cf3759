package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// namedServer responds with its name.
type namedServer struct {
	*httptest.Server
	balancer *balancer
	addr     string
	ready    atomic.Bool
}

// addServer adds a server to the balancer. It is not ready yet.
func addServer(t *testing.T, b *balancer, name string) *namedServer {
	t.Helper()
	s := &namedServer{balancer: b}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/close" {
			w.Header().Set("Connection", "close")
		}
		fmt.Fprint(w, name)
	}))
	t.Cleanup(s.Close)
	s.addr = s.Listener.Addr().String()
	b.add(s.addr, func(context.Context) bool { return s.ready.Load() })
	return s
}

// setReady returns when the balancer has noticed.
func (s *namedServer) setReady(t *testing.T, ready bool) {
	t.Helper()
	s.ready.Store(ready)
	proctest.Eventually(t, "the balancer has probed", func() error {
		if s.balancer.stateOf(s.addr).ready != ready {
			return errors.New("it has the earlier result")
		}
		return nil
	})
}

// keptClient returns a function that checks who responds to a client with one kept connection.
func keptClient(t *testing.T, b *balancer) (wantServer func(path, name string)) {
	transport := &http.Transport{MaxConnsPerHost: 1}
	t.Cleanup(transport.CloseIdleConnections)
	c := &http.Client{Transport: transport, Timeout: proctest.Timeout}
	return func(path, name string) {
		t.Helper()
		response, err := c.Get("http://" + b.addr + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if got, err := io.ReadAll(response.Body); err != nil || string(got) != name {
			t.Fatalf("%s was served by %q, want %s: %v", path, got, name, err)
		}
	}
}

func TestBalancerRoutesOnlyNewConnections(t *testing.T) {
	b := newBalancer(t)
	first := addServer(t, b, "first")
	second := addServer(t, b, "second")
	second.setReady(t, true)
	kept := keptClient(t, b)
	kept("/", "second")

	first.setReady(t, true)
	second.setReady(t, false)
	keptClient(t, b)("/", "first")
	kept("/close", "second")
	kept("/", "first")

	second.setReady(t, true)
	b.remove(first.addr)
	kept("/close", "first")
	kept("/", "second")
}

func TestBalancerPrefersTheNodeWithFewerConnections(t *testing.T) {
	b := newBalancer(t)
	addServer(t, b, "first").setReady(t, true)
	keptClient(t, b)("/", "first")
	addServer(t, b, "second").setReady(t, true)
	keptClient(t, b)("/", "second")
}

func TestBalancerRedispatchesARefusedConnection(t *testing.T) {
	b := newBalancer(t)
	// The local port of an open connection refuses connections, and no other program can listen on it meanwhile.
	dead := dial(t, echo(t), "n1").LocalAddr().String()
	b.add(dead, func(context.Context) bool { return true })
	proctest.Eventually(t, "the dead node counts as ready", func() error {
		if !b.stateOf(dead).ready {
			return errors.New("it was not probed")
		}
		return nil
	})
	addServer(t, b, "alive").setReady(t, true)
	keptClient(t, b)("/", "alive")
	if got := b.counts(); got != (balancerStats{routed: 1, redispatched: 1}) {
		t.Errorf("the balancer counts %+v", got)
	}
}
