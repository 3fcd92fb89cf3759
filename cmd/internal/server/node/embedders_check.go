package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Each node configures its own embedders, and nothing enforces that they are the same. They must be: the leader embeds
// the snippets, while any node that gets a request embeds its query and chooses the embedder of a new collection. This
// file reports the differences.

// wantedEmbedders is what each node of a cluster should have.
type wantedEmbedders struct {
	// usual has every embedder of any node, by name, in the configuration that most nodes have for it.
	usual map[string]wire.Embedder
	// used has the names of the embedders of the collections.
	used map[string]bool
	// usualDefault is the default embedder of most nodes; empty: none.
	usualDefault string
}

// noteEmbedderProblems compares the embedders of all reachable nodes, in any shard, with each other and with those
// that the collections name.
func noteEmbedderProblems(status *wire.Status, collections []snippet.Collection) {
	lists := [][]wire.NodeStatus{status.Nodes}
	for _, shard := range status.Shards {
		lists = append(lists, shard.Nodes)
	}
	// Each node counts once, although those of the responding shard are listed twice.
	byNode := map[string][]wire.Embedder{}
	for _, n := range slices.Concat(lists...) {
		if n.Reachable {
			byNode[n.ID] = n.Embedders
		}
	}
	wanted := wantedBy(byNode, collections)
	for _, nodes := range lists {
		for i := range nodes {
			if n := &nodes[i]; n.Reachable {
				problems := wanted.problems(n.Embedders)
				// Clip makes append copy, because a node that is listed twice may share these slices with its copy.
				n.EmbedderErrors = append(slices.Clip(n.EmbedderErrors), problems...)
				n.Errors = append(slices.Clip(n.Errors), problems...)
			}
		}
	}
}

// wantedBy decides by majority what each node should have, so that the errors name the nodes that deviate.
func wantedBy(byNode map[string][]wire.Embedder, collections []snippet.Collection) wantedEmbedders {
	w := wantedEmbedders{usual: map[string]wire.Embedder{}, used: map[string]bool{}}
	for i := range collections {
		if name := collections[i].LatestEmbedder(); name != "" {
			w.used[name] = true
		}
	}
	ids := slices.Sorted(maps.Keys(byNode)) // so that all nodes break ties alike
	byName := map[string][]wire.Embedder{}
	var most int // the highest number of embedders on one node
	for _, id := range ids {
		most = max(most, len(byNode[id]))
		for _, e := range byNode[id] {
			byName[e.Name] = append(byName[e.Name], e)
		}
	}
	for name, all := range byName {
		w.usual[name] = commonest(all, func(a, b wire.Embedder) bool {
			return embedder.SameModel(a.Model, b.Model) && a.Dimensions == b.Dimensions
		})
	}
	var defaults []string
	for _, id := range ids {
		// A node that lacks an embedder can't have it as its default, so it doesn't count.
		if len(byNode[id]) == most {
			defaults = append(defaults, defaultOf(byNode[id]))
		}
	}
	w.usualDefault = commonest(defaults, func(a, b string) bool { return a == b })
	return w
}

// problems returns what is wrong with a node that has these embedders.
func (w wantedEmbedders) problems(embedders []wire.Embedder) (problems []string) {
	note := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	own := map[string]wire.Embedder{}
	for _, e := range embedders {
		own[e.Name] = e
	}
	for _, name := range slices.Sorted(maps.Keys(w.usual)) {
		e := own[name]
		usual := w.usual[name]
		switch {
		case e.Name == "":
			note("it lacks the embedder %s, which other nodes have with the model %s", name, usual.Model)
		case !embedder.SameModel(e.Model, usual.Model):
			note("its embedder %s has the model %s, but on other nodes it has %s; all nodes need the same",
				name, e.Model, usual.Model)
		case e.Dimensions != usual.Dimensions:
			// This takes a model server, because a local model's fingerprint covers its dimensions. A node reports both
			// as it has loaded them, whatever its shard's format level and its collections' former settings.
			note("its embedder %s has %d dimensions, but on other nodes it has %d",
				name, e.Dimensions, usual.Dimensions)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.used)) {
		if _, onSomeNode := w.usual[name]; !onSomeNode {
			note("it lacks the embedder %s, which a collection uses", name)
		}
	}
	if ownDefault := defaultOf(embedders); ownDefault != w.usualDefault {
		note("collections created through it get %s, but through other nodes %s",
			embedderText(ownDefault), embedderText(w.usualDefault))
	}
	return problems
}

// defaultOf returns the name of the default embedder; empty if there is none.
func defaultOf(embedders []wire.Embedder) string {
	for _, e := range embedders {
		if e.Default {
			return e.Name
		}
	}
	return ""
}

func embedderText(name string) string {
	if name == "" {
		return "no embedder"
	}
	return "the embedder " + name
}

