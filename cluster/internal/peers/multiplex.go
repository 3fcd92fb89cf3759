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
	"maps"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// Multiplexer carries many concurrent RPCs over one multiplexed connection to each node. Frames that wait to be sent
// are coalesced into one write, so an RPC costs a fraction of an HTTP/1.1 request, which occupies a whole connection.
// Requests are never repeated, and errors are as for Endpoint.Call.
//
// A connection begins with an HTTP request without a body, and is then hijacked. From there on, frames go both ways
// in any order. All numbers are big-endian:
//
//	0   4  length of the rest
//	4   8  request id
//	12  1  kind: 0 response, 1 error response, 2 request, 3 cancellation of a request
//	13     response: the body
//	       error response: a RemoteError as JSON
//	       request: timeout in milliseconds (4 bytes), length of the route (1 byte), route, body
//
// Request ids begin at 1. A node that stops sends an error response with id 0 before it closes, like HTTP/2's GOAWAY.
// It means that the node has run none of the requests that are still unanswered.
type Multiplexer struct {
	endpoint    *Endpoint
	handlers    map[string]func(context.Context, []byte) ([]byte, error) // by route
	ctx         context.Context                                          // ends with Close
	cancel      context.CancelFunc
	idle        context.Context // ends when closing and working == 0
	setIdle     context.CancelFunc
	jobs        chan func()  // hands a job to an idle worker
	idleWorkers atomic.Int32 // goroutines that wait for a job

	mu      sync.Mutex // guards what follows
	closing bool
	working int            // running handlers, and connections with frames to write
	running sync.WaitGroup // all goroutines
	nodes   map[string]*muxPeer
	callers map[*frameWriter]struct{} // the connections that other nodes have opened
}

const (
	frameResponse = iota
	frameError
	frameRequest
	frameCancel
)

const (
	frameHead = 13
	// goAwayID is the id of the frame of goAway, and goAwayTimeout how long a node may take to write or read it.
	goAwayID      = 0
	goAwayTimeout = time.Second
	// maxFrameBytes bounds a request or a response.
	maxFrameBytes  = 64 << 20
	muxBufferBytes = 64 << 10
	// maxIdleWorkers bounds the goroutines that wait for a job.
	maxIdleWorkers = 32
	// muxRoute is the HTTP request that opens a multiplexed connection. Its name on the wire is "lines".
	muxRoute = routePrefix + "lines"
)

// NewMultiplexer returns a Multiplexer for the endpoint's nodes. handlers serve the requests of other nodes, by route.
// A handler's context ends only once its response has been written, so the handler can tie the response's memory
// reservation to the context.
func (e *Endpoint) NewMultiplexer(handlers map[string]func(context.Context, []byte) ([]byte, error)) *Multiplexer {
	m := &Multiplexer{endpoint: e, handlers: handlers, jobs: make(chan func()), nodes: map[string]*muxPeer{}}
	m.callers = map[*frameWriter]struct{}{}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.idle, m.setIdle = context.WithCancel(m.ctx)
	return m
}

// Register lets other nodes open multiplexed connections to this node.
func (m *Multiplexer) Register(routes *http.ServeMux) { routes.HandleFunc("POST "+muxRoute, m.serve) }

// Close refuses new requests, waits for those in progress until ctx ends, and then closes all connections.
func (m *Multiplexer) Close(ctx context.Context) {
	m.mu.Lock()
	m.closing = true
	if m.working == 0 {
		m.setIdle()
	}
	m.mu.Unlock()
	select {
	case <-m.idle.Done():
		m.goAway()
	case <-ctx.Done():
	}
	m.mu.Lock() // run starts nothing after this
	m.cancel()
	m.mu.Unlock()
	m.running.Wait()
}

