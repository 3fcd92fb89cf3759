package httpapi

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"
	"golang.org/x/time/rate"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/activity"
	"github.com/snipdb/snipdb/httpapi/internal/console"
	"github.com/snipdb/snipdb/httpapi/internal/ndjson"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// Server is the HTTP API of one node.
type Server struct {
	service
	router *gin.Engine
	stop   context.CancelFunc
}

// New builds a server. It starts nothing.
func New(b Backend, a Admin, o Options) (*Server, error) {
	return newServer(b, a, newSettings(o))
}

func newServer(b Backend, a Admin, o settings) (*Server, error) {
	m := newMetrics(o.Registerer)
	sites, err := transport.NewSites(o.HostNames, o.AllowedOrigins)
	if err != nil {
		return nil, fmt.Errorf("httpapi: allowed origins: %w", err)
	}
	s := &Server{
		backend:   b,
		admin:     a,
		embedders: o.Embedders,
		opts:      o,
		log:       o.Logger.With("component", "httpapi"),
		auditLog:  o.Logger.With("component", "audit"),
		metrics:   m,
		sites:     sites,
		gates:     newGates(o, m),
		memory:    transport.NewMemory(o.BodyMemory, o.QueueWait, m.Metrics),
		consumers: fair.NewSemaphore(fair.Limits{Capacity: int64(o.MaxConsumers), Reserve: int64(o.MaxConsumers / 4)}),
		tries:     transport.NewRateLimits(o.Now),
		lookups:   &tokenLookups{pace: rate.NewLimiter(lookupsPerSecond, lookupsPerSecond)},
	}
	s.accounts = s.memory.NewPool(o.requestMemory(), o.MemoryLimit, o.HasMemory, o.MaxTimeout)
	s.rowPool = s.memory.NewRowPool(o.requestMemory(), o.MemoryLimit, o.HasMemory, o.MaxTimeout)
	s.recorder = activity.New(activity.Options{Audit: s.auditLog, Log: s.log, Slow: o.SlowRequest, Now: o.Now})
	s.connectOperations()
	s.running, s.stop = context.WithCancel(context.Background())
	s.importer = ndjson.New(ndjson.Options{
		Limits:       o.Import,
		MaxThrottled: int64(o.BulkConcurrency),
		MaxTimeout:   o.MaxTimeout,
		MemoryLimit:  o.MemoryLimit,
		Lists:        writeLists,
		Accounts:     s.accounts,
		Running:      s.running,
		Log:          s.log,
		Lines:        m.importLines,
		Retries:      m.importRetry,
		Panics:       m.panics,
	})
	s.router = s.newRouter()
	s.transport = transport.NewServer(s.router, transport.Options{
		TLS:                 o.TLS,
		Users:               o.Users,
		MaxConnections:      o.MaxConnections,
		ReservedConnections: o.ReservedConnections,
		MaxTimeout:          o.MaxTimeout,
		DrainTime:           o.DrainTime,
		Logger:              s.log,
		Metrics:             m.Metrics,
	})
	return s, nil
}

// newRouter builds the router from the table of routes.
func (s *Server) newRouter() *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.HandleMethodNotAllowed = true
	e.RedirectTrailingSlash = false
	e.ContextWithFallback = true
	// gin unescapes a path as if it were a query, which makes a space of '+'. So it
	// leaves the path escaped, and checkPath unescapes it.
	e.UseEscapedPath = true
	e.UnescapePathValues = false
	_ = e.SetTrustedProxies(nil) // no proxy may say who the client is; nil is always valid
	for _, r := range allRoutes() {
		e.Handle(r.Method, r.Path, s.handler(&r))
		if r.Method == http.MethodGet { // HEAD has the same status and header (RFC 9110, 9.1)
			head := r
			head.Method = http.MethodHead
			e.Handle(head.Method, head.Path, s.handler(&head))
		}
	}
	unrouted := func(refusal *route) gin.HandlerFunc {
		return func(g *gin.Context) {
			if trimmed := trimQdrantPath(g.Request); trimmed != nil {
				g.Request = trimmed
				e.HandleContext(g)
				return
			}
			switch r := g.Request; {
			case console.Embedded().Serve(g.Writer, r):
			case r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
				s.handler(&qdrantVersion)(g)
			case isQdrantPath(r.URL.Path):
				s.handler(&noQdrantRoute)(g)
			default:
				s.handler(refusal)(g)
			}
		}
	}
	e.NoRoute(unrouted(&noRoute))
	e.NoMethod(unrouted(&noMethod))
	return e
}

// Serve answers the listener's connections until Shutdown, then returns nil.
func (s *Server) Serve(l net.Listener) error { return s.transport.Serve(l) }

// Shutdown stops accepting connections, and ends imports at their next line. For Options.DrainTime, it still answers
// one request on each open connection. It waits for the requests in progress until ctx ends, and then cuts them off.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	defer s.recorder.Close()
	defer s.opts.Parser.Close()
	return s.transport.Shutdown(ctx)
}

// Guard checks a client's write on the leader, against the tokens and the rate limits.
type Guard = transport.Guard

// GuardState is what a Guard needs of the replicated state.
type GuardState = transport.GuardState

// NewGuard returns a Guard. The options are those of the node's Server.
func NewGuard(state GuardState, o Options) *Guard {
	o = newSettings(o).Options
	return transport.NewGuard(state, o.Now, o.expiryTime, o.secured())
}

// ParseOrigin checks the origin of a web page, and returns it as browsers write it.
func ParseOrigin(text string) (string, error) { return transport.ParseOrigin(text) }
