package peers

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// writeTimeout ends an accepted Raft stream that doesn't take an answer.
	writeTimeout = 10 * time.Second
	// writePart is how many bytes of a request must be sent within one timeout.
	writePart = 256 << 10
	// userTimeout is how long sent data may stay unacknowledged.
	userTimeout = 20 * time.Second
)

// tune makes a TCP connection notice a dead peer.
func tune(raw net.Conn) error {
	tcp, ok := raw.(*net.TCPConn)
	if !ok {
		return nil
	}
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}
	return errors.Join(tcp.SetKeepAliveConfig(keepAlive), setUserTimeout(tcp, userTimeout))
}

// conn is a connection after its handshake.
//
// An accepted Raft stream sets its own deadlines, because hashicorp/raft sets
// none on that side: a leader that vanishes in the middle of a snapshot would
// block the follower's main loop until TCP gives up.
type conn struct {
	net.Conn
	port  *Port
	kind  kind
	group string
	// node and cluster are those of the other side.
	node, cluster string
	accepted      bool
}

func (c *conn) direction() string {
	if c.accepted {
		return "in"
	}
	return "out"
}

func (c *conn) setsDeadlines() bool { return c.accepted && c.kind == kindRaft }

func (c *conn) Read(p []byte) (int, error) {
	if c.setsDeadlines() {
		if err := c.SetReadDeadline(time.Now().Add(c.port.limits.idle)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Read(p)
}

func (c *conn) Write(p []byte) (int, error) {
	if c.setsDeadlines() {
		if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(p)
}

func (c *conn) Close() error {
	c.port.forget(c)
	if t, ok := c.Conn.(*tls.Conn); ok {
		// Closing TLS first writes an alert, which would wait for a peer that
		// doesn't read. Raft and HTTP have their own framing and don't need it.
		return t.NetConn().Close()
	}
	return c.Conn.Close()
}

// alive says whether an idle connection can take a request.
func (c *conn) alive() bool {
	raw := c.Conn
	if t, ok := raw.(*tls.Conn); ok {
		raw = t.NetConn()
	}
	tcp, ok := raw.(*net.TCPConn)
	return !ok || quiet(tcp)
}

// acceptor is the net.Listener for one kind of a group's connections.
type acceptor struct {
	addr net.Addr
	// conns has no buffer: a connection belongs either to its handshake or to
	// whoever accepted it, so none is forgotten when the acceptor closes.
	conns chan net.Conn
	// opened is true once connections are let in.
	opened atomic.Bool
	ctx    context.Context // ends with close
	close  context.CancelFunc
}

func newAcceptor(addr string) *acceptor {
	a := &acceptor{addr: address(addr), conns: make(chan net.Conn)}
	a.ctx, a.close = context.WithCancel(context.Background())
	return a
}

func (a *acceptor) isOpen() bool { return a.opened.Load() && a.ctx.Err() == nil }

// deliver hands a connection to Accept; false if nobody takes it in time.
func (a *acceptor) deliver(c net.Conn, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case a.conns <- c:
		return true
	case <-a.ctx.Done():
	case <-timer.C:
	}
	return false
}

// Accept returns the next connection, or net.ErrClosed.
func (a *acceptor) Accept() (net.Conn, error) {
	select {
	case c := <-a.conns:
		return c, nil
	case <-a.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close ends Accept.
func (a *acceptor) Close() error {
	a.close()
	return nil
}

// Addr is the advertised address.
func (a *acceptor) Addr() net.Addr { return a.addr }

// address is a host:port whose host may be a name.
type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

// stream is a dialled Raft connection. raft keeps these in a pool and uses them
// without a check: after a peer restarted or closed an idle connection, the next
// request on it would fail, and if that is a vote, an election round is lost.
// So the first write of a request checks the connection and dials again if it
// is dead. A request is never sent twice: nothing was written before the dial.
//
// raft sets one deadline for a whole request, which may have 16 MiB and would never arrive over a slow link. So the
// stream turns the deadline into a stall timeout, which restarts with each part that is written or read.
type stream struct {
	dial    func(context.Context) (*conn, error)
	timeout time.Duration

	mu           sync.Mutex // guards conn and closed: Close may come at any time
	conn         *conn
	closed       bool
	stallTimeout time.Duration // 0: no deadline
	// answered is true after a read: the next write begins a request.
	answered bool
}

func (s *stream) current() *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conn
}

func (s *stream) Read(p []byte) (int, error) {
	s.answered = true
	c := s.current()
	if err := s.extendDeadline(c); err != nil {
		return 0, err
	}
	return c.Read(p)
}

// extendDeadline restarts the stall timeout.
func (s *stream) extendDeadline(c *conn) error {
	if s.stallTimeout == 0 {
		return nil
	}
	return c.SetDeadline(time.Now().Add(s.stallTimeout))
}

func (s *stream) Write(p []byte) (int, error) {
	c := s.current()
	if s.answered && !c.alive() {
		var err error
		if c, err = s.redial(); err != nil {
			return 0, err
		}
	}
	s.answered = false
	for written := 0; ; {
		if err := s.extendDeadline(c); err != nil {
			return written, err
		}
		n, err := c.Write(p[written:min(written+writePart, len(p))])
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
	}
}

func (s *stream) redial() (*conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(s.stallTimeout, s.timeout))
	defer cancel()
	fresh, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.conn.Close()
	s.conn = fresh
	if s.closed {
		_ = fresh.Close()
		return nil, net.ErrClosed
	}
	return fresh, nil
}

func (s *stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.conn.Close()
}

// SetDeadline sets the stall timeout of the next request to the time until t.
func (s *stream) SetDeadline(t time.Time) error {
	s.stallTimeout = 0
	if !t.IsZero() {
		s.stallTimeout = max(time.Until(t), 1)
	}
	return s.current().SetDeadline(t)
}

func (s *stream) SetReadDeadline(t time.Time) error  { return s.current().SetReadDeadline(t) }
func (s *stream) SetWriteDeadline(t time.Time) error { return s.current().SetWriteDeadline(t) }
func (s *stream) LocalAddr() net.Addr                { return s.current().LocalAddr() }
func (s *stream) RemoteAddr() net.Addr               { return s.current().RemoteAddr() }
