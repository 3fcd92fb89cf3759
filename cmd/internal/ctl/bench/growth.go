package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Growth measures the same calls in collections of several sizes. The cost of a call should grow only with the amount
// that it returns or ranks.
type Growth struct {
	Search
	Sizes []int // in documents
	// Dimension is the length of the vectors. Each document has one.
	Dimension int
	// Restart is a shell command that restarts all nodes; empty: nothing is measured after a restart.
	Restart string
}

// ownerDocuments is how many documents each owner has, so larger collections have more owners.
const ownerDocuments = 10

// GrowthResult is the result of a run: a row for each kind of call, with as many costs as there are sizes.
type GrowthResult struct {
	Sizes []int       `json:"sizes"`
	Rows  []GrowthRow `json:"rows"`
	Failures
}

// GrowthRow is one kind of call.
type GrowthRow struct {
	What  string       `json:"what"`
	Costs []GrowthCost `json:"costs"`
}

// GrowthCost is the cost of one call or, for a bulk call, of one document.
type GrowthCost struct {
	P50 float64 `json:"p50_ms"`
	// CPU is the CPU time of all nodes and this process in microseconds. Unlike latency, it hardly depends on other
	// load on the machine.
	CPU float64 `json:"cpu_us"`
}

// Run measures one size after the other, each in a new collection.
func (g Growth) Run(ctx context.Context, env *Env) (*GrowthResult, error) {
	result := &GrowthResult{Sizes: g.Sizes, Failures: newFailureLog().result()}
	for _, size := range g.Sizes {
		base, err := g.start(ctx, env, &wire.CollectionInput{Dimension: &g.Dimension})
		if err != nil {
			return result, err
		}
		r := &growthRun{searchRun: base, plan: g, size: size, space: newVectorSpace(g.Seed, g.Dimension)}
		err = r.measure(ctx)
		r.close(ctx)
		if err != nil {
			return result, err
		}
		if result.Rows == nil {
			result.Rows = make([]GrowthRow, len(r.rows))
		}
		for i, row := range r.rows {
			result.Rows[i].What = row.What
			result.Rows[i].Costs = append(result.Rows[i].Costs, row.Costs...)
		}
		for reason, n := range r.failures.result().Errors {
			result.Errors[reason] += n
		}
	}
	return result, nil
}

// growthRun is the run of one size.
type growthRun struct {
	*searchRun
	plan  Growth
	size  int
	space *vectorSpace
	rows  []GrowthRow
}

func (r *growthRun) id(doc int) string { return fmt.Sprintf("doc-%08d", doc) }

func (r *growthRun) owner(doc int) wire.Owner {
	return wire.Owner{Type: "bench", ID: fmt.Sprintf("owner-%07d", doc/ownerDocuments)}
}

func (r *growthRun) document(doc int) wire.DocumentInput {
	owner := r.owner(doc)
	return wire.DocumentInput{
		ID: r.id(doc), Owner: &owner, Metadata: fmt.Appendf(nil, `{"tenth":%d,"ten":%d}`, doc%10, doc/10),
		Snippets: []wire.SnippetInput{{Content: r.text(doc), Vector: r.vector(doc), Model: modelName}},
	}
}

func (r *growthRun) text(doc int) string { return Text(r.Seed, int64(doc), 0, vectorTextBytes) }

func (r *growthRun) vector(doc int) wire.Floats {
	v := make(wire.Floats, r.plan.Dimension)
	r.space.vector(v, uint64(doc))
	return v
}

// commonFilter matches three in ten documents.
const commonFilter = `{"tenth":{"$lt":3}}`

// rareFilter matches a document and up to nine others, whatever the size of the collection.
func (r *growthRun) rareFilter(doc int) string { return fmt.Sprintf(`{"ten":%d}`, doc/10) }

func (r *growthRun) measure(ctx context.Context) error {
	var next atomic.Int64
	err := r.importAll(ctx, fmt.Sprintf("import %d documents", r.size), func() *wire.DocumentInput {
		doc := int(next.Add(1) - 1)
		if doc >= r.size {
			return nil
		}
		in := r.document(doc)
		return &in
	})
	if err != nil {
		return err
	}
	imported := r.result.Writes[0]
	r.add("import, each document", GrowthCost{imported.Seconds * 1000 / float64(r.size), imported.CPU})

	if err := r.buildIndexes(ctx); err != nil {
		return err
	}
	for _, call := range r.calls() {
		r.repeatCall(ctx, call.what, func() error { return call.do(ctx, rand.IntN(r.size)) })
	}
	r.awaitCompactions(ctx)
	r.once(ctx, "take a snapshot", func() error {
		_, _, err := r.cl.Snapshot(ctx, r.node().Endpoint)
		return err
	})
	if r.plan.Restart != "" {
		if err := r.restart(ctx); err != nil {
			return err
		}
	}
	return r.deleteByFilter(ctx)
}

