package embedder

import (
	"context"
	"errors"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Programs open a collection by the name of its embedder, so a new model takes over that name, and the old model gets
// another one. Until a collection has switched to the new model, it is served by a stand-in: the configured embedder
// that has the model of its vectors. If the names of the models leave several candidates, compare.go chooses.
//
// A shard records the model together with its vectors. A shard that has no vectors of a collection uses the record of
// another shard.

// maxRemoteRecords bounds Embedders.remoteRecords, because deleting a collection doesn't remove its entry.
const maxRemoteRecords = 100_000

// remoteRecord is the model of a collection's vectors in the other shards, or "" if they have reported none.
type remoteRecord struct {
	model string
	// revision is the collection's revision when the record was made. A change of the model raises the collection's
	// revision, which makes the record invalid.
	revision uint64
}

// WithStandIn usually returns c itself. If a stand-in serves the collection on this node, it returns a copy of c whose
// Embedder names the stand-in. The first call for a collection may ask the other shards, and have models compared.
func (e *Embedders) WithStandIn(ctx context.Context, c *snippet.Collection) *snippet.Collection {
	if e.needsRemoteRecord(c) {
		if _, known := e.remoteModel(c); !known {
			e.fetchRemoteRecord(ctx, c)
		}
	}
	if candidates := e.candidates(c); needComparison(c, candidates) {
		e.awaitComparison(ctx, c, candidates)
	}
	return e.withKnownStandIn(c)
}

// withKnownStandIn is WithStandIn without asking other shards or models.
func (e *Embedders) withKnownStandIn(c *snippet.Collection) *snippet.Collection {
	return servedBy(c, e.choose(c).embedder)
}

// servedBy returns c if it names an embedder, and otherwise a copy that does.
func servedBy(c *snippet.Collection, embedder string) *snippet.Collection {
	if embedder == c.Embedder {
		return c
	}
	served := *c
	served.Embedder = embedder
	return &served
}

// choose returns the embedder that serves a collection by what this node knows now. It doesn't wait.
func (e *Embedders) choose(c *snippet.Collection) choice {
	candidates := e.candidates(c)
	switch {
	case len(candidates) == 0:
		// The collection's own embedder makes the next vectors, if any does, so an earlier sample proves nothing.
		e.expireComparison(c)
		return choice{embedder: c.Embedder}
	case needComparison(c, candidates):
		return e.comparisonOf(c).choose(c, candidates)
	}
	return choice{embedder: candidates[0].name}
}

// candidates returns the embedders that may have made a collection's vectors, in the order in which they are asked: its
// own, those that have exactly the recorded model, and those whose name is only similar. A similar name excludes none,
// because servers spell one model differently, and the record has the spelling of the last one that stored a vector.
// There are no candidates if the collection's own embedder is free to make the first vector.
func (e *Embedders) candidates(c *snippet.Collection) []*model {
	if c.Embedder == "" || c.StaleBelow > 0 { // vectors that are being dropped need no model
		return nil
	}
	stored := *c
	if model, _ := e.remoteModel(c); model != "" {
		stored.Model = model
		stored.Embedded = 1 // so that fits compares the model
	}
	own := e.models[c.Embedder]
	ownFits := own != nil && own.fits(&stored) == nil
	if stored.Model == "" || ownFits && (stored.Embedded == 0 || len(e.models) == 1) {
		return nil
	}
	var fitting, similar []*model
	if ownFits {
		fitting = append(fitting, own)
	}
	for _, name := range e.Names() {
		m := e.models[name]
		if m == own || !m.HasMade(stored.Model) || m.fits(&stored) != nil {
			continue
		}
		if isExactModel(m.Model, stored.Model) {
			fitting = append(fitting, m)
		} else {
			similar = append(similar, m)
		}
	}
	fitting = append(fitting, similar...)
	// Fingerprints prove that the models are the same, and without vectors there is nothing to tell them apart.
	isProven := len(fitting) > 0 && WeightsOf(fitting[0].Model) != "" && WeightsOf(stored.Model) != ""
	if isProven || stored.Embedded == 0 {
		return fitting[:min(len(fitting), 1)]
	}
	return fitting
}

// needComparison reports whether only their vectors can tell a collection's candidates apart. A waiting generation
// needs no comparison, because reembed has just named its embedder.
func needComparison(c *snippet.Collection, candidates []*model) bool {
	return len(candidates) > 1 && !c.IsWaiting()
}

// needsRemoteRecord reports whether only the other shards can tell which embedder serves a collection.
func (e *Embedders) needsRemoteRecord(c *snippet.Collection) bool {
	hasChoice := len(e.models) > 1 && c.Embedder != ""
	hasOwnRecord := c.Embedded > 0 && c.Model != ""
	return hasChoice && !hasOwnRecord && c.StaleBelow == 0 && !c.IsWaiting()
}

// errRecordFound ends the walk over the other shards, so that it doesn't wait for a slow one.
var errRecordFound = errors.New("a shard has recorded the model")

// fetchRemoteRecord asks the other shards for the model of a collection's vectors.
func (e *Embedders) fetchRemoteRecord(ctx context.Context, c *snippet.Collection) {
	ctx, cancel := context.WithTimeout(ctx, otherShardsTimeout)
	defer cancel()
	var found string
	_ = e.node.CheckOtherShards(ctx, c.Name, func(model string) error {
		if model == "" {
			return nil
		}
		found = model
		return errRecordFound
	})
	// Cache an empty answer too, so that a shard that is down delays only one request. If the answer is wrong,
	// CheckQueries corrects it at the first search that finds vectors. But if this node can't serve the collection, no
	// search reaches CheckQueries, so an empty answer is not cached then.
	if found != "" || e.Serves(c) {
		e.noteRemoteModel(c, found)
	}
}

func (e *Embedders) remoteModel(c *snippet.Collection) (model string, known bool) {
	if !e.needsRemoteRecord(c) {
		return "", false
	}
	e.remoteMu.Lock()
	defer e.remoteMu.Unlock()
	record, ok := e.remoteRecords[c.VectorSpace()]
	if !ok || record.revision != c.Revision {
		return "", false
	}
	return record.model, true
}

// noteRemoteModel remembers the model that another shard has reported for a collection.
func (e *Embedders) noteRemoteModel(c *snippet.Collection, model string) {
	if !e.needsRemoteRecord(c) {
		return
	}
	e.remoteMu.Lock()
	defer e.remoteMu.Unlock()
	if e.remoteRecords == nil || len(e.remoteRecords) >= maxRemoteRecords {
		e.remoteRecords = map[uint32]remoteRecord{}
	}
	e.remoteRecords[c.VectorSpace()] = remoteRecord{model: model, revision: c.Revision}
}
