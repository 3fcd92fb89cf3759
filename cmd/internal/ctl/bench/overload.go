package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Overload measures how a cluster handles more writes than it can do. It finds the highest rate in a closed
// loop, sends a multiple of that in an open loop without retries, and measures how soon the cluster recovers.
type Overload struct {
	Target
	// The peak is the best of several closed loops, one for each number of clients.
	PeakClients []int         `json:"-"`
	PeakTime    time.Duration `json:"-"` // of each loop
	// The open loop.
	Factor  float64       `json:"factor"` // times the peak is its rate
	Time    time.Duration `json:"-"`
	Clients int           `json:"clients"` // the maximum number of concurrent requests
	Timeout time.Duration `json:"-"`       // of a write, from when it was due
	// Settle is how long to wait for the recovery.
	Settle time.Duration `json:"-"`
	// Documents have one snippet of ValueBytes. With Snippets and Dimension, the load is instead the two
	// calls of the embedding workflow: a document with its snippets, and its embeddings.
	ValueBytes int   `json:"value_bytes"`
	Snippets   int   `json:"snippets,omitempty"`
	Dimension  int   `json:"dimension,omitempty"`
	Keys       int64 `json:"keys"` // the number of documents
}

// OverloadResult is the result of a run.
type OverloadResult struct {
	Overload
	// Light is a light load before the overload, Peak the best of the closed loops.
	Light       Summary `json:"light"`
	Peak        Summary `json:"peak"`
	PeakClients int     `json:"peak_clients"`
	// Accepted has the writes that were acknowledged within Timeout, and their latency since they were sent.
	Accepted Summary `json:"accepted"`
	Late     int64   `json:"acknowledged_late"`
	// NotSent counts writes that were given up because all clients were still busy a second after they were
	// due, or at the end.
	NotSent int64 `json:"not_sent"`
	// GoodputShare is the rate of accepted writes as a share of the peak.
	GoodputShare float64 `json:"goodput_share"`
	// Failures has the refusals with 429 and 503 as retries, though none is sent again.
	Failures
	WithoutRetryAfter int64 `json:"refusals_without_retry_after"`
	// Health are calls of /readyz during the overload. They fail if the node is not ready.
	Health Summary `json:"health"`
	// Reads are measured under light load, at the peak and during the overload.
	Reads []ReadsResult `json:"reads"`
	// RecoverySeconds is how long after the overload a quarter of a second of the light load succeeds, with no
	// write slower than 100 ms or twice the 99th percentile of Light.
	RecoverySeconds float64      `json:"recovery_seconds"`
	Recovered       bool         `json:"recovered"`
	Memory          []NodeMemory `json:"memory,omitempty"`
}

// NodeMemory is the resident memory of a node in bytes.
type NodeMemory struct {
	Node
	Before  uint64 `json:"before"`
	Peak    uint64 `json:"peak"`    // after the closed loops
	Largest uint64 `json:"largest"` // during the overload
	After   uint64 `json:"after"`
}

// ReadsResult has the reads of one phase.
type ReadsResult struct {
	While        string  `json:"while"`
	Local        Summary `json:"local"`
	Linearizable Summary `json:"linearizable"`
}

const (
	// The light load.
	lightClients = 8
	lightTime    = 2 * time.Second
	// The recovery.
	recoveryFactor  = 2
	recoveryLatency = 100 * time.Millisecond
	recoveryWindow  = 250 * time.Millisecond

	maxLateness = time.Second // how late a write is still sent
	readRate    = 60          // per second, for all nodes and levels: no load of their own
	readKeys    = 100
	watchEach   = 500 * time.Millisecond
)

// overloadRun is the state of a run.
type overloadRun struct {
	Overload
	*run
	send    *sender
	out     OverloadResult
	refused atomic.Value // the text of the last error in a closed loop
}

// Run runs all phases.
func (o Overload) Run(ctx context.Context, env *Env) (*OverloadResult, error) {
	base, err := connect(ctx, env, o.Clients, true)
	if err != nil {
		return nil, err
	}
	r := &overloadRun{Overload: o, run: base}
	defer r.close(ctx)
	if err := r.open(ctx, &r.Target, wire.CollectionInput{}, true); err != nil {
		return nil, err
	}
	r.out.Overload = r.Overload
	r.send = &sender{
		conns:   make([]senderConn, slices.Max(append([]int{o.Clients, lightClients}, o.PeakClients...))),
		path:    "/v1/collections/" + r.collection + "/docs/",
		kinds:   r.writes(),
		keys:    o.Keys,
		run:     runName(),
		timeout: o.Timeout,
		find:    leaderOf(r.cl),
	}
	defer func() {
		for _, c := range r.send.conns {
			if c.conn != nil {
				_ = c.conn.Close()
			}
		}
	}()
	if err := r.preload(ctx); err != nil {
		return nil, err
	}
	before := r.usage(ctx)
	if err := r.peak(ctx); err != nil {
		return nil, err
	}
	peak := r.usage(ctx)
	largest := r.flood(ctx)
	r.recover(ctx)
	after := r.usage(ctx)
	for i, node := range r.nodes {
		r.out.Memory = append(r.out.Memory,
			NodeMemory{node, before.memory[i], peak.memory[i], max(largest[i], after.memory[i]), after.memory[i]})
	}
	r.out.Failures = r.failures.result()
	return &r.out, nil
}

