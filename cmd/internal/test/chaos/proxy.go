package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

const (
	// pieceBytes and maxPieces bound what one direction holds: a sender whose
	// bytes are held back soon waits, as it would with a real network.
	pieceBytes    = 16 << 10
	maxPieces     = 64
	proxyDialWait = 2 * time.Second
)

// proxy forwards connections to one port of a node.
type proxy struct {
	net    *Network
	node   string
	target string
	wg     sync.WaitGroup
	ctx    context.Context // of all connections
	close  func()
}

// Proxy listens for a port of a node, and returns the address for the others.
func (n *Network) Proxy(node, target string) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("chaos: proxy of %s: %w", node, err)
	}
	p := &proxy{net: n, node: node, target: target}
	ctx, cancel := context.WithCancel(context.Background())
	p.ctx = ctx
	p.close = func() {
		cancel()
		_ = l.Close()
		p.wg.Wait()
	}
	n.mu.Lock()
	n.proxies = append(n.proxies, p)
	n.mu.Unlock()
	p.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // closed
			}
			p.wg.Go(func() { p.serve(c.(*net.TCPConn)) })
		}
	})
	return l.Addr().String(), nil
}

// resetAfter resets a connection when ctx ends: what was under way is lost.
func resetAfter(ctx context.Context, c *net.TCPConn) {
	context.AfterFunc(ctx, func() {
		_ = c.SetLinger(0)
		_ = c.Close()
	})
}

// serve carries one connection until both directions have ended, or one was reset.
func (p *proxy) serve(near *net.TCPConn) {
	ctx, reset := context.WithCancel(p.ctx)
	defer reset()
	resetAfter(ctx, near)
	from := p.net.dialer(near.RemoteAddr(), near.LocalAddr())
	there := p.net.link(from, p.node)
	back := p.net.link(p.node, from)
	// During a partition new connections wait.
	if !hold(ctx, there) {
		p.net.count(func(s *NetworkStats) { s.Resets++ })
		return
	}
	dialer := net.Dialer{Timeout: proxyDialWait}
	conn, err := dialer.DialContext(ctx, "tcp", p.target)
	if err != nil {
		return // nothing listens there: the caller gets a reset
	}
	far := conn.(*net.TCPConn)
	resetAfter(ctx, far)
	p.net.count(func(s *NetworkStats) { s.Connections++ })
	var both sync.WaitGroup
	both.Go(func() { p.carry(ctx, reset, near, far, there) })
	both.Go(func() { p.carry(ctx, reset, far, near, back) })
	both.Wait()
	if ctx.Err() == nil { // both directions came to their own end
		_ = near.Close()
		_ = far.Close()
	}
}

// hold waits while the link is a blackhole; false means that the connection is
// to be reset.
func hold(ctx context.Context, l *link) bool {
	for {
		mode, changed := l.get()
		switch mode.Kind {
		case Reset:
			return false
		case Blackhole:
		default:
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// piece is what was read at once, or the end of the stream.
type piece struct {
	data []byte
	at   time.Time
	err  error
}

// carry forwards one direction of a connection. It reads and writes in separate goroutines, so that delays
// don't add up.
func (p *proxy) carry(ctx context.Context, reset func(), from io.Reader, to *net.TCPConn, l *link) {
	pieces := make(chan piece, maxPieces)
	var reading sync.WaitGroup
	reading.Go(func() {
		for {
			data := make([]byte, pieceBytes)
			n, err := from.Read(data)
			select {
			case pieces <- piece{data[:n], time.Now(), err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	})
	if !p.write(ctx, pieces, to, l) {
		reset()
	}
	reading.Wait()
}

// write sends the pieces when the link lets them pass. It returns false if the
// connection is to be reset, true after a clean end of the stream.
func (p *proxy) write(ctx context.Context, pieces <-chan piece, to *net.TCPConn, l *link) bool {
	for {
		mode, changed := l.get()
		if mode.Kind == Reset {
			p.net.count(func(s *NetworkStats) { s.Resets++ })
			return false
		}
		var next piece
		select {
		case next = <-pieces:
		case <-changed:
			continue
		case <-ctx.Done():
			return false
		}
		if !await(ctx, l, next) {
			return false
		}
		if len(next.data) > 0 {
			if _, err := to.Write(next.data); err != nil {
				return false
			}
			p.net.count(func(s *NetworkStats) { s.Bytes += int64(len(next.data)) })
		}
		if next.err != nil {
			// The end of one direction is passed on; the other may go on.
			return errors.Is(next.err, io.EOF) && to.CloseWrite() == nil
		}
	}
}

// await waits until the link lets a piece pass; false means that the
// connection is to be reset.
func await(ctx context.Context, l *link, next piece) bool {
	jitter := rand.Float64()*2 - 1 // the same for this piece, however often the mode changes
	for {
		mode, changed := l.get()
		wait := time.Duration(0)
		switch mode.Kind {
		case Pass:
			return true
		case Reset:
			return false
		case Blackhole:
			wait = time.Hour // until it changes
		case Delay:
			wait = time.Until(next.at.Add(mode.Delay + time.Duration(jitter*float64(mode.Jitter))))
		case Bandwidth:
			wait = time.Duration(float64(len(next.data)) / float64(mode.BytesPerSecond) * float64(time.Second))
		}
		if wait <= 0 {
			return true
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
			if mode.Kind != Blackhole {
				return true
			}
		case <-changed:
			timer.Stop()
		case <-ctx.Done():
			timer.Stop()
			return false
		}
	}
}
