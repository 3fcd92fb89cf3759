package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Workflows is the main use case of snipdb as a load. Each worker creates a document with its snippets,
// calls an embedding model, and writes all embeddings of the document in one call. With an Embedder the
// workers only create documents, and the database embeds them.
type Workflows struct {
	Load
	Target
	Snippets     int   `json:"snippets"`
	SnippetBytes int   `json:"snippet_bytes"`
	Dimension    int   `json:"dimension"`
	Model        Model `json:"-"`
	// Embedder is the name of an embedder in the nodes' configuration that calls ModelAddr.
	Embedder  string `json:"embedder,omitempty"`
	ModelAddr string `json:"-"`
	// MayRepeat is how many texts may be embedded twice. A new leader repeats what the old one had not
	// finished.
	MayRepeat int `json:"may_repeat"`
	// Verify reads every document from every node afterwards. VerifyWait is how long a node may take to apply
	// the last write.
	Verify     bool          `json:"-"`
	VerifyWait time.Duration `json:"-"`
}

const (
	// modelPause is how long a worker waits after a failure of the model.
	modelPause = 200 * time.Millisecond
	// embeddedPoll is how often the run asks for the number of embedded snippets.
	embeddedPoll = 500 * time.Millisecond
	// embedderTimeout is how long the run waits for the next vector from the database.
	embedderTimeout = time.Minute
)

// WorkflowResult is the result of a run.
type WorkflowResult struct {
	Workflows
	// Create and Embed are the two calls. Workflow is the time from when a workflow was due to its end,
	// including the call of the model. Create and Workflow include workflows that were not started.
	Create   Summary `json:"create"`
	Embed    Summary `json:"embed"`
	Workflow Summary `json:"workflow"`
	Failures
	// Replayed counts repeated writes that got the stored answer of the first attempt.
	Replayed int64 `json:"replayed"`
	// EmbeddedSeconds is the time until every snippet had its vector.
	EmbeddedSeconds float64            `json:"embedded_seconds"`
	Calls           ModelReport        `json:"model"`
	Nodes           []NodeVerification `json:"verification,omitempty"`
}

// OK reports whether nothing failed and the verification found no problem. Workflows that were not started
// are not failures: the load was too high for the workers.
func (r *WorkflowResult) OK() bool {
	for i := range r.Nodes {
		if !r.Nodes[i].OK() {
			return false
		}
	}
	return r.Workflow.Failed == 0 && r.Workflow.Count > 0 && r.Calls.Repeated <= r.MayRepeat
}

// workflowRun is the state of a run.
type workflowRun struct {
	Workflows
	*run
	name  string
	model *simulatedModel

	create, embed, workflow *Recorder
	replayed                atomic.Int64

	mu sync.Mutex
	// revisions has the expected revision of each workflow's document; 0 if the workflow failed.
	revisions map[int64]uint64
}

// Run runs the load and verifies the documents.
func (w Workflows) Run(ctx context.Context, env *Env) (*WorkflowResult, error) {
	base, err := connect(ctx, env, w.Workers, false)
	if err != nil {
		return nil, err
	}
	r := &workflowRun{
		Workflows: w, run: base, name: runName(), model: newModel(w.Model, w.Dimension),
		create: NewRecorder(), embed: NewRecorder(), workflow: NewRecorder(), revisions: map[int64]uint64{},
	}
	defer r.close(ctx)
	if w.Embedder != "" {
		stop, err := r.model.serve(w.ModelAddr)
		if err != nil {
			return nil, err
		}
		defer stop()
	}
	in := wire.CollectionInput{Dimension: &w.Dimension}
	if w.Embedder != "" {
		in.Embedder = &w.Embedder
	}
	if err := r.open(ctx, &r.Target, in, true); err != nil {
		return nil, err
	}
	begin := time.Now()
	stop := env.Live(func(time.Duration) string {
		return fmt.Sprintf("%s; %s; %s; %v",
			r.workflow.Window("workflows"), r.create.Window("created"), r.embed.Window("embedded"), r.failures)
	})
	_, elapsed := w.Load.Run(ctx, r.job, r.missed)
	stop()
	if w.Embedder != "" {
		r.waitEmbedded(ctx)
	}
	result := &WorkflowResult{
		Workflows: r.Workflows, Create: r.create.Summary(elapsed), Embed: r.embed.Summary(elapsed),
		Workflow: r.workflow.Summary(elapsed), Failures: r.failures.result(), Replayed: r.replayed.Load(),
		EmbeddedSeconds: time.Since(begin).Seconds(), Calls: r.model.result(),
	}
	if w.Verify && ctx.Err() == nil {
		env.say("verifying %d documents", len(r.revisions))
		for _, node := range r.nodes {
			result.Nodes = append(result.Nodes, r.verify(ctx, node))
		}
	}
	r.created = r.created && result.OK() // a collection with faults is kept
	return result, nil
}

