package peers

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// This file has the calling side of the Multiplexer.

// Call sends a request to a node and returns its response.
func (m *Multiplexer) Call(ctx context.Context, addr, node, route string, body []byte) ([]byte, error) {
	return m.callWith(ctx, (*muxConn).call, addr, node, route, body)
}

// CallWrite is Call for a request that can't be repeated after an unknown outcome. It uses only a connection on which a
// stopping node says what it has not run. That costs the first write on each connection one more round trip.
func (m *Multiplexer) CallWrite(ctx context.Context, addr, node, route string, body []byte) ([]byte, error) {
	return m.callWith(ctx, (*muxConn).callWrite, addr, node, route, body)
}

// sender sends a request on a connection, and waits for its response.
type sender func(c *muxConn, ctx context.Context, route string, body []byte) ([]byte, error)

func (m *Multiplexer) callWith(
	ctx context.Context, send sender, addr, node, route string, body []byte,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, maxTimeout)
	defer cancel()
	out, err := m.peer(addr, node).call(ctx, send, route, body)
	if err != nil {
		return nil, DecodeError(fmt.Errorf("request %s to %s: %w", route, addr, err))
	}
	return out, nil
}

// CallJSON is Call for bodies that are JSON.
func (m *Multiplexer) CallJSON(ctx context.Context, addr, node, route string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	out, err := m.Call(ctx, addr, node, route, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(out, response)
}

// muxPeer is another node. Its connection is dialled on demand.
type muxPeer struct {
	mux        *Multiplexer
	addr, node string
	lock       chan struct{} // guards conn; a channel, so that waiting can be cancelled
	conn       *muxConn
	heard      atomic.Int64 // when the last frame arrived, in Unix nanoseconds
}

// Heard returns when the last response from a node arrived. It tells a slow request from a dead node: a live node
// keeps responding to other requests.
func (m *Multiplexer) Heard(addr, node string) time.Time {
	return time.Unix(0, m.peer(addr, node).heard.Load())
}

// Disconnect closes the connection to a node, which fails its pending requests. The next request dials again.
func (m *Multiplexer) Disconnect(addr, node string) {
	p := m.peer(addr, node)
	select {
	case p.lock <- struct{}{}:
	default:
		return // another request is already dialling, or will find the connection dead itself
	}
	old := p.conn
	p.conn = nil
	<-p.lock
	if old != nil {
		m.run(func() { _ = old.out.conn.Close() }) // closing TLS writes to the connection, which may block
	}
}

func (m *Multiplexer) peer(addr, node string) *muxPeer {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := encodeHost(addr, node)
	peer := m.nodes[key]
	if peer == nil {
		peer = &muxPeer{mux: m, addr: addr, node: node, lock: make(chan struct{}, 1)}
		m.nodes[key] = peer
	}
	return peer
}

// call sends a request on the node's connection, which it dials if there is none.
func (p *muxPeer) call(ctx context.Context, send sender, route string, body []byte) ([]byte, error) {
	if len(body) > maxFrameBytes {
		return nil, fmt.Errorf("%w: %d bytes are too many", ErrNotSent, len(body))
	}
	for {
		conn, err := p.connected(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		if response, err := send(conn, ctx, route, body); !errors.Is(err, errJustClosed) {
			return response, err
		}
	}
}

func (p *muxPeer) connected(ctx context.Context) (*muxConn, error) {
	select {
	case p.lock <- struct{}{}:
		defer func() { <-p.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if p.conn != nil && p.conn.alive() {
		return p.conn, nil
	}
	c, err := p.mux.endpoint.dial(ctx, p.addr, hello{Kind: kindRequest, To: p.node})
	if err != nil {
		return nil, err
	}
	_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err = io.WriteString(c, "POST "+muxRoute+" HTTP/1.1\r\nHost: snipdb\r\nContent-Length: 0\r\n\r\n")
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	next := &muxConn{out: &frameWriter{mux: p.mux, conn: c}, heard: &p.heard, waiting: map[uint64]chan reply{}}
	if !p.mux.run(func() { next.read(p.mux.ctx) }) {
		_ = c.Close()
		return nil, contract.ErrShutdown
	}
	p.conn = next
	return next, nil
}

// muxConn is the calling side of a multiplexed connection.
type muxConn struct {
	out       *frameWriter
	heard     *atomic.Int64
	confirmed atomic.Bool // see callWrite

	mu      sync.Mutex // guards what follows
	last    uint64
	waiting map[uint64]chan reply // nil: the connection is closed
}

type reply struct {
	body []byte
	err  error
}

// errJustClosed says that a connection was closed before a request could begin on it.
var errJustClosed = errors.New("the connection has just been closed")

// call sends a request and waits for its response. ctx must have a deadline.
func (c *muxConn) call(ctx context.Context, route string, body []byte) ([]byte, error) {
	id, done := c.begin()
	if done == nil {
		return nil, errJustClosed
	}
	deadline, _ := ctx.Deadline()
	head := binary.BigEndian.AppendUint32(nil, uint32(max(1, time.Until(deadline).Milliseconds())))
	head = append(head, byte(len(route)))
	head = append(head, route...)
	c.out.send(id, frameRequest, head, body)
	select {
	case response := <-done:
		return response.body, response.err
	case <-ctx.Done():
		c.end(id, reply{})
		c.out.send(id, frameCancel)
		return nil, ctx.Err()
	}
}

// callWrite is call, once the other node has confirmed that it serves the connection. Only then will that node send
// goAway on it: a node that is stopping may still accept a connection, and close it without a word. So a request
// without a route goes first, which runs nothing.
func (c *muxConn) callWrite(ctx context.Context, route string, body []byte) ([]byte, error) {
	if !c.confirmed.Load() {
		_, err := c.call(ctx, "", nil)
		if remote, ok := errors.AsType[*RemoteError](err); !ok || remote.Code != codeNoRoute {
			return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		c.confirmed.Store(true)
	}
	return c.call(ctx, route, body)
}

func (c *muxConn) alive() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting != nil
}

// begin registers a new request, and returns its id and the channel for its response. The channel is nil if the
// connection is closed.
func (c *muxConn) begin() (uint64, chan reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting == nil {
		return 0, nil
	}
	c.last++
	done := make(chan reply, 1)
	c.waiting[c.last] = done
	return c.last, done
}

// end delivers the response to a request, if its caller still waits.
func (c *muxConn) end(id uint64, r reply) {
	c.mu.Lock()
	done := c.waiting[id]
	delete(c.waiting, id)
	c.mu.Unlock()
	if done != nil {
		done <- r
	}
}

// read delivers responses until the connection ends, and then fails all pending requests.
func (c *muxConn) read(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = c.out.conn.Close() })()
	in := bufio.NewReaderSize(c.out.conn, muxBufferBytes)
	for {
		id, kind, body, err := nextFrame(in)
		if err != nil {
			c.close(fmt.Errorf("the connection has ended: %w", err))
			return
		}
		c.heard.Store(time.Now().UnixNano())
		r := reply{body: body}
		if kind == frameError {
			remote := new(RemoteError)
			if err := json.Unmarshal(body, remote); err != nil {
				remote = newRemoteError(codeInternal, "the other node answered %q", body)
			}
			remote.Message = cleanText(remote.Message)
			r = reply{err: remote}
		}
		if id == goAwayID && r.err != nil {
			c.close(r.err)
			return
		}
		c.end(id, r)
	}
}

// close fails all pending requests, and closes the connection.
func (c *muxConn) close(err error) {
	c.mu.Lock()
	left := c.waiting
	c.waiting = nil
	c.mu.Unlock()
	for _, done := range left {
		done <- reply{err: err}
	}
	_ = c.out.conn.Close()
}
