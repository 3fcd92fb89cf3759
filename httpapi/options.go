package httpapi

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/localuser"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
	"github.com/snipdb/snipdb/httpapi/internal/ndjson"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

const (
	// minRetryAfter and maxRetryAfter bound Retry-After. After a longer wait
	// another try is worth more than a better estimate.
	minRetryAfter = transport.MinRetryAfter
	maxRetryAfter = 30 * time.Second
)

// The largest bodies. A command is at most 2 MiB in the log. Its JSON may be
// several times longer: a float32 takes up to 14 characters for 4 bytes, an escaped
// character up to 6 for one.
const (
	maxCommandBody = 16 << 20
	maxAdminBody   = 64 << 10
	// maxSearchBody has room for all limits of a search at once, which take 4 MiB, even if every character is escaped
	// as an encoder for ASCII does. It also bounds the body forms (request_bodyform.go).
	maxSearchBody = 16 << 20
	// usualSearchBody has room for a vector of the largest dimension, a long text and a filter.
	usualSearchBody = 1 << 20
	// maxImportLine bounds one line of an import. The stream has no bound.
	maxImportLine = maxCommandBody
)

// Options are the settings of a Server. In integers and durations, 0 means the
// default. cmd/internal/server/node checks what an operator sets.
type Options struct {
	// Logger gets the few lines that the server logs; nil discards them.
	Logger *slog.Logger
	// SlowRequest is the duration above which a request is logged as slow. The default is one second. A negative value
	// turns that logging off.
	SlowRequest time.Duration
	// Registerer registers the metrics; may be nil.
	Registerer prometheus.Registerer
	// Gatherer collects the metrics for /metrics. With nil, /metrics answers 404.
	Gatherer prometheus.Gatherer
	// Now is the clock; nil means time.Now.
	Now func() time.Time
	// TimeRange returns the earliest and the latest time that it may be, if the cluster's clocks disagree. Documents and
	// tokens are checked for expiry against the earlier, and new lifetimes count from the later. nil means Now for both.
	TimeRange func() (earlier, later time.Time)
	// TLS returns the configuration for a new connection from a client;
	// nil: the API speaks plain HTTP.
	TLS func() *tls.Config
	// RootToken is an administrator's token that is not in the state; empty: none.
	RootToken string
	// Embedders make vectors; nil: the node has none.
	Embedders Embedders
	// TextEmbedder serves POST /v1/embeddings and GET /v1/models; nil: the node has no embedder.
	TextEmbedder TextEmbedder
	// DefaultEmbedder is the embedder of new collections whose clients choose no other; empty: none.
	DefaultEmbedder string
	// Calibrations has the calibration of each embedder, by name.
	Calibrations map[string]Calibration
	// Reranker orders the best hits of a search again; nil: the node has none.
	Reranker Reranker
	// Parser parses uploaded files and splits long texts; nil: both fail.
	Parser *sandbox.Pool
	// Shards reports whether the backend has several shards, each with its own log indexes. If so, the backend itself
	// tracks the writes that session reads must see. nil means a single shard.
	Shards func() bool

	// WriteConcurrency bounds the writes that are served at once. Nearly all of their
	// time is waiting for the log. The default is 1,024; more would only wait longer.
	WriteConcurrency int
	// BodyMemory bounds the bytes of request bodies in memory. Default 256 MiB.
	BodyMemory int64
	// MemoryLimit is how many bytes the process may use. It bounds a single request. Default 4 GiB.
	MemoryLimit int64
	// RequestMemory bounds the total bytes that ordinary requests decode. A separate limit of the same size bounds the
	// rows that they read, and a limit of half that size bounds reads for other shards. Default: an eighth of
	// MemoryLimit.
	RequestMemory int64
	// HasMemory reports whether the process can allocate that many more bytes now. It is called only for large
	// requests. If it is nil, the memory is assumed to be available.
	HasMemory func(bytes int64) bool

	// DrainTime is how long Shutdown waits for one more request on each open connection. Default 1 s.
	DrainTime time.Duration
	// MaxFiles is how many files the process may open. Client connections take at most half of them, because the
	// database and the connections between nodes need some too. 0: no limit.
	MaxFiles int
	// AllowedOrigins are the web sites whose pages may use the API from a browser,
	// for example https://app.example.com. Default: none.
	AllowedOrigins []string
	// HostNames are the names by which clients may call the node on loopback, or without authentication. IP
	// addresses, localhost and the hosts of AllowedOrigins always work.
	HostNames []string
	// Users says which of this machine's users are served without authentication. Default: all.
	Users *localuser.Guard
}

