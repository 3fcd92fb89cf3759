package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Env is what every benchmark needs from its caller.
type Env struct {
	// NewClient makes a client for so many concurrent requests. It reports retries to onRetry; with single it
	// makes none.
	NewClient func(conns int, single bool, onRetry func(client.RetryEvent)) (*client.Client, error)
	Say       func(line string)                                           // shows what happens
	Live      func(line func(elapsed time.Duration) string) (stop func()) // shows the progress until stop
}

func (e *Env) say(format string, args ...any) { e.Say(fmt.Sprintf(format, args...)) }

// Target is the collection that a benchmark uses.
type Target struct {
	// Collection is by default a new one, which is deleted afterwards unless Keep is set.
	Collection string `json:"collection"`
	Keep       bool   `json:"-"`
	Seed       uint64 `json:"seed"` // of all texts and vectors
}

// run is the state of a benchmark.
type run struct {
	env        *Env
	cl         *client.Client
	session    *client.Session
	nodes      []Node
	turn       atomic.Int64
	failures   *failureLog
	collection string
	created    bool // by this run
	perOwner   bool // the collection has ids per owner
}

// Node is a node of the cluster.
type Node struct {
	ID       string `json:"id"`
	Endpoint string `json:"endpoint"`
}

// connect makes a client and finds the nodes.
func connect(ctx context.Context, env *Env, clients int, single bool) (*run, error) {
	// Most of the memory is garbage. By default, collecting it takes a third of the load generator's CPU time.
	debug.SetGCPercent(400)
	r := &run{env: env, failures: newFailureLog()}
	var err error
	r.cl, err = env.NewClient(clients, single, func(e client.RetryEvent) { r.failures.retry(reason(e.Err)) })
	if err != nil {
		return nil, err
	}
	r.session = r.cl.NewSession()
	members, _, err := r.cl.Members(ctx)
	if err != nil {
		r.cl.Close()
		return nil, fmt.Errorf("bench: list the nodes: %w", err)
	}
	for _, m := range members.Items {
		r.nodes = append(r.nodes, Node{m.ID, strings.TrimRight(m.HTTPAddr, "/")})
	}
	slices.SortFunc(r.nodes, func(x, y Node) int { return strings.Compare(x.ID, y.ID) })
	return r, nil
}

// open creates the collection. With reuse, it may exist, with the same dimension and embedder: a benchmark must
// not change the settings of others.
func (r *run) open(ctx context.Context, t *Target, in wire.CollectionInput, reuse bool) error {
	if t.Collection == "" {
		t.Collection = "bench-" + runName()
	}
	if in.Embedder == nil {
		in.Embedder = new("") // otherwise the nodes' default would embed all texts
	}
	_, meta, err := r.session.PutCollection(ctx, t.Collection, in, client.IfAbsent())
	if reuse && client.IsAlreadyExists(err) {
		var have *wire.Collection
		have, _, err = r.session.GetCollection(ctx, t.Collection)
		if err == nil && (have.Embedder != *in.Embedder ||
			in.Dimension != nil && have.Dimension != 0 && have.Dimension != *in.Dimension) {
			err = fmt.Errorf("it exists, with dimension %d and embedder %q", have.Dimension, have.Embedder)
		}
		r.perOwner = err == nil && have.IDs == wire.IDsPerOwner
	}
	if err != nil {
		return fmt.Errorf("bench: create collection %s: %w", t.Collection, err)
	}
	r.collection = t.Collection
	r.created = meta.Status == 201 && !t.Keep
	return nil
}

// close deletes a collection that the run has created.
func (r *run) close(ctx context.Context) {
	if r.created {
		if _, err := r.cl.DeleteCollection(context.WithoutCancel(ctx), r.collection); err != nil {
			r.env.say("collection %s can't be deleted: %v", r.collection, err)
		}
	}
	r.cl.Close()
}

// node returns the node whose turn it is.
func (r *run) node() Node { return r.nodes[int(r.turn.Add(1))%len(r.nodes)] }

// at returns the options of a read from a node. A read at the level session sees all writes of the run.
func (r *run) at(node Node, level client.Consistency) []client.ReadOption {
	if level.Level == client.LevelSession {
		level.MinIndex = max(level.MinIndex, r.session.Index())
	}
	return []client.ReadOption{client.OnEndpoint(node.Endpoint), client.WithConsistency(level)}
}

// inParallel calls do from several goroutines until the first error.
func inParallel(ctx context.Context, workers int, do func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wait sync.WaitGroup
	for range workers {
		wait.Go(func() {
			if err := do(ctx); err != nil {
				cancel(err) // only the first cause counts
			}
		})
	}
	wait.Wait()
	return context.Cause(ctx)
}

// runName returns a name that is part of every id in the run.
func runName() string {
	return strconv.FormatInt(time.Now().UnixMilli(), 36) + strconv.FormatUint(uint64(rand.Uint32N(36*36)), 36)
}

// usage has the resident memory of each node, 0 if unknown, and the CPU seconds of all nodes and this
// process.
type usage struct {
	memory []uint64
	cpu    float64
}

// usage reads the metrics of all nodes.
func (r *run) usage(ctx context.Context) usage {
	texts := make([][]byte, len(r.nodes))
	remote.InParallel(r.nodes, func(i int, node Node) { texts[i], _, _ = r.cl.NodeMetrics(ctx, node.Endpoint) })
	now := usage{cpu: ownCPU()}
	for _, text := range texts {
		values := remote.ParseMetrics(text)
		now.memory = append(now.memory, uint64(values["process_resident_memory_bytes"]))
		now.cpu += values["process_cpu_seconds_total"]
	}
	return now
}

// cpuEach returns the CPU time per operation since begin, in microseconds.
func (r *run) cpuEach(ctx context.Context, begin usage, n int64) float64 {
	return (r.usage(ctx).cpu - begin.cpu) * 1e6 / float64(max(n, 1))
}