// buildIndexes makes each node build the filter index and the approximate index, which it does in the background after
// the first query that needs them. It waits until the nodes are idle, or that work would be charged to other calls.
func (r *growthRun) buildIndexes(ctx context.Context) error {
	const (
		interval = time.Second
		busy     = 0.3 // of one CPU; an index build takes a whole one
	)
	r.awaitCompactions(ctx)
	start := r.usage(ctx)
	begin := time.Now()
	for range r.nodes { // find asks the nodes in turn
		in := wire.SearchInput{Vector: r.vector(0), Approximate: true, Filter: json.RawMessage(commonFilter)}
		if err := r.find(ctx, in); err != nil {
			return fmt.Errorf("bench: build the indexes: %w", err)
		}
	}
	for last := start; ctx.Err() == nil && time.Since(begin) < nodeTimeout; {
		time.Sleep(interval)
		now := r.usage(ctx)
		if now.cpu-last.cpu < busy*interval.Seconds() {
			break
		}
		last = now
	}
	each := time.Since(begin).Seconds() * 1000 / float64(r.size)
	r.add("build the indexes, each document", GrowthCost{each, r.cpuEach(ctx, start, int64(r.size))})
	return nil
}

// growthCall is a kind of call. It gets a random document.
type growthCall struct {
	what string
	do   func(ctx context.Context, doc int) error
}

func (r *growthRun) calls() []growthCall {
	list := func(filter func(doc int) client.Filter) func(ctx context.Context, doc int) error {
		return func(ctx context.Context, doc int) error {
			_, _, err := r.cl.ListDocuments(ctx, r.collection, client.ListQuery{Filter: filter(doc)},
				r.at(r.node(), r.Consistency)...)
			return err
		}
	}
	search := func(make func(doc int) wire.SearchInput) func(ctx context.Context, doc int) error {
		return func(ctx context.Context, doc int) error { return r.find(ctx, make(doc)) }
	}
	// words returns a range of a document's words. Word 0 is unique to the document; the common words start at 3.
	words := func(doc, from, to int) string { return strings.Join(strings.Fields(r.text(doc))[from:to], " ") }
	return []growthCall{
		{"get a document", func(ctx context.Context, doc int) error {
			_, _, err := r.cl.GetDocument(ctx, r.collection, r.id(doc), r.at(r.node(), r.Consistency)...)
			return err
		}},
		{"replace a document", func(ctx context.Context, doc int) error {
			_, _, err := r.session.PutDocument(ctx, r.collection, r.id(doc), r.document(doc))
			return err
		}},
		{"list an owner's documents", list(func(doc int) client.Filter {
			owner := r.owner(doc)
			return client.Filter{Owner: &owner}
		})},
		{"list documents, filter with 10 matches", list(func(doc int) client.Filter {
			return client.Filter{Match: r.rareFilter(doc)}
		})},
		{"list documents, filter that 30 % match", list(func(int) client.Filter {
			return client.Filter{Match: commonFilter}
		})},
		{"search an owner by vector", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Vector: r.vector(doc), Owners: &wire.Only[wire.Owner]{r.owner(doc)}}
		})},
		{"search all by vector", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Vector: r.vector(doc)}
		})},
		{"search all by vector, approximately", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Vector: r.vector(doc), Approximate: true}
		})},
		{"search by vector, filter with 10 matches", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Vector: r.vector(doc), Filter: json.RawMessage(r.rareFilter(doc))}
		})},
		{"search by vector, filter that 30 % match", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Vector: r.vector(doc), Filter: json.RawMessage(commonFilter)}
		})},
		{"search for a rare word", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Text: words(doc, 0, 1)}
		})},
		{"search for 3 common words", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Text: words(doc, 3, 6)}
		})},
		{"search for a phrase of common words", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Text: `"` + words(doc, 3, 5) + `"`, Syntax: "operators"}
		})},
		{"search for 3 common words and by vector", search(func(doc int) wire.SearchInput {
			return wire.SearchInput{Text: words(doc, 3, 6), Vector: r.vector(doc)}
		})},
	}
}