// goAway tells the callers that all requests which were run have been answered. Without that, a request that is in
// transit when its connection closes would have an unknown outcome.
func (m *Multiplexer) goAway() {
	m.mu.Lock()
	callers := slices.Collect(maps.Keys(m.callers))
	cutOff := m.ctx.Err() != nil // by an earlier Close, so some requests have run without an answer
	m.mu.Unlock()
	if cutOff {
		return
	}
	written := make(chan struct{}, len(callers))
	for _, out := range callers {
		out.sendError(func() { written <- struct{}{} }, goAwayID, contract.ErrShutdown)
	}
	timeout := time.After(goAwayTimeout)
	for range callers {
		select {
		case <-written:
		case <-timeout:
			return
		}
	}
}

// addCaller registers a connection for goAway, and returns the function that removes it.
func (m *Multiplexer) addCaller(out *frameWriter) (remove func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.callers[out] = struct{}{}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.callers, out)
	}
}

// run starts a goroutine, unless the Multiplexer is closed.
func (m *Multiplexer) run(f func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		return false
	}
	m.running.Go(f)
	return true
}

// work runs f on a worker goroutine. Close waits for such work before it closes the connections. work returns false
// if the Multiplexer is closed.
func (m *Multiplexer) work(f func()) bool {
	m.mu.Lock()
	m.working++
	m.mu.Unlock()
	return m.startWorker(f)
}

// accept is work for a request, which is refused as soon as Close has begun. It checks and counts in one step, so that
// no request can start once Close has found the Multiplexer idle.
func (m *Multiplexer) accept(f func()) bool {
	m.mu.Lock()
	if m.closing {
		m.mu.Unlock()
		return false
	}
	m.working++
	m.mu.Unlock()
	return m.startWorker(f)
}

// startWorker runs work that is counted in m.working already.
func (m *Multiplexer) startWorker(f func()) bool {
	end := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.working--
		if m.closing && m.working == 0 {
			m.setIdle()
		}
	}
	job := func() {
		defer end()
		f()
	}
	// Hand the job to an idle worker if there is one. Otherwise start a worker, because a job never waits for another.
	select {
	case m.jobs <- job:
		return true
	default:
	}
	started := m.run(func() {
		for ; job != nil; job = m.nextJob() {
			job()
		}
	})
	if !started {
		end()
	}
	return started
}

// nextJob parks a worker until there is more work, because a new goroutine would have to grow its stack first. It
// returns nil if the worker should end.
func (m *Multiplexer) nextJob() func() {
	defer m.idleWorkers.Add(-1)
	if m.idleWorkers.Add(1) > maxIdleWorkers {
		return nil
	}
	select {
	case job := <-m.jobs:
		return job
	case <-m.ctx.Done():
		return nil
	}
}

// serve hijacks a connection that another node has opened, and serves its requests.
func (m *Multiplexer) serve(w http.ResponseWriter, r *http.Request) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		writeError(w, err)
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Time{})
	node := Caller(r.Context())
	// Serve on a goroutine of the Multiplexer, so that Close waits for it.
	ended := make(chan struct{})
	started := m.run(func() {
		defer close(ended)
		m.serveConn(conn, buffered.Reader, node)
	})
	if started {
		<-ended
	}
}

func (m *Multiplexer) serveConn(conn net.Conn, buffered io.Reader, node string) {
	ctx, cancel := context.WithCancel(WithCaller(m.ctx, node))
	defer cancel() // nobody waits for the responses any more
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	served := &servedConn{}
	defer served.noteEnd()
	out := &frameWriter{mux: m, conn: conn}
	defer m.addCaller(out)()
	in := bufio.NewReaderSize(buffered, muxBufferBytes)
	var cancels sync.Map // by request id
	for {
		id, kind, body, err := nextFrame(in)
		if err != nil {
			return
		}
		if kind == frameCancel {
			served.noteCancel(id)
			if cancel, ok := cancels.Load(id); ok {
				cancel.(context.CancelFunc)()
			}
			continue
		}
		route, ms, body, err := splitRequest(body)
		if err != nil || kind != frameRequest {
			m.endpoint.log.Warn("requests between nodes: a frame can't be read", "peer", node, "kind", kind,
				"error", err)
			return
		}
		ctx, cancel := context.WithTimeout(ctx, min(time.Duration(ms)*time.Millisecond, maxTimeout))
		ctx = context.WithValue(ctx, requestKey{}, Request{served, id})
		cancels.Store(id, cancel)
		respond := func(response []byte, err error) {
			cancels.Delete(id)
			if err == nil && len(response) > maxFrameBytes {
				err = fmt.Errorf("response of %d bytes, at most %d", len(response), maxFrameBytes)
			}
			if err != nil {
				out.sendError(cancel, id, err)
				return
			}
			out.sendThen(cancel, id, frameResponse, response)
		}
		if !m.accept(func() { respond(m.handle(ctx, route, body)) }) {
			respond(nil, contract.ErrShutdown)
		}
	}
}

