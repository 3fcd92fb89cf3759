package write

import (
	"cmp"
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// checkEmbedderChange refuses to give a collection an embedder whose model didn't make the stored vectors, because
// vectors of two models can't be compared. The state machine knows only the names of embedders, so it can't check this.
// If vectors are stored between this check and the command, the embedder notices, and searches carry a warning.
func (o *Operation) checkEmbedderChange(ctx context.Context, p *Proposal) error {
	for _, m := range mutationsOf(p.command) {
		put := m.GetPutCollection()
		if m.GetDeleteCollection() != nil || put.GetReembed() {
			return nil
		}
		if put.GetEmbedder() != "" && o.Scope.IsZero() {
			if err := o.checkEmbedder(ctx, p, put); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkEmbedder checks one change. For a collection that keeps its embedder's former settings, it also corrects the
// dimension.
func (o *Operation) checkEmbedder(ctx context.Context, p *Proposal, put *command.PutCollection) error {
	v, err := o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := v.Collection(p.collection)
	if err != nil || coll == nil || coll.StaleBelow > 0 { // vectors that are being replaced don't count
		return err
	}
	embedder := put.GetEmbedder()
	isSame, fits := coll.Embedder == embedder, coll.Dimension == int(put.GetDimension())
	fitsFormer := coll.Dimension > 0 && coll.Dimension == formerDimensions(o.w.opts.Embedders, embedder)
	// The former dimension selects the former settings only in a collection that has recorded no model.
	want := o.w.opts.Embedders.Dimensions(embedder)
	if coll.Model != "" && !fitsFormer && put.Dimension != nil && int(put.GetDimension()) != want {
		return apierr.New(wire.CodeCollectionConflict, "dimension",
			"the vectors of the embedder %q have %d numbers in this collection; leave dimension out", embedder, want)
	}
	if isSame && fits || !fits && !fitsFormer { // the state machine refuses another dimension
		return nil
	}
	stored, err := storedModel(ctx, v, coll)
	if err != nil {
		return err
	}
	if e, ok := o.w.opts.Embedders.(formerSettings); ok && fitsFormer {
		changed := *coll
		changed.Embedder, changed.Model = embedder, cmp.Or(stored, coll.Model)
		keeps, err := e.KeepsFormerSettings(ctx, &changed)
		if keeps && slices.ContainsFunc(p.vectors.changes, func(c collectionChange) bool { return c.inferred == put }) {
			put.Dimension = new(uint32(coll.Dimension))
		}
		if keeps || err != nil || !fits {
			return err
		}
	}
	if err := o.w.opts.Embedders.CheckModel(embedder, stored); err != nil {
		return apierr.New(wire.CodeCollectionConflict, "embedder", "the embedder can't become %q: %v", embedder, err)
	}
	return nil
}

// formerDimensions is formerSettings.FormerDimensions for any Embedders.
func formerDimensions(e Embedders, name string) int {
	if e, ok := e.(formerSettings); ok {
		return e.FormerDimensions(name)
	}
	return 0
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
			if s.Embedded && s.Model != "" && (s.ByEmbedder || coll.Embedder != "") {
				return s.Model, nil
			}
		}
	}
	return "", nil
}
