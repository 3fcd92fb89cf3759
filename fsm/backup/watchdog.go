package backup

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

const (
	// stallLimit is how long a request may wait for the store without sending or receiving a byte.
	stallLimit = 30 * time.Second
	// Up to bufferedBytes of an upload may still be in socket buffers, where the watchdog can't see their progress. So
	// an upload's timeout grows by one stallLimit for every drainBytes that may be buffered.
	bufferedBytes = 4 << 20
	drainBytes    = 2 << 20
)

var errStalled = errors.New("the store has stopped responding")

// phase is how far a request has got.
type phase int

const (
	connecting phase = iota
	sending          // until the response's headers have arrived
	receiving
)

// networkError is a request that has failed on its way, as opposed to one that the store has refused.
type networkError struct {
	error
	phase phase
}

func (e *networkError) Unwrap() error { return e.error }

// watchdog is the HTTP client of all providers. It cancels requests that make no progress. It sits between the SDKs and
// the network because the SDKs buffer megabytes, so their callers can't tell a slow upload from a dead one.
type watchdog struct {
	send  func(*http.Request) (*http.Response, error)
	limit time.Duration // see stallLimit
}

// Do sends a request. Its errors, and those of the response's body, are of type *networkError.
func (d watchdog) Do(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	w := &watch{limit: d.limit, cancel: cancel}
	w.timer = time.AfterFunc(d.limit, w.expire)
	r = r.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: w.connected}))
	r.Body = w.watchUpload(r.Body)
	if getBody := r.GetBody; getBody != nil { // net/http may send the body again by itself
		r.GetBody = func() (io.ReadCloser, error) {
			body, err := getBody()
			return w.watchUpload(body), err
		}
	}
	response, err := d.send(r)
	err = w.explain(err)
	w.stopSending()
	if err != nil {
		cancel()
		return nil, err
	}
	response.Body = responseBody{response.Body, w}
	return response, nil
}

// withoutRedirects returns a client that follows no redirect, which could take credentials and data to another host.
// transport may be nil.
func withoutRedirects(transport http.RoundTripper) *http.Client {
	refuse := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: transport, CheckRedirect: refuse}
}

// watch follows one request. Its timer runs only while the request waits for the store.
type watch struct {
	limit  time.Duration
	timer  *time.Timer
	cancel context.CancelFunc

	mu        sync.Mutex // guards what follows
	phase     phase
	conn      net.Conn
	sentBytes int
	stalled   bool
}

func (w *watch) connected(info httptrace.GotConnInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conn = info.Conn
	w.phase = sending
}

func (w *watch) sent(bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.phase == receiving { // net/http may still read the body after an early response
		return
	}
	w.sentBytes = min(w.sentBytes+bytes, bufferedBytes)
	w.timer.Reset(w.limit + w.limit*time.Duration(w.sentBytes)/drainBytes)
}

func (w *watch) stopSending() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.phase = receiving
	w.timer.Stop()
}

func (w *watch) expire() {
	w.mu.Lock()
	w.stalled = true
	conn := w.conn
	w.mu.Unlock()
	w.cancel()
	if conn != nil { // close it, or HTTP/2 would send the next attempt over the same dead connection
		_ = conn.Close()
	}
}

// explain wraps a request's error in a networkError. If the watchdog has cancelled the request, it reports errStalled
// instead of the cancellation, because no SDK retries a cancelled request.
func (w *watch) explain(err error) error {
	if err == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stalled {
		err = errStalled
	}
	return &networkError{err, w.phase}
}

func (w *watch) watchUpload(body io.ReadCloser) io.ReadCloser {
	// Don't wrap an empty body: net/http would treat the wrapper as a body of unknown length.
	if body == nil || body == http.NoBody {
		return body
	}
	return requestBody{body, w}
}

type requestBody struct {
	io.ReadCloser
	watch *watch
}

func (b requestBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.watch.sent(n)
	return n, err
}

type responseBody struct {
	io.ReadCloser
	watch *watch
}

// Read runs the stall timer only during the call. Between calls, the caller may be waiting for its rate limit or its
// disk, which is not the store's fault.
func (b responseBody) Read(p []byte) (int, error) {
	b.watch.timer.Reset(b.watch.limit)
	n, err := b.ReadCloser.Read(p)
	b.watch.timer.Stop()
	if errors.Is(err, io.EOF) {
		return n, err
	}
	return n, b.watch.explain(err)
}

func (b responseBody) Close() error {
	defer b.watch.cancel()
	return b.ReadCloser.Close()
}