// handle runs the handler of a request. A panic becomes an error for the caller.
func (m *Multiplexer) handle(ctx context.Context, route string, body []byte) (out []byte, err error) {
	defer func() {
		if v := recover(); v != nil {
			m.endpoint.log.Error("requests between nodes: a handler panicked",
				"route", route, "panic", fmt.Sprint(v), slog.String("stack", string(debug.Stack())))
			err = newRemoteError(codeInternal, "%s: the handler failed", route)
		}
	}()
	f := m.handlers[route]
	if f == nil {
		return nil, newRemoteError(codeNoRoute, "the other node does not know this request")
	}
	return f(ctx, body)
}

// frameWriter writes frames to a connection. Frames that arrive during a write are coalesced into the next write.
type frameWriter struct {
	mux  *Multiplexer
	conn net.Conn

	mu      sync.Mutex // guards what follows
	waiting []byte
	written []func() // called once the bytes in waiting have been written
	writing bool     // true while the method write runs, and forever after it has failed
}

func (f *frameWriter) send(id uint64, kind byte, parts ...[]byte) {
	f.sendThen(nil, id, kind, parts...)
}

// sendError is sendThen for an error response.
func (f *frameWriter) sendError(written func(), id uint64, err error) {
	text, _ := json.Marshal(EncodeError(err)) // can't fail: only strings and numbers
	f.sendThen(written, id, frameError, text)
}

// sendThen queues a frame. written, unless it is nil, is called when the frame has been written.
func (f *frameWriter) sendThen(written func(), id uint64, kind byte, parts ...[]byte) {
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
	if written != nil {
		f.written = append(f.written, written)
	}
	if !f.writing {
		f.writing = f.mux.work(f.write)
	}
}

// write sends the buffered frames until none are left. It uses double buffering: send fills one buffer while the other
// is written.
func (f *frameWriter) write() {
	var next []byte
	for {
		f.mu.Lock()
		out := f.waiting
		f.waiting = next[:0]
		written := f.written
		f.written = nil
		if len(out) == 0 {
			f.writing = false
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		for part := range slices.Chunk(out, writePart) {
			_ = f.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := f.conn.Write(part); err != nil {
				f.endReading(err)
				return
			}
		}
		for _, notify := range written {
			notify()
		}
		next = out
		if cap(next) > maxRequestBytes { // don't reuse a buffer that a large frame has grown
			next = nil
		}
	}
}

// endReading makes the connection's reading goroutine end all requests, after a write has failed.
func (f *frameWriter) endReading(writeErr error) {
	if errors.Is(writeErr, os.ErrDeadlineExceeded) {
		_ = f.conn.Close()
		return
	}
	// The other node may have closed the connection after goAway. Closing it here would discard that last frame.
	_ = f.conn.SetReadDeadline(time.Now().Add(goAwayTimeout))
}

func nextFrame(in io.Reader) (id uint64, kind byte, body []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return 0, 0, nil, err
	}
	size := int64(binary.BigEndian.Uint32(head[:])) - (frameHead - 4)
	if size < 0 || size > maxFrameBytes+muxBufferBytes { // a request has its route as well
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
