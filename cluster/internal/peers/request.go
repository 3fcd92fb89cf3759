package peers

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
)

// Requests are HTTP/1.1, most with JSON bodies: POST /peer/v1/<route>. HTTP brings
// deadlines, cancellation, keep-alive and connection pools, and the requests
// are few. Unknown fields are ignored, because the other node may run the next
// release. Any status but 200 has the body {"code","message"}.
const (
	routePrefix = "/peer/v1/"
	// maxRequestBytes bounds a request or a response: the status of 15 nodes
	// with all their options is a few hundred KiB.
	maxRequestBytes = 4 << 20
	// defaultTimeout bounds a request whose context has no deadline, and
	// maxTimeout what a caller may ask for.
	defaultTimeout = 10 * time.Second
	maxTimeout     = 2 * time.Minute
	// idleClient is below idleServer, so that the client closes idle
	// connections: it can't be about to send on one.
	idleClient = 60 * time.Second
	idleServer = 90 * time.Second
	// maxConnsPerNode bounds what one node opens to another.
	maxConnsPerNode = 16
	// timeoutHeader says how many milliseconds the caller still waits.
	timeoutHeader = "Snipdb-Timeout-Ms"
)

// Handle registers f for a route. The context ends when the caller's does, and
// names the caller (Caller). Errors reach the caller as Call describes.
func Handle[Request, Response any](
	routes *http.ServeMux, route string, f func(context.Context, *Request) (*Response, error),
) {
	HandleBytes(routes, route, JSON(route, f))
}

// JSON adapts a typed handler to one that takes and returns JSON bodies.
func JSON[Request, Response any](
	route string, f func(context.Context, *Request) (*Response, error),
) func(context.Context, []byte) ([]byte, error) {
	return func(ctx context.Context, body []byte) ([]byte, error) {
		request := new(Request)
		if err := json.Unmarshal(body, request); err != nil {
			return nil, newRemoteError(codeBadRequest, "request %s: %v", route, err)
		}
		response, err := f(ctx, request)
		if err != nil {
			return nil, err
		}
		out, err := json.Marshal(response)
		if err == nil && len(out) > maxRequestBytes {
			err = fmt.Errorf("response of %d bytes, at most %d", len(out), maxRequestBytes)
		}
		return out, err
	}
}

// HandleBytes is Handle for bodies that are not JSON.
func HandleBytes(routes *http.ServeMux, route string, f func(context.Context, []byte) ([]byte, error)) {
	routes.HandleFunc("POST "+routePrefix+route, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeoutOf(r))
		defer cancel()
		var body bytes.Buffer
		body.Grow(int(min(max(r.ContentLength, 0), maxRequestBytes)) + bytes.MinRead)
		if _, err := body.ReadFrom(http.MaxBytesReader(w, r.Body, maxRequestBytes)); err != nil {
			writeError(w, newRemoteError(codeBadRequest, "request %s: %v", route, err))
			return
		}
		out, err := f(ctx, body.Bytes())
		if err != nil {
			writeError(w, err)
			return
		}
		write(w, http.StatusOK, out)
	})
}

type callerKey struct{}

// WithCaller returns a context that names the node that sent a request, and whose work is queued for that node.
func WithCaller(ctx context.Context, node string) context.Context {
	return fair.WithOwner(context.WithValue(ctx, callerKey{}, node), fair.Node(node))
}

// Caller is the node that sent the request, as its handshake said.
func Caller(ctx context.Context) string {
	node, _ := ctx.Value(callerKey{}).(string)
	return node
}

func timeoutOf(r *http.Request) time.Duration {
	ms, err := strconv.ParseInt(r.Header.Get(timeoutHeader), 10, 64)
	if err != nil || ms <= 0 {
		return defaultTimeout
	}
	return time.Duration(min(ms, maxTimeout.Milliseconds())) * time.Millisecond
}

func writeError(w http.ResponseWriter, err error) {
	remote := EncodeError(err)
	status := http.StatusConflict
	switch remote.Code {
	case codeInternal:
		status = http.StatusInternalServerError
	case codeBadRequest:
		status = http.StatusBadRequest
	case codeTimeout:
		status = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	}
	body, _ := json.Marshal(remote) // can't fail: only strings and numbers
	w.Header().Set("Content-Type", "application/json")
	write(w, status, body)
}

func write(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // if the caller is gone, it knows
}

