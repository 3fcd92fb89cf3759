package shards

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"
)

// relay is a TCP proxy in front of a test node's port, through which the other nodes reach it.
type relay struct {
	listener net.Listener

	mu    sync.Mutex // guards conns
	conns []net.Conn
}

// startRelayedNode starts a shard behind a relay.
func startRelayedNode(tb testing.TB, name string, join ...*node) (*node, *relay) {
	tb.Helper()
	listener, err := net.Listen("tcp", ownLoopbackAddress())
	must(tb, err)
	r := &relay{listener: listener}
	n := startNodeWith(tb, name, func(n *node) { n.advertised = listener.Addr().String(); n.bootstrap() }, join...)
	go r.serve(n.addr)
	tb.Cleanup(func() {
		_ = listener.Close()
		r.dropConnections()
	})
	return n, r
}

func (r *relay) serve(target string) {
	for {
		in, err := r.listener.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", target)
		if err != nil {
			_ = in.Close()
			continue
		}
		r.mu.Lock()
		r.conns = append(r.conns, in, out)
		r.mu.Unlock()
		pipe := func(to, from net.Conn) {
			_, err := io.Copy(to, from)
			if !errors.Is(err, os.ErrDeadlineExceeded) { // see forgetConnections
				_ = to.Close()
			}
		}
		go pipe(in, out)
		go pipe(out, in)
	}
}

// forgetConnections makes the open connections silently drop all data, as a NAT does after a restart.
func (r *relay) forgetConnections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.SetDeadline(time.Unix(1, 0))
	}
}

// dropConnections ends all connections, as the death of the node's process would.
func (r *relay) dropConnections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.conns = nil
}
