package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/gin-gonic/gin"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/httpapi/console"
)

// Server is the HTTP API of one node.
type Server struct {
	service
	router *gin.Engine
	http   *http.Server
	// conns counts the open connections.
	conns atomic.Int64
	// longHeaders is the semaphore of headerConn.
	longHeaders chan struct{}
	stop        context.CancelFunc
}

// New builds a server. It starts nothing.
func New(b Backend, a Admin, o Options) (*Server, error) {
	return newServer(b, a, newSettings(o))
}

func newServer(b Backend, a Admin, o settings) (*Server, error) {
	m := newMetrics(o.Registerer)
	sites, err := newSites(o.Options)
	if err != nil {
		return nil, fmt.Errorf("httpapi: allowed origins: %w", err)
	}
	s := &Server{service: service{
		backend:  b,
		admin:    a,
		opts:     o,
		log:      o.Logger.With("component", "httpapi"),
		auditLog: o.Logger.With("component", "audit"),
		metrics:  m,
		sites:    sites,
		gates:    newGates(o, m),
		bodies:   semaphore.NewWeighted(o.BodyMemory),
		files:    semaphore.NewWeighted(o.fileMemory()),
		imported: semaphore.NewWeighted(int64(o.ImportWindow)),
		tries:    newRateLimits(o.Now),
	}}
	s.connectOperations()
	s.running, s.stop = context.WithCancel(context.Background())
	s.router = s.newRouter()
	s.longHeaders = make(chan struct{}, longHeaderSlots)
	s.http = &http.Server{
		Handler:           s.router,
		ReadHeaderTimeout: readHeaderTimeout,
		// These deadlines are for the header. Later ones are set by call.setDeadlines.
		ReadTimeout:    o.MaxTimeout + responseGrace,
		WriteTimeout:   o.MaxTimeout + 2*responseGrace,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeaderRead,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		ConnState:      s.connState,
		ConnContext:    s.connContext,
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerConnection: http2ConnectionBuffer,
			MaxReceiveBufferPerStream:     http2StreamBuffer,
		},
	}
	if o.TLS != nil {
		s.http.TLSConfig = &tls.Config{
			MinVersion:         tls.VersionTLS12,
			GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return clientTLS(o.TLS()), nil },
		}
	}
	return s, nil
}

// clientTLS is the configuration for a client. It may present a certificate, or a
// token, or neither.
func clientTLS(config *tls.Config) *tls.Config {
	config = config.Clone()
	config.ClientAuth = tls.VerifyClientCertIfGiven
	config.NextProtos = []string{"h2", "http/1.1"}
	return config
}

// newRouter builds the router from the table of routes.
func (s *Server) newRouter() *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.HandleMethodNotAllowed = true
	e.RedirectTrailingSlash = false
	e.ContextWithFallback = true
	// gin unescapes a path as if it were a query, which makes a space of '+'. So it
	// leaves the path escaped, and call.pathValue unescapes it.
	e.UseEscapedPath = true
	e.UnescapePathValues = false
	// No proxy is trusted to say who the client is.
	if err := e.SetTrustedProxies(nil); err != nil {
		panic(err) // nil is always valid
	}
	for _, r := range slices.Concat(routes, julepRoutes()) {
		e.Handle(r.Method, r.Path, s.handler(&r))
		if r.Method == http.MethodGet { // HEAD has the same status and header (RFC 9110, 9.1)
			head := r
			head.Method = http.MethodHead
			e.Handle(head.Method, head.Path, s.handler(&head))
		}
	}
	refuse := s.handler(&noRoute)
	e.NoRoute(func(g *gin.Context) {
		if !console.Serve(g.Writer, g.Request) {
			refuse(g)
		}
	})
	e.NoMethod(s.handler(&noMethod))
	return e
}

// Serve answers the listener's connections until Shutdown, then returns nil.
func (s *Server) Serve(l net.Listener) error {
	serve := s.http.Serve
	if s.http.TLSConfig != nil {
		serve = func(l net.Listener) error { return s.http.ServeTLS(l, "", "") }
	}
	err := serve(headerListener{netutil.LimitListener(l, s.opts.MaxConnections), s.longHeaders})
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("httpapi: serve %s: %w", l.Addr(), err)
}

// Shutdown stops accepting connections, ends imports at their next line, and waits
// for the requests in progress until ctx ends. Then it cuts them off.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(fmt.Errorf("httpapi: requests are cut off: %w", err), s.http.Close())
	}
	return err
}

// connContext marks the connections that were opened when only reserved ones were left.
func (s *Server) connContext(ctx context.Context, _ net.Conn) context.Context {
	if s.conns.Load() >= int64(s.opts.MaxConnections-s.opts.ReservedConnections) {
		return context.WithValue(ctx, reservedKey{}, true)
	}
	return ctx
}

// connState counts the open connections. net/http calls it with StateNew after
// connContext, so a connection does not count itself there.
func (s *Server) connState(conn net.Conn, state http.ConnState) {
	trackHeader(conn, state)
	switch state {
	case http.StateNew:
		s.metrics.connections.Set(float64(s.conns.Add(1)))
	case http.StateClosed, http.StateHijacked:
		s.metrics.connections.Set(float64(s.conns.Add(-1)))
	}
}
