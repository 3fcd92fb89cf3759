package query

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Embed makes vectors of search texts with a collection's embedder.
func (s *Searcher) Embed(ctx context.Context, collection string, texts []string) ([][]float32, error) {
	coll, err := s.withEmbedder(ctx, collection)
	if err != nil {
		return nil, err
	}
	vectors := make([][]float32, len(texts))
	for i, text := range texts {
		v, err := s.Embedders.Query(ctx, coll, text)
		if err != nil {
			return nil, &apierr.Error{Code: wire.CodeEmbedderFailed, Detail: err.Error()}
		}
		vectors[i] = v.Floats()
	}
	return vectors, nil
}

// withEmbedder returns the collection, or an error if it has no embedder.
func (s *Searcher) withEmbedder(ctx context.Context, collection string) (*snippet.Collection, error) {
	// Local state on a follower may not include an embedder that was set just now.
	view, err := s.Backend.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	coll, err := view.Collection(collection)
	if err != nil {
		return nil, err
	}
	if s.Embedders == nil || coll == nil || coll.Embedder == "" {
		return nil, apierr.New(wire.CodeNoEmbedder, "",
			"collection %q has no embedder, so no vectors can be made of texts; "+
				"start the nodes with --model, or name a model under `embedders` in their configuration files, "+
				"and then PUT /v1/collections/%s {\"embedder\": \"NAME\"}", collection, collection)
	}
	return WithStandIn(ctx, s.Embedders, coll), nil
}
