package workload

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	collModels = "models"
	// The collection has modelDocuments documents that are written once, and up to as many again that keep being
	// replaced and deleted.
	modelDocuments = 40
	modelSnippets  = 2 // in each document
	stablePrefix   = "stable"

	modelPause = 100 * time.Millisecond // between two calls of a client
	roundOff   = 1e-4
)

// Models is a collection with an embedder. Clients write to the collection and search it while a test changes its
// embedding model. Only the test's goroutine may call the exported methods.
type Models struct {
	load   *Workload
	client *client.Client
	latest int // the index in modelNames of the current model or, during a change, of the new model

	// Only the searching client's goroutine may use these fields until it has stopped.
	searches int
	found    Violations
}

// Models returns the collection that Options.Models adds, or nil if that option is off.
func (w *Workload) Models() *Models { return w.models }

// newModels creates the collection, and waits for its vectors.
func (w *Workload) newModels() *Models {
	m := &Models{load: w, client: w.newClient()}
	ctx := w.tb.Context()
	settings := wire.CollectionInput{Embedder: &modelNames[0]}
	if _, _, err := m.client.PutCollection(ctx, collModels, settings); err != nil {
		w.tb.Fatal(err)
	}
	var puts []wire.Operation
	for i := range modelDocuments {
		id := fmt.Sprint(stablePrefix, i)
		puts = append(puts, wire.Operation{Op: "put_doc", ID: id, Doc: new(modelDocument(id))})
	}
	if _, _, err := m.client.Batch(ctx, collModels, puts); err != nil {
		w.tb.Fatal(err)
	}
	proctest.Eventually(w.tb, "the first vectors are made", func() error { return m.checkVectors(w.nodes[0]) })
	return m
}

func modelDocument(text string) (in wire.DocumentInput) {
	for i := range modelSnippets {
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: fmt.Sprint(text, " part ", i)})
	}
	return in
}

// Change waits until the previous model change has taken effect, and then begins a change to the other model.
func (m *Models) Change() error {
	if err := m.awaitSwitch(); err != nil {
		return err
	}
	return m.reembed(wire.ReembedInput{Embedder: &modelNames[1-m.latest]})
}

// Cancel cancels the last model change. It does nothing if the collection has already switched to the new model.
func (m *Models) Cancel() error {
	if err := m.reembed(wire.ReembedInput{Cancel: true}); !client.IsConflict(err) {
		return err
	}
	return nil
}

// reembed sends a request that begins or cancels a model change. Either way, the collection will end up with the other
// model, so m.latest flips on success.
func (m *Models) reembed(in wire.ReembedInput) error {
	if _, _, err := m.client.Reembed(m.load.tb.Context(), collModels, in); err != nil {
		return fmt.Errorf("reembed %s: %w", asJSON(in), err)
	}
	m.latest = 1 - m.latest
	return nil
}

// awaitSwitch waits until the collection uses the model m.latest, and no change is in progress.
func (m *Models) awaitSwitch() error {
	return proctest.Until(proctest.Timeout, func() error {
		linearizable := client.WithConsistency(client.Linearizable())
		c, _, err := m.client.GetCollection(m.load.tb.Context(), collModels, linearizable)
		if err == nil && (c.Embedder != modelNames[m.latest] || c.Embedding.Change != nil) {
			return fmt.Errorf("the model %q doesn't serve: %s", modelNames[m.latest], asJSON(c))
		}
		return err
	})
}

// repeat makes calls until the clients stop.
func (m *Models) repeat(call func(ctx context.Context, rng *rand.Rand)) {
	rng := rand.New(rand.NewPCG(m.load.o.Seed, 0))
	for {
		select {
		case <-m.load.stop:
			return
		case <-time.After(modelPause):
		}
		m.load.gate.RLock()
		ctx, cancel := context.WithTimeout(context.Background(), readWait)
		call(ctx, rng)
		cancel()
		m.load.gate.RUnlock()
	}
}

// write replaces or deletes a random document. It ignores errors, because the checks compare each vector with the text
// that is stored beside it, and so don't need to know which writes succeeded.
func (m *Models) write(ctx context.Context, rng *rand.Rand) {
	id := fmt.Sprint("d", rng.IntN(modelDocuments))
	if rng.IntN(5) == 0 {
		_, _ = m.client.DeleteDocument(ctx, collModels, id)
		return
	}
	_, _, _ = m.client.PutDocument(ctx, collModels, id, modelDocument(fmt.Sprint("text ", rng.Uint32())))
}

