package write

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// checkEmbedderChange refuses an embedder from which a collection would get no vectors, or vectors that can't be
// compared with the stored ones. The state machine knows only the names of embedders, so it can't check this.
// If vectors are stored between this check and the command, the embedder notices, and searches carry a warning.
//
// A dimension without an embedder is not checked: its client may have vectors of its own for a collection that has got
// the default embedder.
func (o *Operation) checkEmbedderChange(ctx context.Context, p *Proposal) error {
	if o.w.opts.Embedders == nil || !o.Scope.IsZero() {
		return nil
	}
	for _, m := range p.command.Mutations() {
		put := m.GetPutCollection()
		if m.GetDeleteCollection() != nil || put.GetReembed() {
			return nil // the stored vectors are deleted or replaced, so any embedder will do from here on
		}
		// With if_absent, the put can only create a collection, which has no vectors.
		if put.GetEmbedder() != "" && !m.GetCondition().GetIfAbsent() {
			if err := o.checkEmbedder(ctx, p, put); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkEmbedder checks one change. If the client has left out the dimension, it sets the one that the embedder uses for
// this collection.
func (o *Operation) checkEmbedder(ctx context.Context, p *Proposal, put *command.PutCollection) error {
	v, err := o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := v.Collection(p.collection)
	if err != nil {
		return err
	}
	if coll == nil || coll.StaleBelow > 0 {
		// A new collection has no vectors, and those that are being replaced don't count.
		return nil
	}
	if name := put.GetEmbedder(); coll.Changing() && (name == coll.Next.Embedder || name == coll.Embedder) {
		if name != coll.Next.Embedder {
			o.Warning = apierr.Warn(wire.WarningModelChanging, fmt.Sprintf("the collection goes on changing to the "+
				"embedder %+q. To keep this one: snipctl collection reembed --cancel", coll.Next.Embedder))
		}
		// Drop an inferred dimension, which would be wrong if the change ended before this command is applied.
		if p.vectors.infersDimension(put) {
			put.Dimension = nil
		}
		return nil
	}

	// First the dimension. The Builder has checked it only against the embedder, but a collection that keeps the former
	// settings of its model may get vectors of another length than a new one. So the embedder is asked about the
	// collection as it would be after the change.
	changed := *coll
	changed.Embedder = put.GetEmbedder()
	keepsEmbedder := changed.Embedder == coll.Embedder
	if keepsEmbedder {
		// The request repeats the current embedder. That name may have a new model by now, so check the stand-in.
		changed.Embedder = query.WithStandIn(ctx, o.w.opts.Embedders, coll).Embedder
	}
	clientSentDimension := !p.vectors.infersDimension(put)
	if clientSentDimension {
		changed.Dimension = int(put.GetDimension())
	}
	dimension, checkModel, err := o.w.opts.Embedders.ModelFor(ctx, &changed)
	if err != nil {
		return err
	}
	if dimension == 0 {
		return nil // this node lacks the embedder, so it has nothing to compare with
	}
	if clientSentDimension && changed.Dimension != dimension {
		return apierr.New(wire.CodeCollectionConflict, "dimension",
			"the vectors of the embedder %q have %d numbers in this collection; leave dimension out",
			changed.Embedder, dimension)
	}
	put.Dimension = new(uint32(dimension)) // the state machine refuses it if vectors of another one are stored

	// Then the model. Another embedder must have the one that has made the stored vectors.
	if keepsEmbedder {
		return nil
	}
	stored, err := storedModel(ctx, v, coll)
	if err != nil {
		return err
	}
	if err := checkModel(stored); err != nil {
		return apierr.New(wire.CodeCollectionConflict, "embedder",
			"the embedder can't become %q: %v", changed.Embedder, err)
	}
	p.stored, err = sampleStored(ctx, v, coll)
	return err
}

// storedModel returns the model with which an embedder made the vectors of a collection, or "" if that is unknown.
// Models that clients name with their own vectors are free text, and don't count unless the collection has an embedder.
func storedModel(ctx context.Context, v query.View, coll *snippet.Collection) (string, error) {
	if coll.Model != "" && coll.Embedded > 0 {
		return coll.Model, nil
	}
	// The vectors are older than format level 6, or in other shards. A sample of the documents tells.
	const sampleDocuments, sampleSnippets = 100, 10
	page, err := v.Documents(ctx, coll.ID, snippet.ListQuery{Order: snippet.ByID, Limit: sampleDocuments})
	if err != nil {
		return "", err
	}
	for i := range page.Documents {
		if page.Documents[i].EmbeddedCount == 0 {
			continue
		}
		snippets, err := v.Snippets(ctx, coll.ID, &page.Documents[i], 0, sampleSnippets, false)
		if err != nil {
			return "", err
		}
		for _, s := range snippets {
			modelCounts := s.ByEmbedder || coll.Embedder != ""
			if s.Embedded && s.Model != "" && modelCounts {
				return s.Model, nil
			}
		}
	}
	return "", nil
}