// settings are the options and the limits that only tests change.
type settings struct {
	Options

	// MaxConnections bounds the open connections; more wait in the kernel's queue.
	MaxConnections int
	// ReservedConnections of MaxConnections serve health and admin routes and a few requests of each owner, so
	// that these get in when a client has taken all others.
	ReservedConnections int
	// These bound the requests of a class that are served at once. Bulk are imports, uploads and exports.
	ReadConcurrency  int
	BulkConcurrency  int
	AdminConcurrency int
	// MaxConsumers bounds the requests that wait for a change. Each has a connection, unless it uses HTTP/2.
	MaxConsumers int
	// QueueWait is how long a request waits for a free permit of its class.
	QueueWait time.Duration
	// StaleAfter is how far behind a node must be before it closes connections: see staysAtStaleNode. The health checks
	// of the Kubernetes manifests and of the manual have the same bound.
	StaleAfter time.Duration

	// DefaultTimeout is the deadline of a request that names none, MaxTimeout the longest one.
	DefaultTimeout time.Duration
	MaxTimeout     time.Duration
	// EmbedTimeout replaces both for POST /v1/embeddings, whose 2,048 texts can keep a small CPU busy for minutes.
	// OpenAI's clients wait ten minutes, so with less than that they get to see the error.
	EmbedTimeout time.Duration

	Import ndjson.Limits
}

// newSettings fills in the defaults.
func newSettings(o Options) settings {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Parser == nil {
		o.Parser = sandbox.NewPool(sandbox.Options{})
	}
	o.SlowRequest = cmp.Or(o.SlowRequest, time.Second)
	o.DrainTime = cmp.Or(o.DrainTime, time.Second)
	o.WriteConcurrency = cmp.Or(o.WriteConcurrency, 1024)
	o.BodyMemory = cmp.Or(o.BodyMemory, 256<<20)
	o.MemoryLimit = cmp.Or(o.MemoryLimit, 4<<30)
	connections := 4096
	if o.MaxFiles > 0 {
		connections = min(connections, max(o.MaxFiles/2, 2))
	}
	return settings{
		Options:             o,
		MaxConnections:      connections,
		ReservedConnections: min(64, connections/2),
		ReadConcurrency:     256,
		BulkConcurrency:     16,
		AdminConcurrency:    32,
		MaxConsumers:        connections / 2,
		QueueWait:           250 * time.Millisecond,
		StaleAfter:          10 * time.Second,
		DefaultTimeout:      10 * time.Second,
		MaxTimeout:          time.Minute,
		EmbedTimeout:        9 * time.Minute,
		Import: ndjson.Limits{
			Window:       1024,
			WindowBytes:  min(8<<20, o.MemoryLimit/64),
			MaxLineBytes: maxImportLine,
			Hold:         2 * time.Second,
			Idle:         2 * time.Minute,
			Stall:        30 * time.Second,
			Retry:        time.Minute,
		},
	}
}

// timeRange returns the result of TimeRange or of its default.
func (o *Options) timeRange() (earlier, later time.Time) {
	if o.TimeRange != nil {
		return o.TimeRange()
	}
	now := o.Now()
	return now, now
}

// expiryTime returns the time against which documents and tokens are checked for expiry.
func (o *Options) expiryTime() time.Time {
	earlier, _ := o.timeRange()
	return earlier
}

// lifetimeStart returns the time from which the lifetime of a new fact or token counts.
func (o *Options) lifetimeStart() time.Time {
	_, later := o.timeRange()
	return later
}

// secured reports whether callers must authenticate even without tokens in the state.
func (o *Options) secured() bool { return o.TLS != nil || o.RootToken != "" }

// requestMemory returns RequestMemory or its default.
func (o *Options) requestMemory() int64 { return cmp.Or(o.RequestMemory, o.MemoryLimit/8) }