// commonest returns the first of the values that occur most often.
func commonest[T any](values []T, same func(a, b T) bool) (first T) {
	most := 0
	for _, value := range values {
		count := 0
		for _, other := range values {
			if same(value, other) {
				count++
			}
		}
		if count > most {
			first = value
			most = count
		}
	}
	return first
}

// storedCollections returns the collections of this node's shard. It returns none while the store can't be read, which
// the status and the metrics of the storage report.
func storedCollections(store *storage.Store) []snippet.Collection {
	view, err := store.View()
	if err != nil {
		return nil
	}
	defer view.Close()
	all, _ := view.Collections("", 0)
	return all
}

// checkVectorsTimeout bounds how long checkVectors delays a start.
const checkVectorsTimeout = 30 * time.Second

// checkVectors applies Options.WithCheckedVectors to the node's state. The node starts even if that fails.
func (s *server) checkVectors(ctx context.Context, name string, options embedder.Options) embedder.Options {
	ctx, cancel := context.WithTimeout(ctx, checkVectorsTimeout)
	defer cancel()
	view, err := s.store.View()
	if err == nil {
		defer view.Close()
		options, err = options.WithCheckedVectors(ctx, name, view)
	}
	if err != nil {
		s.log.Warn("not all vectors of earlier releases were compared with the model", "embedder", name, "error", err)
	}
	return options
}

// otherModels returns an error for each embedder that doesn't fit the vectors of some collections in this node's shard.
func (s *server) otherModels() (problems []string) {
	if len(s.embedderOptions) == 0 {
		return nil
	}
	// There may be many collections, so each embedder gets one error, with their number and the first as an example.
	first := map[string]string{}
	count := map[string]int{}
	for _, c := range lastingGenerations(storedCollections(s.store)) {
		options, configured := s.embedderOptions[c.Embedder]
		if !configured { // noteEmbedderProblems reports a missing embedder
			continue
		}
		if c.StaleBelow > 0 { // the old vectors are being dropped
			continue
		}
		if err := options.CheckCollection(&c); err != nil && !s.mayHaveStandIn(&c) {
			count[c.Embedder]++
			if count[c.Embedder] == 1 {
				first[c.Embedder] = fmt.Sprintf("the collection %s: %v", c.Name, err)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(first)) {
		more := ""
		if count[name] > 1 {
			more = fmt.Sprintf("%d collections, such as ", count[name])
		}
		problems = append(problems, fmt.Sprintf("its embedder %s doesn't fit %s%s", name, more, first[name]))
	}
	return problems
}

// mayHaveStandIn reports whether some configured embedder may have the model that made a collection's vectors, and so
// could serve in place of the collection's own embedder. If this node's shard has no snippets of the collection, it
// doesn't know the model, so a matching dimension is enough.
func (s *server) mayHaveStandIn(c *snippet.Collection) bool {
	_, configured := s.embedderOptions[c.Embedder]
	for _, options := range s.embedderOptions {
		mayHaveModel := c.Model != "" && options.HasMade(c.Model) || c.Snippets == 0
		if configured && mayHaveModel && options.CheckCollection(c) == nil {
			return true
		}
	}
	return false
}

// checkModel is shards.Options.CheckModel.
func (s *server) checkModel(ctx context.Context, collection, model string) error {
	if s.embedders == nil {
		return nil
	}
	view, err := s.store.View()
	if err != nil {
		return err
	}
	c, err := view.Collection(collection)
	view.Close()
	if err != nil {
		return err
	}
	if c == nil { // this shard has no vectors that could differ
		return nil
	}
	return s.embedders.CheckQueries(ctx, c, model)
}

// registerEmbedderChecks adds the metrics by which alerts find wrong settings of embedders. A node without embedders
// needs them too.
func (s *server) registerEmbedderChecks() {
	factory := promauto.With(s.registry)
	isDefault := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "snipdb_embedder_default", Help: "1 if new collections get this embedder, otherwise 0.",
	}, []string{"embedder"})
	for name := range s.embedderOptions {
		gauge := isDefault.WithLabelValues(name) // creates the series, with the value 0
		if name == s.config.DefaultEmbedder {
			gauge.Set(1)
		}
	}
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "snipdb_embedder_unserved_collections",
		Help: "Collections whose embedder this node lacks, or has with another model than made their vectors.",
	}, func() (count float64) {
		for _, c := range lastingGenerations(storedCollections(s.store)) {
			if c.Embedder == "" {
				continue
			}
			if s.embedders == nil || !s.embedders.Serves(&c) && !s.mayHaveStandIn(&c) {
				count++
			}
		}
		return count
	})
}

// lastingGenerations replaces each collection whose model is being changed by its waiting generation, which describes
// the new model. A node must have the new model, but can do without the old one.
func lastingGenerations(all []snippet.Collection) []snippet.Collection {
	for i := range all {
		if all[i].Changing() {
			all[i] = *all[i].Waiting()
		}
	}
	return all
}