func (r *workflowRun) id(n int64) string { return fmt.Sprintf("%s-%07d", r.name, n) }

func (r *workflowRun) owner() *wire.Owner { return &wire.Owner{Type: "bench", ID: r.name} }

// owned returns the owner option for a call that addresses a document by its id. The option names the owner only if the
// collection has ids per owner, as an application's calls would.
func (r *workflowRun) owned() client.CallOption {
	if !r.perOwner {
		return client.OwnedBy((*wire.Owner)(nil).OrAny())
	}
	return client.OwnedBy(r.owner())
}

// job is one workflow.
func (r *workflowRun) job(ctx context.Context, _ int, n int64, due time.Time) {
	revision, err := r.do(ctx, n, due)
	if err != nil {
		r.workflow.Failed()
		r.failures.add(r.id(n), err)
	} else {
		r.workflow.Done(time.Since(due))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.revisions[n] = revision
}

// missed counts a workflow that was not started, with its first call.
func (r *workflowRun) missed(waited time.Duration) {
	r.create.Missed(waited)
	r.workflow.Missed(waited)
}

// do returns the revision that the document has afterwards.
func (r *workflowRun) do(ctx context.Context, n int64, due time.Time) (revision uint64, err error) {
	in := wire.DocumentInput{Owner: r.owner(), Title: "workflow " + r.id(n)}
	for i := range r.Snippets {
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: Text(r.Seed, n, i, r.SnippetBytes)})
	}
	// With IfAbsent, applying the same write twice would fail.
	doc, meta, err := r.session.PutDocument(ctx, r.collection, r.id(n), in, client.IfAbsent())
	if err != nil {
		r.create.Failed()
		return 0, fmt.Errorf("create the document: %w", err)
	}
	r.create.Done(time.Since(due))
	r.replay(meta)
	if r.Embedder != "" {
		return doc.Revision, nil
	}
	vectors, err := r.callModel(ctx, &in)
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	out, meta, err := r.session.PutVectors(ctx, r.collection, r.id(n), modelName, vectors, r.owned())
	if err == nil && out.Updated != r.Snippets {
		err = fmt.Errorf("%d of %d were set", out.Updated, r.Snippets)
	}
	if err == nil && out.Revision == 0 {
		err = errors.New("the answer has no revision")
	}
	if err != nil {
		r.embed.Failed()
		return 0, fmt.Errorf("write the embeddings: %w", err)
	}
	r.embed.Done(time.Since(begin))
	r.replay(meta)
	return out.Revision, nil
}

// callModel returns the embeddings of a document. It repeats the call until it succeeds.
func (r *workflowRun) callModel(ctx context.Context, doc *wire.DocumentInput) ([][]float32, error) {
	var texts []string
	for _, s := range doc.Snippets {
		texts = append(texts, s.Content)
	}
	for {
		vectors, err := r.model.embed(ctx, texts)
		if err == nil {
			out := make([][]float32, len(vectors))
			for i, v := range vectors {
				out[i] = v.Floats()
			}
			return out, nil
		}
		if !sleep(ctx, modelPause) {
			return nil, fmt.Errorf("call the model: %w", err)
		}
	}
}

// waitEmbedded waits until the database has embedded everything. If it gives up, the verification reports
// what is missing.
func (r *workflowRun) waitEmbedded(ctx context.Context) {
	var last uint64
	for changed := time.Now(); time.Since(changed) < embedderTimeout; {
		c, _, err := r.session.GetCollection(ctx, r.collection, client.WithConsistency(client.Linearizable()))
		if err == nil && c.Embedded == c.Snippets {
			return
		}
		if err == nil && c.Embedded != last {
			last = c.Embedded
			changed = time.Now()
			r.env.say("the database has embedded %d of %d snippets", c.Embedded, c.Snippets)
		}
		if !sleep(ctx, embeddedPoll) {
			return
		}
	}
	r.env.say("the database has stored no vector for %v", embedderTimeout)
}

func (r *workflowRun) replay(meta client.Meta) {
	if meta.Replayed {
		r.replayed.Add(1)
	}
}
