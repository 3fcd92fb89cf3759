// Package ndjson runs the import of NDJSON, a stream in both directions.
//
// An import reads lines of NDJSON and writes their results at the same time, on one connection. Each line is a command
// of its own, which the group commit combines with others, so there is nothing to undo and nothing to remember.
//
// At most Options.Window lines are between the reader and the writer. That gives backpressure: if the client
// doesn't read its results, the writer blocks, the window fills, the reader stops, and TCP holds the client back.
// Results are held back while a proxy may still be sending the body: see holdResponse.
package ndjson

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// BufferBytes is the reader's buffer; lines may be longer.
const BufferBytes = 64 << 10

// ResultsErrors is the value of wire.ParamResults that leaves out what was applied.
const ResultsErrors = "errors"

// Limits bound an import.
type Limits struct {
	// Window is how many lines of one import are in flight, and WindowBytes how many bytes they have; at least one
	// line. All imports together propose Window lines at a time, so that they leave room for other writes.
	Window      int
	WindowBytes int64
	// MaxLineBytes bounds one line. The stream has no bound.
	MaxLineBytes int
	// Hold is how long the node waits for more of the body before it begins the response. See transport.Hold.
	Hold time.Duration
	// Idle ends an import whose client sends nothing for that long.
	Idle time.Duration
	// Stall ends an import whose client doesn't read its results for that long.
	Stall time.Duration
	// Retry is how long a line is retried while the node is overloaded.
	Retry time.Duration
}

// Options is what the imports need of their server.
type Options struct {
	Limits
	// MaxThrottled bounds the imports that wait for a rate limit: see Permit.
	MaxThrottled int64
	// MaxTimeout and MemoryLimit are those of the node.
	MaxTimeout  time.Duration
	MemoryLimit int64
	// Lists bound the lists in a line.
	Lists    []jsonbody.Limit
	Accounts *budget.Pool
	// Running ends when the server begins to stop.
	Running context.Context

	Log             *slog.Logger
	Lines           *prometheus.CounterVec // by result
	Retries, Panics prometheus.Counter
}

// Importer has what the imports of a node share.
type Importer struct {
	opts Options
	// Proposed bounds the lines that are proposed at the same time, and Throttled the imports under a rate limit.
	Proposed, Throttled *fair.Semaphore
}

// New returns an Importer.
func New(o Options) *Importer {
	return &Importer{
		opts:      o,
		Proposed:  fair.NewSemaphore(fair.Limits{Capacity: int64(o.Window)}),
		Throttled: fair.NewSemaphore(fair.Limits{Capacity: o.MaxThrottled, Reserve: o.MaxThrottled / 2}),
	}
}

// Request is an import that has been admitted.
type Request struct {
	Writer http.ResponseWriter
	// Sent is the request as net/http has it. HTTP may be a copy whose body is unzipped.
	HTTP, Sent *http.Request
	ID         string
	Write      *write.Operation
	Permit     *Permit
	// Timeout is the time that one line may take.
	Timeout time.Duration
	// StopOnError, ErrorsOnly and Wait are the parameters stop_on_error=true, results=errors and wait=embedded.
	StopOnError, ErrorsOnly, Wait bool
	// KeyedByOwner is set if lines with the same id and different owners are independent.
	KeyedByOwner bool

	// StartResponse sets the response's header, without sending it.
	StartResponse func()
	// Queue returns the owner in whose queue all lines wait, given the owner of the first line.
	Queue func(first *wire.Owner) fair.Owner
	// RateLimit returns the lowest limit that applies now, in lines per second.
	RateLimit func() float64
	// NoEmbedderWarning explains a wait that has ended without vectors, or returns the zero warning.
	NoEmbedderWarning func(ctx context.Context) apierr.Warning
}

// Run serves an import to its end, and returns the bytes that its lines had.
func (i *Importer) Run(r Request) (received int64, _ error) {
	im := &importRun{
		Importer: i,
		Request:  r,
		queue:    make(chan *inputLine, i.opts.Window),
		slots:    make(chan struct{}, i.opts.Window),
		memory:   semaphore.NewWeighted(i.opts.WindowBytes),
		turn:     semaphore.NewWeighted(1),
		inFlight: map[snippet.Key]*inputLine{},
	}
	err := im.run()
	return im.received, err
}
