package query

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Vectors of two models rank by chance. Whoever notices that a search would compare them returns
// contract.ErrOtherModel: the embedder, the coordinator of the shards, or this file. The search then uses its words.

var errBeingReplaced = fmt.Errorf("%w, which are being replaced", contract.ErrOtherModel)

// errSwitched makes a search start over in a linearizable state, because a switch to a new model has overtaken it or
// one of its nodes.
var errSwitched = errors.New("the collection has switched to another model")

// maySwitch reports whether a second attempt may embed its text with another model. c is nil if it wasn't read. Other
// nodes may be on the other side of a switch, and a shard without a recorded model learns it from the first attempt.
func maySwitch(c *snippet.Collection) bool {
	return c == nil || c.Changing() || c.Generation != 0 || c.Embedded == 0 || c.Model == ""
}

// StandIns serve a collection with whichever embedder has the model of its vectors.
type StandIns interface {
	WithStandIn(ctx context.Context, c *snippet.Collection) *snippet.Collection
}

// WithStandIn returns a collection with the name of the embedder that serves it. embedders and c may be nil.
func WithStandIn(ctx context.Context, embedders StandIns, c *snippet.Collection) *snippet.Collection {
	if embedders != nil && c != nil {
		return embedders.WithStandIn(ctx, c)
	}
	return c
}

// generationWarning tells a client that has sent a vector during a change of the model what that was compared with.
func generationWarning(c *snippet.Collection, v snippet.Vector) string {
	if c == nil {
		return ""
	}
	switch waiting, known := c.Identify(v.Dimension(), ""); {
	case !known:
		return "the collection is changing its model, and the vector was compared with those of the old one"
	case waiting:
		return "the vector was compared with those of the collection's new model, which some snippets don't have yet"
	}
	return ""
}

// NewDimensionNote continues an error that ends with the dimension of a collection, which may be nil. It is empty
// unless the collection is changing to a model with another one.
func NewDimensionNote(c *snippet.Collection) string {
	if c == nil || !c.Changing() || c.Next.Dimension == c.Dimension {
		return ""
	}
	return fmt.Sprintf(", or %d for its new model", c.Next.Dimension)
}

// withNewDimension adds NewDimensionNote to the error, or nil, of a search, if that is about the dimension.
func withNewDimension(err error, c *snippet.Collection) error {
	wrong, ok := errors.AsType[*snippet.DimensionError](err)
	if note := NewDimensionNote(c); ok && note != "" {
		return &apierr.Error{Code: wire.CodeDimensionMismatch, Field: "vector", Detail: wrong.Error() + note}
	}
	return err
}

// hasOldVectors reports whether a collection that is being embedded again still has vectors to drop in this shard.
func hasOldVectors(c *snippet.Collection) bool { return c.StaleBelow > 0 && c.Embedded > 0 }

// confirmModel takes the error, or nil, of a search whose text was embedded for coll. It returns a wrapped
// contract.ErrOtherModel instead if the search may have met other vectors: it has read a later state than coll's.
func (s *Searcher) confirmModel(ctx context.Context, coll *snippet.Collection, searchErr error) error {
	if errors.As(searchErr, new(*snippet.DimensionError)) { // the vector has the dimension of coll
		return fmt.Errorf("%w, which have another dimension", contract.ErrOtherModel)
	}
	if searchErr != nil {
		return searchErr
	}
	now, err := CollectionAt(ctx, s.Backend, coll.Name, contract.Local)
	if err != nil || now == nil {
		return err
	}
	now = WithStandIn(ctx, s.Embedders, now)
	otherModel := coll.Model != "" && now.Model != coll.Model
	if otherModel || now.Generation != coll.Generation || now.Embedder != coll.Embedder || hasOldVectors(now) {
		return errBeingReplaced
	}
	return nil
}

// fallBackOnWords changes a search whose text has no usable vector, and returns the warning. A search by vector fails
// instead if its embedder has, because a retry may succeed, or if words can't answer it.
func fallBackOnWords(coll *snippet.Collection, q *snippet.Search, cause error) (warning string, err error) {
	if q.Mode == snippet.ByVector {
		wordsWillDo := coll.Analyzer != snippet.AnalyzerNone && q.MinSimilarity == nil
		if !errors.Is(cause, contract.ErrOtherModel) || !wordsWillDo {
			return "", &apierr.Error{Code: wire.CodeEmbedderFailed, Detail: cause.Error()}
		}
		// The client expects no operators, and no preference for speakers or dates.
		q.Syntax = snippet.Plain
		q.Understand = false
	}
	q.Mode = snippet.ByText
	q.Vector = nil
	q.WholeVector = nil
	q.VectorWithoutNames = false
	return "only the text was searched: " + cause.Error(), nil
}