// find searches the next node, and expects hits.
func (r *growthRun) find(ctx context.Context, in wire.SearchInput) error {
	limit := hitsWanted
	in.Limit = &limit
	found, _, err := r.cl.Search(ctx, r.collection, in, r.at(r.node(), r.Consistency)...)
	if err == nil && len(found.Hits) == 0 {
		err = fmt.Errorf("%w: a search finds nothing", errWrong)
	}
	return err
}

func (r *growthRun) add(what string, cost GrowthCost) {
	r.rows = append(r.rows, GrowthRow{what, []GrowthCost{cost}})
}

// awaitCompactions waits until no node is compacting. Otherwise that CPU time would be charged to the next call.
func (r *growthRun) awaitCompactions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for _, node := range r.nodes {
		for running := 1.0; running > 0 && ctx.Err() == nil; {
			text, _, err := r.cl.NodeMetrics(ctx, node.Endpoint)
			running = remote.ParseMetrics(text)[`snipdb_storage_running_compactions{group="default"}`]
			if running > 0 || err != nil {
				time.Sleep(100 * time.Millisecond)
			}
		}
	}
}

// nodeTimeout is how long the run waits for a node.
const nodeTimeout = 10 * time.Minute

// repeatCall measures one kind of call.
func (r *growthRun) repeatCall(ctx context.Context, what string, do func() error) {
	r.awaitCompactions(ctx)
	rec := NewRecorder()
	stop := r.env.Live(func(time.Duration) string {
		return fmt.Sprintf("%d documents, %s: %s", r.size, what, rec.Window("calls"))
	})
	defer stop()
	start := r.usage(ctx)
	load := Load{Workers: r.Clients[0], Duration: r.Duration}
	_, elapsed := load.Run(ctx, func(ctx context.Context, _ int, _ int64, begin time.Time) {
		switch err := do(); {
		case ctx.Err() != nil: // a call that ends after a cancellation counts neither as done nor as failed
		case err != nil:
			rec.Failed()
			r.failures.add(what, err)
		default:
			rec.Done(time.Since(begin))
		}
	}, nil)
	summary := rec.Summary(elapsed)
	r.add(what, GrowthCost{summary.P50, r.cpuEach(ctx, start, summary.Count)})
}

// once measures a single call.
func (r *growthRun) once(ctx context.Context, what string, do func() error) {
	start := r.usage(ctx)
	begin := time.Now()
	if err := do(); err != nil {
		r.failures.add(what, err)
	}
	r.add(what, GrowthCost{time.Since(begin).Seconds() * 1000, r.cpuEach(ctx, start, 1)})
}

// restart measures the time until all nodes are ready, and then the first search, which may have to wait for the
// vectors to load.
func (r *growthRun) restart(ctx context.Context) error {
	begin := time.Now()
	if out, err := exec.CommandContext(ctx, "sh", "-c", r.plan.Restart).CombinedOutput(); err != nil {
		return fmt.Errorf("bench: %s: %w: %s", r.plan.Restart, err, out)
	}
	wait, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for _, node := range r.nodes {
		for ready := false; !ready; {
			state, _, err := r.cl.Ready(wait, node.Endpoint)
			ready = err == nil && state.Status == "ok"
			if wait.Err() != nil {
				return fmt.Errorf("bench: %s isn't ready after the restart: %w", node.ID, cmp.Or(err, wait.Err()))
			}
			time.Sleep(time.Millisecond)
		}
	}
	// The nodes' CPU time counters started at zero with the restart.
	r.add("restart", GrowthCost{time.Since(begin).Seconds() * 1000, (r.usage(ctx).cpu - ownCPU()) * 1e6})
	r.once(ctx, "first search by vector after it", func() error {
		return r.find(ctx, wire.SearchInput{Vector: r.vector(0)})
	})
	return nil
}

// deleteByFilter deletes three in ten documents by a filter.
func (r *growthRun) deleteByFilter(ctx context.Context) error {
	r.awaitCompactions(ctx)
	start := r.usage(ctx)
	begin := time.Now()
	var deleted int
	for more := true; more; {
		result, _, err := r.session.DeleteDocuments(ctx, r.collection, client.Filter{Match: commonFilter})
		if err != nil {
			return fmt.Errorf("bench: delete by filter: %w", err)
		}
		deleted += result.Deleted
		more = result.More
	}
	each := time.Since(begin).Seconds() * 1000 / float64(max(deleted, 1))
	r.add("delete 30 % by filter, each document", GrowthCost{each, r.cpuEach(ctx, start, int64(deleted))})
	return nil
}
