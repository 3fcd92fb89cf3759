package peers

import (
	"context"
	"sync"
)

// rememberedCancels is how many cancelled requests a connection remembers at least. It remembers at most twice as many.
const rememberedCancels = 4096

// Request identifies a multiplexed request at the node that serves it. A handler that keeps something for the caller
// stores it, to learn later whether the caller has got the response.
type Request struct {
	conn *servedConn
	id   uint64
}

type requestKey struct{}

// RequestOf returns the request of a handler's context. A request that isn't multiplexed is never abandoned.
func RequestOf(ctx context.Context) Request {
	request, _ := ctx.Value(requestKey{}).(Request)
	return request
}

// Abandoned reports whether the caller has cancelled the request, or its connection has ended, as it does when the
// caller stops or dies. A cancellation may cross the response, so this can become true after the handler has returned.
func (r Request) Abandoned() bool {
	if r.conn == nil {
		return false
	}
	r.conn.mu.Lock()
	defer r.conn.mu.Unlock()
	return r.conn.ended || r.conn.cancelled[r.id] || r.conn.cancelledBefore[r.id]
}

// servedConn is what the serving side of a multiplexed connection remembers for Request.Abandoned.
type servedConn struct {
	mu    sync.Mutex // guards what follows
	ended bool
	// The ids of cancelled requests are kept in two generations, and the older one is dropped when the newer is full.
	cancelled, cancelledBefore map[uint64]bool
}

func (c *servedConn) noteCancel(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancelled == nil || len(c.cancelled) == rememberedCancels {
		c.cancelledBefore = c.cancelled
		c.cancelled = map[uint64]bool{}
	}
	c.cancelled[id] = true
}

func (c *servedConn) noteEnd() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
}