// search runs a vector search over all snippets at a random node. There are only 20 different queries, so that some
// query vectors come from the node's cache.
func (m *Models) search(ctx context.Context, rng *rand.Rand) {
	n := m.load.nodes[rng.IntN(len(m.load.nodes))]
	level := []client.Consistency{client.Local(), client.Linearizable()}[rng.IntN(2)]
	query := fmt.Sprint("query ", rng.IntN(20))
	in := wire.SearchInput{Text: query, Mode: "vector", Limit: new(2 * modelDocuments * modelSnippets)}
	result, _, err := m.client.Search(ctx, collModels, in, client.OnEndpoint(n.URL), client.WithConsistency(level))
	if err == nil { // An error isn't a violation, because a fault may have hit this node or a majority of the nodes.
		m.checkSearch(n.ID, level, query, result)
	}
}

// checkSearch notes what is wrong with a node's answer.
func (m *Models) checkSearch(node string, level client.Consistency, query string, result *wire.SearchResult) {
	// A fallback to keyword search is a violation under any fault: both models are always available, and a search that
	// needs a majority and can't reach one fails instead.
	hits := slices.DeleteFunc(result.Hits, func(h wire.Hit) bool { return h.Similarity == nil })
	if len(hits) == 0 && result.Warning != "" {
		m.found.Add("model_gap", collModels, "a %s search at %s has used words: %s", level.Level, node, result.Warning)
		return
	}
	m.searches++
	if !rankedByOneModel(query, hits) {
		m.found.Add("one_model", collModels, "a %s search for %q at %s mixes models: %.2000s",
			level.Level, query, node, asJSON(hits))
	}
	stable := slices.DeleteFunc(hits, func(h wire.Hit) bool { return !strings.HasPrefix(h.ID, stablePrefix) })
	if want := modelDocuments * modelSnippets; level.Level == client.LevelLinearizable && len(stable) != want {
		m.found.Add("model_vectors", collModels, "a search at %s finds %d of %d unchanged snippets",
			node, len(stable), want)
	}
}

// rankedByOneModel reports whether one model has made the vectors of the query and of all hits.
func rankedByOneModel(query string, hits []wire.Hit) bool {
	return slices.ContainsFunc(modelNames[:], func(model string) bool {
		return !slices.ContainsFunc(hits, func(h wire.Hit) bool {
			want := dotProduct(modelVector(model, query), modelVector(model, h.Content))
			return math.Abs(*h.Similarity-want) > roundOff
		})
	})
}

// checkVectors returns an error unless each snippet at a node has the latest model's vector of its text.
func (m *Models) checkVectors(n *proctest.Node) error {
	all := client.ListQuery{Limit: 2 * modelDocuments, WithSnippets: true}
	page, _, err := m.client.ListDocuments(m.load.tb.Context(), collModels, all, client.OnEndpoint(n.URL),
		client.WithConsistency(client.Linearizable()), client.WithEmbeddings(client.AsBase64))
	if err != nil {
		return err
	}
	model := modelNames[m.latest]
	snippets := 0
	for _, d := range page.Items {
		for _, s := range d.Snippets {
			snippets++
			v, err := client.SnippetVector(s)
			if err != nil || s.Model != model || dotProduct(v, modelVector(model, s.Content)) < 1-roundOff {
				return fmt.Errorf("%s lacks the vector of the model %q for %s: %s", n.ID, model, d.ID, asJSON(s))
			}
		}
	}
	if snippets < modelDocuments*modelSnippets {
		return fmt.Errorf("%s lists only %d snippets", n.ID, snippets)
	}
	return nil
}

// checkComplete waits until the collection has switched to the latest model, and all nodes have that model's vectors.
func (m *Models) checkComplete(nodes []*proctest.Node) error {
	err := m.awaitSwitch()
	for i := 0; err == nil && i < len(nodes); i++ {
		err = proctest.Until(proctest.Timeout, func() error { return m.checkVectors(nodes[i]) })
	}
	return err
}

// verify adds the results of the search checks to v. Unless nodes is empty, it also checks the vectors on those nodes.
func (m *Models) verify(v *Verdict, nodes []*proctest.Node) {
	v.add("searches that use one model", m.searches, 0.1, m.found)
	if len(nodes) == 0 {
		return
	}
	defer m.client.Close()
	err := m.checkComplete(nodes)
	// The API doesn't show whether the old model's vectors have been removed. But another model change can complete
	// only after their removal, so run one more change as the check.
	if err == nil {
		err = m.Change()
	}
	if err == nil {
		err = m.checkComplete(nodes)
	}
	if err != nil {
		v.Violations.Add("model_vectors", collModels, "%v", err)
	}
}