func newServer(routes http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:        recovering(routes, log),
		ReadTimeout:    idleServer, // starts at accept, and the client may keep a connection unused
		WriteTimeout:   maxTimeout + 10*time.Second,
		IdleTimeout:    idleServer,
		MaxHeaderBytes: 16 << 10,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return WithCaller(ctx, c.(*conn).node)
		},
	}
}

// recovering turns a panic of a handler into an error for the caller.
func recovering(h http.Handler, log *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if v := recover(); v != nil {
				log.Error("requests between nodes: a handler panicked",
					"route", r.URL.Path, "panic", fmt.Sprint(v), "stack", string(debug.Stack()))
				writeError(w, newRemoteError(codeInternal, "%s: the handler failed", r.URL.Path))
			}
		}()
		h.ServeHTTP(w, r)
	})
}

func (e *Endpoint) newClient() *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, host string) (net.Conn, error) {
				addr, node, err := decodeHost(host)
				if err != nil {
					return nil, err
				}
				return e.dial(ctx, addr, hello{Kind: kindRequest, To: node})
			},
			DisableCompression:     true,
			MaxIdleConnsPerHost:    4,
			MaxConnsPerHost:        maxConnsPerNode,
			IdleConnTimeout:        idleClient,
			MaxResponseHeaderBytes: 16 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return errors.New("requests between nodes are never redirected")
		},
	}
}

// encodeHost packs the address and the wanted node into the host of a URL.
// http.Transport pools connections by host, and a connection that was made for
// any node must not serve a request that wants a certain one.
func encodeHost(addr, node string) string {
	return hex.EncodeToString([]byte(addr)) + "." + hex.EncodeToString([]byte(node))
}

func decodeHost(host string) (addr, node string, err error) {
	host, _, _ = strings.Cut(host, ":") // http.Transport adds a port
	a, n, _ := strings.Cut(host, ".")
	addrBytes, errA := hex.DecodeString(a)
	nodeBytes, errN := hex.DecodeString(n)
	if err := errors.Join(errA, errN); err != nil {
		return "", "", fmt.Errorf("peers: host %q: %w", host, err)
	}
	return string(addrBytes), string(nodeBytes), nil
}

// Call sends a request to a route of the node at an address and reads the
// answer. Without an id it is any node at that address. A request is never repeated.
//
// If the handler returned an error of package contract, so does Call. Other errors of the handler are a *RemoteError.
// After any other error except ErrNotSent, the request may have been carried out.
func (e *Endpoint) Call(ctx context.Context, addr, node, route string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	out, err := e.CallBytes(ctx, addr, node, route, body, maxRequestBytes)
	if err == nil {
		err = json.Unmarshal(out, response)
	}
	return err
}

// CallBytes is Call for bodies that are not JSON, with responses up to a size.
func (e *Endpoint) CallBytes(
	ctx context.Context, addr, node, route string, request []byte, maxResponse int64,
) ([]byte, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	out, err := e.post(ctx, addr, node, route, request, maxResponse)
	if err != nil {
		return nil, DecodeError(fmt.Errorf("request %s to %s: %w", route, addr, err))
	}
	return out, nil
}

func (e *Endpoint) post(
	ctx context.Context, addr, node, route string, body []byte, maxResponse int64,
) ([]byte, error) {
	if len(body) > maxRequestBytes {
		return nil, fmt.Errorf("request of %d bytes, at most %d", len(body), maxRequestBytes)
	}
	var sent atomic.Bool
	deadline, _ := ctx.Deadline()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		// If a pooled connection is dead before anything was written, the transport takes another one.
		GetConn: func(string) { sent.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { sent.Store(true) },
	})
	target := "http://" + encodeHost(addr, node) + routePrefix + route
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host = "snipdb"
	// At least one millisecond: 0 would mean the default.
	req.Header.Set(timeoutHeader, strconv.FormatInt(max(1, time.Until(deadline).Milliseconds()), 10))
	resp, err := e.client.Do(req)
	if err != nil {
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // without the URL, which nobody can read
		}
		if !sent.Load() {
			err = fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		return nil, err
	}
	defer resp.Body.Close()
	out, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	switch {
	case err != nil:
		return nil, err
	case int64(len(out)) > maxResponse:
		return nil, fmt.Errorf("response of more than %d bytes", maxResponse)
	case resp.StatusCode != http.StatusOK:
		return nil, remoteError(resp, out)
	}
	return out, nil
}
