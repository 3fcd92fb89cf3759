package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// net/http buffers only 4 KiB of an HTTP/1 response. A longer one, such as ten hits, takes two system calls and two
// TCP segments, and may wake the client twice.
const (
	httpBufferBytes = 4 << 10
	// maxCoalescedBytes is the length above which copying a response costs more than a system call.
	maxCoalescedBytes = 32 << 10
)

// Coalesce makes a response leave in one write to the socket. The caller must write a body of that length next, to the
// request's own connection: if fewer bytes follow, they are never sent.
func Coalesce(r *http.Request, length int) {
	if r.ProtoMajor > 1 || length <= httpBufferBytes || length > maxCoalescedBytes {
		return
	}
	if c, ok := r.Context().Value(coalescingKey{}).(*coalescingConn); ok {
		c.expected.Store(int64(length))
	}
}

// coalescingConn is a connection that holds writes back until it has as many bytes as Coalesce has announced. The
// header and TLS only add bytes, so the end of a response is never held back. Writes must not be concurrent.
type coalescingConn struct {
	net.Conn
	expected atomic.Int64
	held     *bytes.Buffer // nil between responses, so that an idle connection has no buffer
}

var heldBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (c *coalescingConn) Write(p []byte) (int, error) {
	expected := int(c.expected.Load())
	if expected == 0 {
		return c.Conn.Write(p)
	}
	if c.held == nil {
		c.held = heldBuffers.Get().(*bytes.Buffer)
	}
	earlier := c.held.Len()
	c.held.Write(p)
	if c.held.Len() < expected {
		return len(p), nil
	}
	n, err := c.Conn.Write(c.held.Bytes())
	c.held.Reset()
	heldBuffers.Put(c.held)
	c.held = nil
	c.expected.Store(0)
	return max(n-earlier, 0), err
}

type coalescingKey struct{}

// withCoalescing returns the context of a connection, in which Coalesce finds it.
func withCoalescing(ctx context.Context, conn net.Conn) context.Context {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	if c, ok := conn.(*headerConn); ok {
		return context.WithValue(ctx, coalescingKey{}, c.Conn)
	}
	return ctx
}
