package peers

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// Lines are connections on which many requests are on the way at a time: one to each node. What waits to be sent goes
// together. So a request costs a fraction of one over HTTP, which needs a connection for itself. Requests are not
// repeated, and errors are those of Call.
//
// A line begins with an HTTP request without a body. Then frames go both ways, in any order. All numbers are
// big-endian:
//
//	0   4  length of the rest
//	4   8  number of the request
//	12  1  kind: 0 answer, 1 answer that is an error as JSON, 2 request, 3 request that nobody waits for any more
//	13     answer, error, or of a request: 4 bytes with the milliseconds that its caller waits, a byte with the length
//	       of the route, the route, the body
type Multiplexer struct {
	endpoint *Endpoint
	answers  map[string]func(context.Context, []byte) ([]byte, error) // by route
	ctx      context.Context                                          // ends with Close
	cancel   context.CancelFunc
	idle     context.Context // ends when closing and working == 0
	setIdle  context.CancelFunc
	jobs     chan func()  // for the spare goroutines
	spare    atomic.Int32 // goroutines that wait for a job

	mu      sync.Mutex // guards what follows
	closing bool
	working int            // requests that this node answers, and connections that it writes to
	running sync.WaitGroup // all goroutines
	lines   map[string]*line
}

const (
	frameAnswer = iota
	frameError
	frameRequest
	frameCancel
)

const (
	frameHead = 13
	// maxFrameBytes bounds a request or an answer.
	maxFrameBytes = 64 << 20
	lineBuffer    = 64 << 10
	// maxSpare bounds the goroutines that wait for a job.
	maxSpare = 32
	// linesRoute is the HTTP request that begins a line.
	linesRoute = routePrefix + "lines"
)

// NewMultiplexer returns lines between nodes of an endpoint. This node answers the requests to these routes.
func (e *Endpoint) NewMultiplexer(answers map[string]func(context.Context, []byte) ([]byte, error)) *Multiplexer {
	l := &Multiplexer{endpoint: e, answers: answers, jobs: make(chan func()), lines: map[string]*line{}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.idle, l.setIdle = context.WithCancel(l.ctx)
	return l
}

// Register lets other nodes begin lines.
func (l *Multiplexer) Register(routes *http.ServeMux) { routes.HandleFunc("POST "+linesRoute, l.serve) }

// Close lets the requests in progress end until the context does, and refuses new ones. Then it closes all lines.
func (l *Multiplexer) Close(ctx context.Context) {
	l.mu.Lock()
	l.closing = true
	if l.working == 0 {
		l.setIdle()
	}
	l.mu.Unlock()
	select {
	case <-l.idle.Done():
	case <-ctx.Done():
	}
	l.mu.Lock() // run starts nothing after this
	l.cancel()
	l.mu.Unlock()
	l.running.Wait()
}

// run starts a goroutine, unless the lines are closed.
func (l *Multiplexer) run(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return false
	}
	l.running.Go(f)
	return true
}

// work is run for what Close waits for.
func (l *Multiplexer) work(f func()) bool {
	l.mu.Lock()
	l.working++
	l.mu.Unlock()
	end := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.working--; l.closing && l.working == 0 {
			l.setIdle()
		}
	}
	job := func() {
		defer end()
		f()
	}
	select {
	case l.jobs <- job:
		return true
	default:
	}
	started := l.run(func() {
		for ; job != nil; job = l.nextJob() {
			job()
		}
	})
	if !started {
		end()
	}
	return started
}

// nextJob lets a goroutine wait for more work, because a new one would have to grow its stack first. nil: it is not
// needed.
func (l *Multiplexer) nextJob() func() {
	defer l.spare.Add(-1)
	if l.spare.Add(1) > maxSpare {
		return nil
	}
	select {
	case job := <-l.jobs:
		return job
	case <-l.ctx.Done():
		return nil
	}
}

func (l *Multiplexer) isClosing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closing
}

// Call sends a request to a node and returns its answer.
func (l *Multiplexer) Call(ctx context.Context, addr, node, route string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, maxTimeout)
	defer cancel()
	answer, err := l.call(ctx, addr, node, route, body)
	if err != nil {
		return nil, DecodeError(fmt.Errorf("request %s to %s: %w", route, addr, err))
	}
	return answer, nil
}

// CallJSON is Call for bodies that are JSON.
func (l *Multiplexer) CallJSON(ctx context.Context, addr, node, route string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	answer, err := l.Call(ctx, addr, node, route, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, response)
}

