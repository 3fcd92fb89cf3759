package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// KV is a load of puts and gets of documents with one snippet.
type KV struct {
	Load
	Target
	WriteShare  float64            `json:"write_share"` // the share of puts, 0 to 1
	Keys        int64              `json:"keys"`        // the number of documents
	ValueBytes  int                `json:"value_bytes"` // the size of a document's text
	Consistency client.Consistency `json:"-"`
}

// KVResult is the result of a run.
type KVResult struct {
	KV
	Level string             `json:"consistency"`
	Put   Summary            `json:"put"`
	Get   Summary            `json:"get"`
	Nodes map[string]Summary `json:"reads_by_node,omitempty"`
	Failures
}

// kvRun is the state of a run.
type kvRun struct {
	KV
	*run
	put, get *Recorder
	byNode   map[string]*Recorder
}

// Run runs the load. If there are reads, it writes all documents first.
func (k KV) Run(ctx context.Context, env *Env) (*KVResult, error) {
	base, err := connect(ctx, env, k.Workers, false)
	if err != nil {
		return nil, err
	}
	r := &kvRun{KV: k, run: base, put: NewRecorder(), get: NewRecorder(), byNode: map[string]*Recorder{}}
	defer r.close(ctx)
	if err := r.open(ctx, &r.Target, wire.CollectionInput{}, true); err != nil {
		return nil, err
	}
	if k.WriteShare < 1 {
		env.say("writing %d keys", k.Keys)
		if err := r.preload(ctx); err != nil {
			return nil, fmt.Errorf("bench: write the keys: %w", err)
		}
		for _, node := range r.nodes {
			r.byNode[node.ID] = NewRecorder()
			// Wait until the node has the documents: local reads would not find them.
			if _, _, err := r.cl.GetCollection(ctx, r.collection, r.at(node, client.AtIndex(0))...); err != nil {
				return nil, fmt.Errorf("bench: wait for %s to have the keys: %w", node.ID, err)
			}
		}
	}
	stop := env.Live(func(time.Duration) string {
		return fmt.Sprintf("%s; %s; %v", r.put.Window("puts"), r.get.Window("gets"), r.failures)
	})
	_, elapsed := k.Load.Run(ctx, r.job, r.missed)
	stop()
	out := &KVResult{KV: r.KV, Level: k.Consistency.Level, Put: r.put.Summary(elapsed), Get: r.get.Summary(elapsed)}
	out.Nodes = map[string]Summary{}
	for id, recorder := range r.byNode {
		out.Nodes[id] = recorder.Summary(elapsed)
	}
	out.Failures = r.failures.result()
	return out, nil
}

func (r *kvRun) id(n int64) string { return fmt.Sprintf("key-%08d", n) }

func (r *kvRun) document(n int64, version int) wire.DocumentInput {
	return wire.DocumentInput{Content: wire.Content{Text(r.Seed, n, version, r.ValueBytes)}}
}

// preload writes all documents in batches.
func (r *kvRun) preload(ctx context.Context) error {
	const writers, batchBytes = 8, 256 << 10
	size := max(1, min(500, batchBytes/int64(r.ValueBytes+200)))
	var next atomic.Int64
	return inParallel(ctx, writers, func(ctx context.Context) error {
		for from := next.Add(size) - size; from < r.Keys; from = next.Add(size) - size {
			var ops []wire.Operation
			for n := from; n < min(from+size, r.Keys); n++ {
				doc := r.document(n, 0)
				ops = append(ops, wire.Operation{Op: wire.OpPutDoc, ID: r.id(n), Doc: &doc})
			}
			if _, _, err := r.session.Batch(ctx, r.collection, ops); err != nil {
				return err
			}
		}
		return nil
	})
}

// job is one put or get of a random document.
func (r *kvRun) job(ctx context.Context, _ int, n int64, due time.Time) {
	key := rand.Int64N(r.Keys)
	recorders, node := r.choose()
	what := "put"
	var err error
	if node == nil {
		_, _, err = r.session.PutDocument(ctx, r.collection, r.id(key), r.document(key, int(n&0xffff)))
	} else {
		what = "get from " + node.ID
		_, _, err = r.cl.GetDocument(ctx, r.collection, r.id(key), r.at(*node, r.Consistency)...)
	}
	took := time.Since(due)
	if ctx.Err() != nil {
		return // the user ended the run
	}
	for _, recorder := range recorders {
		if err == nil {
			recorder.Done(took)
		} else {
			recorder.Failed()
		}
	}
	if err != nil {
		r.failures.add(what, err)
	}
}

// missed counts an operation that was not started.
func (r *kvRun) missed(waited time.Duration) {
	recorders, _ := r.choose()
	for _, recorder := range recorders {
		recorder.Missed(waited)
	}
}

// choose returns where the next operation is recorded, and the node to read from; nil for a put.
func (r *kvRun) choose() ([]*Recorder, *Node) {
	if rand.Float64() < r.WriteShare {
		return []*Recorder{r.put}, nil
	}
	node := r.node()
	return []*Recorder{r.get, r.byNode[node.ID]}, &node
}