// writes prepares the requests. The embeddings are of a document that is far from the one written before, so
// that there are no concurrent writes to one document.
func (r *overloadRun) writes() []writeKind {
	document, embed := writeKind{}, writeKind{suffix: "/embeddings", shift: r.Keys / 2}
	for i := range int64(senderVariants) {
		doc, vectors := wire.DocumentInput{}, wire.EmbeddingsInput{Model: modelName}
		for at := range max(r.Snippets, 1) {
			text := Text(r.Seed, i, at, r.ValueBytes)
			doc.Snippets = append(doc.Snippets, wire.SnippetInput{Content: text})
			vectors.Embeddings = append(vectors.Embeddings, wire.EmbeddingInput{
				Index: at, VectorBase64: wire.EncodeBase64(Vector(text, r.Dimension)),
			})
		}
		document.bodies = append(document.bodies, encode(doc))
		embed.bodies = append(embed.bodies, encode(vectors))
	}
	if r.Snippets == 0 {
		return []writeKind{document}
	}
	return []writeKind{document, embed}
}

func encode(body any) []byte {
	text, err := json.Marshal(body)
	if err != nil {
		panic(err) // our own texts and vectors
	}
	return text
}

// preload writes the documents that are read, or whose embeddings are written.
func (r *overloadRun) preload(ctx context.Context) error {
	count := r.Keys
	if r.Snippets == 0 {
		count = min(count, readKeys)
	}
	r.env.say("writing %d documents", count)
	cl, err := r.env.NewClient(lightClients, false, nil)
	if err != nil {
		return err
	}
	defer cl.Close()
	var next atomic.Int64
	err = inParallel(ctx, lightClients, func(ctx context.Context) error {
		for n := next.Add(1) - 1; n < count; n = next.Add(1) - 1 {
			doc := wire.DocumentInput{}
			for at := range max(r.Snippets, 1) {
				doc.Content = append(doc.Content, Text(r.Seed, n, at, r.ValueBytes))
			}
			if _, _, err := cl.PutDocument(ctx, r.collection, fmt.Sprintf(keyFormat, n), doc); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("bench: write the documents: %w", err)
	}
	return nil
}

// closed runs one closed loop of writes. Those that take longer than limit count as failed.
func (r *overloadRun) closed(ctx context.Context, clients int, d, limit time.Duration) Summary {
	rec := NewRecorder()
	load := Load{Workers: clients, Duration: d}
	_, elapsed := load.Run(ctx, func(ctx context.Context, worker int, _ int64, due time.Time) {
		err := r.send.put(ctx, worker)
		if err == nil && time.Since(due) <= limit {
			rec.Done(time.Since(due))
			return
		}
		if err != nil {
			r.refused.Store(err.Error())
		}
		rec.Failed()
		sleep(ctx, 10*time.Millisecond) // refusals are fast
	}, nil)
	return rec.Summary(elapsed)
}

// peak runs the closed loops and keeps the best.
func (r *overloadRun) peak(ctx context.Context) error {
	reads := r.readers(ctx, "light load")
	r.out.Light = r.closed(ctx, lightClients, lightTime, r.Timeout)
	reads()
	reads = r.readers(ctx, "peak")
	defer func() { reads() }()
	for _, clients := range r.PeakClients {
		r.env.say("measuring the peak with %d clients for %s", clients, r.PeakTime)
		if s := r.closed(ctx, clients, r.PeakTime, r.Timeout); s.PerSecond > r.out.Peak.PerSecond {
			r.out.Peak, r.out.PeakClients = s, clients
		}
	}
	if r.out.Peak.Count == 0 {
		return fmt.Errorf("bench: no write was accepted while the peak was measured: %v", r.refused.Load())
	}
	return nil
}

// flood runs the open loop and returns the largest memory of each node.
func (r *overloadRun) flood(ctx context.Context) []uint64 {
	rate := r.out.Peak.PerSecond * r.Factor
	r.env.say("peak %.0f writes/s; now %.0f/s for %s", r.out.Peak.PerSecond, rate, r.Time)
	accepted, health := NewRecorder(), NewRecorder()
	var late, bare, notSent atomic.Int64
	r.run.failures = newFailureLog()
	watching, stopWatching := context.WithCancel(ctx)
	watched := make(chan []uint64, 1)
	go func() { watched <- r.watch(watching, health) }()
	stop := r.env.Live(func(time.Duration) string {
		return fmt.Sprintf("%s; %v", accepted.Window("accepted"), r.failures)
	})
	reads := r.readers(ctx, "overload")
	load := Load{Workers: r.Clients, Duration: r.Time, Rate: rate}
	_, elapsed := load.Run(ctx, func(ctx context.Context, worker int, _ int64, due time.Time) {
		begin := time.Now()
		if begin.Sub(due) > maxLateness {
			notSent.Add(1)
			return
		}
		err := r.send.put(ctx, worker)
		var refused *refusal
		switch {
		case err == nil && time.Since(due) > r.Timeout:
			late.Add(1)
		case err == nil:
			accepted.Done(time.Since(begin))
		case errors.As(err, &refused):
			r.failures.retry(refused.name)
			if !refused.retryAfter {
				bare.Add(1)
			}
		default:
			r.failures.add("write", err)
		}
	}, func(time.Duration) { notSent.Add(1) })
	stop()
	reads()
	stopWatching()
	largest := <-watched
	r.out.Accepted = accepted.Summary(elapsed)
	r.out.GoodputShare = r.out.Accepted.PerSecond / r.out.Peak.PerSecond
	r.out.Late = late.Load()
	r.out.NotSent = notSent.Load()
	r.out.WithoutRetryAfter = bare.Load()
	r.out.Health = health.Summary(elapsed)
	return largest
}

// watch polls the health and memory of every node until ctx ends, and returns the largest memory of each.
func (r *overloadRun) watch(ctx context.Context, health *Recorder) []uint64 {
	largest := make([]uint64, len(r.nodes))
	for sleep(ctx, watchEach) {
		for _, node := range r.nodes {
			begin := time.Now()
			ready, _, err := r.cl.Ready(ctx, node.Endpoint)
			switch {
			case ctx.Err() != nil:
			case err != nil || ready.Status != "ok":
				health.Failed()
			default:
				health.Done(time.Since(begin))
			}
		}
		for i, n := range r.usage(ctx).memory {
			largest[i] = max(largest[i], n)
		}
	}
	return largest
}

// readers reads from all nodes in turn, with local and linearizable consistency, until stop is called. stop
// adds the result.
func (r *overloadRun) readers(ctx context.Context, while string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	levels := [2]client.Consistency{client.Local(), client.Linearizable()}
	recorders := [2]*Recorder{NewRecorder(), NewRecorder()}
	var (
		wait    sync.WaitGroup
		elapsed time.Duration
	)
	wait.Go(func() {
		load := Load{Workers: readRate, Rate: readRate} // until stop
		_, elapsed = load.Run(ctx, func(ctx context.Context, _ int, n int64, due time.Time) {
			node, level := r.nodes[n%int64(len(r.nodes))], n/int64(len(r.nodes))%2
			id := fmt.Sprintf(keyFormat, n%min(r.Keys, readKeys))
			_, _, err := r.cl.GetDocument(ctx, r.collection, id, r.at(node, levels[level])...)
			var answer *client.Error
			switch {
			case ctx.Err() != nil:
			case errors.As(err, &answer) && (answer.Status == 429 || answer.Status == 503):
				recorders[level].Failed()
				r.failures.retry(reason(err))
			case err != nil:
				recorders[level].Failed()
				r.failures.add("read from "+node.ID, err)
			default:
				recorders[level].Done(time.Since(due))
			}
		}, nil)
	})
	return func() {
		cancel()
		wait.Wait()
		result := ReadsResult{while, recorders[0].Summary(elapsed), recorders[1].Summary(elapsed)}
		r.out.Reads = append(r.out.Reads, result)
	}
}

// recover sends a light load until its latency is as before the overload.
func (r *overloadRun) recover(ctx context.Context) {
	limit := max(recoveryLatency, time.Duration(recoveryFactor*r.out.Light.P99*float64(time.Millisecond)))
	begin := time.Now()
	for !r.out.Recovered && time.Since(begin) < r.Settle && ctx.Err() == nil {
		r.out.RecoverySeconds = time.Since(begin).Seconds()
		s := r.closed(ctx, lightClients, recoveryWindow, limit)
		r.out.Recovered = s.Failed == 0 && s.Count > 0
	}
}

// Misses returns the goals that the run missed: accepted writes of at least this share of the peak, only
// refusals with 429 or 503 and Retry-After, and recovery within this time.
func (r *OverloadResult) Misses(share float64, recovery time.Duration) error {
	var out []string
	if r.GoodputShare < share {
		out = append(out, fmt.Sprintf("goodput is %.0f %% of the peak, not %.0f %%", 100*r.GoodputShare, 100*share))
	}
	if len(r.Errors) > 0 {
		out = append(out, fmt.Sprintf("requests failed with something other than 429 or 503: %v", r.Errors))
	}
	if r.WithoutRetryAfter > 0 {
		out = append(out, fmt.Sprintf("%d refusals had no Retry-After", r.WithoutRetryAfter))
	}
	if !r.Recovered || r.RecoverySeconds > recovery.Seconds() {
		out = append(out, fmt.Sprintf("recovery took %.1f s, not at most %s", r.RecoverySeconds, recovery))
	}
	if len(out) == 0 {
		return nil
	}
	return errors.New(strings.Join(out, "; "))
}
