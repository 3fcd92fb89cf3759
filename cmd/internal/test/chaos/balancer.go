package chaos

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

const (
	// readinessProbe is what the Kubernetes manifests and the manual's HAProxy ask.
	readinessProbe = "/readyz?consistency=bounded&max_staleness=10s"
	// Probes are more frequent than in production, because the faults are short.
	probeEach = 300 * time.Millisecond
	probeWait = 2 * time.Second
	// While no node is ready, a new connection waits for up to queueWait. Resetting it at once would give the history
	// a flood of writes of unknown outcome, which prove nothing.
	queueWait = 5 * time.Second
	queuePoll = 50 * time.Millisecond
)

// balancer is a TCP load balancer, like a Kubernetes Service or HAProxy in tcp mode. It gives each new connection to
// the ready node that has the fewest. It never ends a connection because its node is no longer ready.
type balancer struct {
	addr string
	ctx  context.Context // of all probes and connections
	wg   sync.WaitGroup

	mu       sync.Mutex // guards what follows, and the backends' state
	backends []*backend
	stats    balancerStats
	// favorite is the address of a backend that gets all new connections while it is ready, or "".
	favorite string
}

// backend is a node as the balancer sees it.
type backend struct {
	addr        string
	stopProbes  context.CancelFunc
	ready       bool // the result of the last probe
	connections int
}

// balancerStats count connections over a run.
type balancerStats struct {
	routed       int
	redispatched int // attempts that a ready node refused
	dropped      int // no node was ready in time
}

// newBalancer starts a balancer for the nodes. It is closed when the test ends.
func newBalancer(tb testing.TB, nodes ...*proctest.Node) *balancer {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0") // every node's certificate has this address
	if err != nil {
		tb.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	b := &balancer{addr: l.Addr().String(), ctx: ctx}
	tb.Cleanup(func() {
		cancel()
		_ = l.Close()
		b.wg.Wait()
	})
	b.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // closed
			}
			b.wg.Go(func() { b.serve(c.(*net.TCPConn)) })
		}
	})
	for _, n := range nodes {
		b.addNode(n)
	}
	return b
}

// urlLike returns the balancer's URL, with the scheme of a node.
func (b *balancer) urlLike(n *proctest.Node) string {
	return strings.Replace(n.URL, n.HTTPAddr, b.addr, 1)
}

// addNode adds a node, which gets connections while it passes the readiness probe.
func (b *balancer) addNode(n *proctest.Node) {
	b.add(n.HTTPAddr, func(ctx context.Context) bool {
		response, err := n.Do(ctx, http.MethodGet, readinessProbe, nil)
		return err == nil && response.Status == http.StatusOK
	})
}

// add adds a backend, and probes it until it is removed.
func (b *balancer) add(addr string, probe func(context.Context) bool) {
	ctx, stop := context.WithCancel(b.ctx)
	to := &backend{addr: addr, stopProbes: stop}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backends = append(b.backends, to)
	b.wg.Go(func() {
		for ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(ctx, probeWait)
			ready := probe(attempt)
			cancel()
			b.locked(func() { to.ready = ready })
			select {
			case <-ctx.Done():
			case <-time.After(probeEach):
			}
		}
	})
}

// remove stops giving new connections to a backend. It keeps those that it has.
func (b *balancer) remove(addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := b.indexOf(addr); i >= 0 {
		b.backends[i].stopProbes()
		b.backends = slices.Delete(b.backends, i, i+1)
	}
}

// indexOf returns the index of a backend, or -1. b.mu must be held.
func (b *balancer) indexOf(addr string) int {
	return slices.IndexFunc(b.backends, func(to *backend) bool { return to.addr == addr })
}

// stateOf returns a copy of a backend, or the zero value if there is none.
func (b *balancer) stateOf(addr string) backend {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := b.indexOf(addr); i >= 0 {
		return *b.backends[i]
	}
	return backend{}
}

func (b *balancer) counts() balancerStats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stats
}

// favor sets b.favorite.
func (b *balancer) favor(addr string) { b.locked(func() { b.favorite = addr }) }

func (b *balancer) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// serve carries one connection until both directions have ended, or one was reset.
func (b *balancer) serve(near *net.TCPConn) {
	ctx, reset := context.WithCancel(b.ctx)
	defer reset()
	resetAfter(ctx, near)
	to, far := b.dispatch(ctx)
	if far == nil {
		b.locked(func() { b.stats.dropped++ })
		return
	}
	defer b.locked(func() { to.connections-- })
	resetAfter(ctx, far)
	carry := func(from, to *net.TCPConn) {
		if _, err := io.Copy(to, from); err != nil || to.CloseWrite() != nil {
			reset()
		}
	}
	var both sync.WaitGroup
	both.Go(func() { carry(near, far) })
	both.Go(func() { carry(far, near) })
	both.Wait()
	if ctx.Err() == nil { // both directions came to their own end
		_ = near.Close()
		_ = far.Close()
	}
}

// dispatch connects to a ready backend. It returns nil if none has accepted within queueWait.
func (b *balancer) dispatch(ctx context.Context) (*backend, *net.TCPConn) {
	ctx, cancel := context.WithTimeout(ctx, queueWait)
	defer cancel()
	dialer := net.Dialer{Timeout: proxyDialWait}
	var refused []*backend
	for ctx.Err() == nil {
		to := b.reserve(refused)
		if to == nil {
			refused = nil
			select {
			case <-ctx.Done():
			case <-time.After(queuePoll):
			}
			continue
		}
		conn, err := dialer.DialContext(ctx, "tcp", to.addr)
		if err == nil {
			b.locked(func() { b.stats.routed++ })
			return to, conn.(*net.TCPConn)
		}
		// The node has died since its last probe. Nothing was sent yet, so another node can have the connection.
		refused = append(refused, to)
		b.locked(func() {
			to.connections--
			b.stats.redispatched++
		})
	}
	return nil, nil
}

// reserve counts one more connection for the ready backend that has the fewest. It returns nil if there is none.
func (b *balancer) reserve(except []*backend) (best *backend) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, to := range b.backends {
		if !to.ready || slices.Contains(except, to) {
			continue
		}
		if to.addr == b.favorite {
			best = to
			break
		}
		if best == nil || to.connections < best.connections {
			best = to
		}
	}
	if best != nil {
		best.connections++
	}
	return best
}