func (l *Multiplexer) call(ctx context.Context, addr, node, route string, body []byte) ([]byte, error) {
	if len(body) > maxFrameBytes {
		return nil, fmt.Errorf("%w: %d bytes are too many", ErrNotSent, len(body))
	}
	to := l.to(addr, node)
	for {
		link, err := to.connected(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		id, done := link.begin()
		if done == nil {
			continue // it has just ended
		}
		deadline, _ := ctx.Deadline()
		head := binary.BigEndian.AppendUint32(nil, uint32(max(1, time.Until(deadline).Milliseconds())))
		head = append(append(head, byte(len(route))), route...)
		link.out.send(id, frameRequest, head, body)
		select {
		case a := <-done:
			return a.body, a.err
		case <-ctx.Done():
			link.end(id, reply{})
			link.out.send(id, frameCancel)
			return nil, ctx.Err()
		}
	}
}

// line is the way to a node. It is connected when it is needed.
type line struct {
	lines      *Multiplexer
	addr, node string
	turn       chan struct{} // has room for whoever looks at link
	link       *link
	heard      atomic.Int64 // when something came last, in Unix nanoseconds
}

// Heard returns when something last came from a node: it answers other requests, though one may take long.
func (l *Multiplexer) Heard(addr, node string) time.Time {
	return time.Unix(0, l.to(addr, node).heard.Load())
}

func (l *Multiplexer) to(addr, node string) *line {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := encodeHost(addr, node)
	to := l.lines[key]
	if to == nil {
		to = &line{lines: l, addr: addr, node: node, turn: make(chan struct{}, 1)}
		l.lines[key] = to
	}
	return to
}

func (l *line) connected(ctx context.Context) (*link, error) {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l.link != nil && l.link.alive() {
		return l.link, nil
	}
	c, err := l.lines.endpoint.dial(ctx, l.addr, hello{Kind: kindRequest, To: l.node})
	if err != nil {
		return nil, err
	}
	_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err = io.WriteString(c, "POST "+linesRoute+" HTTP/1.1\r\nHost: snipdb\r\nContent-Length: 0\r\n\r\n")
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	next := &link{out: &frames{lines: l.lines, conn: c}, heard: &l.heard, waiting: map[uint64]chan reply{}}
	if !l.lines.run(func() { next.read(l.lines.ctx) }) {
		_ = c.Close()
		return nil, contract.ErrShutdown
	}
	l.link = next
	return next, nil
}

// link is a connection that this node has opened.
type link struct {
	out   *frames
	heard *atomic.Int64

	mu      sync.Mutex // guards what follows
	last    uint64
	waiting map[uint64]chan reply // nil: the connection is closed
}

type reply struct {
	body []byte
	err  error
}

func (k *link) alive() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.waiting != nil
}

// begin returns the number of a new request, and where its answer comes; nil: the connection is closed.
func (k *link) begin() (uint64, chan reply) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waiting == nil {
		return 0, nil
	}
	k.last++
	done := make(chan reply, 1)
	k.waiting[k.last] = done
	return k.last, done
}

// end gives a request its answer, if somebody waits for it.
func (k *link) end(id uint64, r reply) {
	k.mu.Lock()
	done := k.waiting[id]
	delete(k.waiting, id)
	k.mu.Unlock()
	if done != nil {
		done <- r
	}
}

// read hands out the answers until the connection ends.
func (k *link) read(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = k.out.conn.Close() })()
	in := bufio.NewReaderSize(k.out.conn, lineBuffer)
	for {
		id, kind, body, err := nextFrame(in)
		if err != nil {
			_ = k.out.conn.Close()
			k.mu.Lock()
			left := k.waiting
			k.waiting = nil
			k.mu.Unlock()
			for _, done := range left {
				done <- reply{err: fmt.Errorf("the connection has ended: %w", err)}
			}
			return
		}
		k.heard.Store(time.Now().UnixNano())
		r := reply{body: body}
		if kind == frameError {
			remote := new(RemoteError)
			if err := json.Unmarshal(body, remote); err != nil {
				remote = newRemoteError(codeInternal, "the other node answered %q", body)
			}
			remote.Message = cleanText(remote.Message)
			r = reply{err: remote}
		}
		k.end(id, r)
	}
}

// serve answers the requests of a line that another node has begun.
func (l *Multiplexer) serve(w http.ResponseWriter, r *http.Request) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		writeError(w, err)
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Time{})
	node := Caller(r.Context())
	ended := make(chan struct{})
	if l.run(func() { defer close(ended); l.answer(conn, buffered.Reader, node) }) {
		<-ended
	}
}

func (l *Multiplexer) answer(conn net.Conn, buffered io.Reader, node string) {
	ctx, cancel := context.WithCancel(WithCaller(l.ctx, node))
	defer cancel() // nobody waits for the answers any more
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	out := &frames{lines: l, conn: conn}
	in := bufio.NewReaderSize(buffered, lineBuffer)
	var cancels sync.Map // by number of the request
	for {
		id, kind, body, err := nextFrame(in)
		if err != nil {
			return
		}
		if kind == frameCancel {
			if cancel, ok := cancels.Load(id); ok {
				cancel.(context.CancelFunc)()
			}
			continue
		}
		route, ms, body, err := splitRequest(body)
		if err != nil || kind != frameRequest {
			l.endpoint.log.Warn("requests between nodes: a frame can't be read", "peer", node, "kind", kind,
				"error", err)
			return
		}
		ctx, cancel := context.WithTimeout(ctx, min(time.Duration(ms)*time.Millisecond, maxTimeout))
		cancels.Store(id, cancel)
		answered := func(answer []byte, err error) {
			cancels.Delete(id)
			cancel()
			if err == nil && len(answer) > maxFrameBytes {
				err = fmt.Errorf("answer of %d bytes, at most %d", len(answer), maxFrameBytes)
			}
			if err != nil {
				text, _ := json.Marshal(EncodeError(err)) // made of texts and numbers
				out.send(id, frameError, text)
				return
			}
			out.send(id, frameAnswer, answer)
		}
		if l.isClosing() || !l.work(func() { answered(l.handle(ctx, route, body)) }) {
			answered(nil, contract.ErrShutdown)
		}
	}
}

// handle answers a request. A panic becomes an error for the caller.
func (l *Multiplexer) handle(ctx context.Context, route string, body []byte) (answer []byte, err error) {
	defer func() {
		if v := recover(); v != nil {
			l.endpoint.log.Error("requests between nodes: a handler panicked",
				"route", route, "panic", fmt.Sprint(v), slog.String("stack", string(debug.Stack())))
			err = newRemoteError(codeInternal, "%s: the handler failed", route)
		}
	}()
	f := l.answers[route]
	if f == nil {
		return nil, newRemoteError(codeNoRoute, "the other node does not know this request")
	}
	return f(ctx, body)
}

// frames sends frames. Those that come while others are being sent go together.
type frames struct {
	lines *Multiplexer
	conn  net.Conn

	mu      sync.Mutex // guards what follows
	waiting []byte
	writing bool // also after the connection has ended
}

func (f *frames) send(id uint64, kind byte, parts ...[]byte) {
	size := frameHead - 4
	for _, part := range parts {
		size += len(part)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = slices.Grow(f.waiting, 4+size)
	f.waiting = binary.BigEndian.AppendUint32(f.waiting, uint32(size))
	f.waiting = binary.BigEndian.AppendUint64(f.waiting, id)
	f.waiting = append(f.waiting, kind)
	for _, part := range parts {
		f.waiting = append(f.waiting, part...)
	}
	if !f.writing {
		f.writing = f.lines.work(f.write)
	}
}

// write sends what waits, until nothing does.
func (f *frames) write() {
	var next []byte
	for {
		f.mu.Lock()
		out := f.waiting
		f.waiting = next[:0]
		if len(out) == 0 {
			f.writing = false
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		for part := range slices.Chunk(out, writePart) {
			_ = f.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := f.conn.Write(part); err != nil {
				_ = f.conn.Close() // whoever reads from it ends all requests
				return
			}
		}
		if next = out; cap(next) > maxRequestBytes {
			next = nil
		}
	}
}

func nextFrame(in io.Reader) (id uint64, kind byte, body []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return 0, 0, nil, err
	}
	size := int64(binary.BigEndian.Uint32(head[:])) - (frameHead - 4)
	if size < 0 || size > maxFrameBytes+lineBuffer { // a request has its route as well
		return 0, 0, nil, errors.New("peers: a frame has a wrong length")
	}
	body = make([]byte, size)
	_, err = io.ReadFull(in, body)
	return binary.BigEndian.Uint64(head[4:]), head[12], body, err
}

func splitRequest(body []byte) (route string, ms uint32, rest []byte, err error) {
	if len(body) < 5 || len(body) < 5+int(body[4]) {
		return "", 0, nil, errors.New("peers: a request is cut off")
	}
	end := 5 + int(body[4])
	return string(body[5:end]), binary.BigEndian.Uint32(body), body[end:], nil
}
