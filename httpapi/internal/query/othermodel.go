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

// Comparing vectors of two different models gives a random ranking. The embedder, the coordinator of the shards and
// this file each return contract.ErrOtherModel if they notice that a search would do so. The search then falls back to
// a text search.

var errBeingReplaced = fmt.Errorf("%w, which are being replaced", contract.ErrOtherModel)

// findWithOneModel prepares a valid search, and finds its page. If the search meets the vectors of another model, the
// collection may just have switched models, or a node may not have applied the switch yet. So the search starts over
// once, in a linearizable state. If that can't help, or hasn't, only the text is searched.
func (s *Searcher) findWithOneModel(ctx context.Context, r Request, q *snippet.Search) (prepared, Result, error) {
	asked := *q
	p, err := s.prepare(ctx, r, q)
	for isFirst := true; err == nil; isFirst = false {
		var result Result
		result, err = s.findPage(ctx, p)
		if p.embedded() {
			err = s.confirmModel(ctx, p.coll, err)
		}
		switch isOtherModel := errors.Is(err, contract.ErrOtherModel); {
		case isOtherModel && isFirst && maySwitch(p.coll):
			*q = asked
			r.Consistency = contract.Consistency{Level: contract.Linearizable}
			p, err = s.prepare(ctx, r, q)
		case isOtherModel && p.embedded(): // this removes the vector, so the next search is the last
			p.warning, err = fallBackOnWords(p.coll, q, err)
		default:
			return p, result, withNewDimension(err, p.coll)
		}
	}
	return p, Result{}, err
}

// warnAboutVector adds the warnings about a search's vector, or about its lack of one.
func (s *Searcher) warnAboutVector(ctx context.Context, p prepared, found *snippet.SearchResult) {
	if p.query.Mode == snippet.ByText {
		found.Warn(wire.WarningWordsOnly, p.warning)
	} else { // the collection has no words to fall back on: see searchWordsInstead
		found.Warn(wire.WarningUnreadableText, p.warning)
	}
	if p.ownVector {
		found.Warn(wire.WarningModelChanging, generationWarning(p.coll, p.query.Vector))
	}
	if p.wasEmbedded {
		found.Warn(wire.WarningModelMismatch, s.Embedders.Warning(ctx, p.coll))
	}
}

// maySwitch reports whether a search that has met another model's vectors is worth repeating, because a second attempt
// may embed the query with a different model. That can happen if other nodes apply a model switch earlier or later than
// this node, or if this shard has no recorded model and learns it from the first attempt. c is nil if the collection
// wasn't read.
func maySwitch(c *snippet.Collection) bool {
	return c == nil || c.Changing() || c.Generation != 0 || c.Embedded == 0 || c.Model == ""
}

// StandIns find a stand-in for a collection whose own embedder now has a different model. A stand-in is another
// embedder that has the model of the stored vectors.
type StandIns interface {
	WithStandIn(ctx context.Context, c *snippet.Collection) *snippet.Collection
}

// WithStandIn returns c, or a copy of c whose Embedder is the stand-in if c needs one. embedders and c may be nil.
func WithStandIn(ctx context.Context, embedders StandIns, c *snippet.Collection) *snippet.Collection {
	if embedders != nil && c != nil {
		return embedders.WithStandIn(ctx, c)
	}
	return c
}

// generationWarning returns the warning for a search with the client's own vector during a model change, or "". The
// warning says whether the vector was compared with the old or the new model's vectors.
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

// NewDimensionNote returns a suffix such as ", or 768 for its new model" for an error message that ends with c's
// dimension. It returns "" unless c is changing to a model with a different dimension. c may be nil.
func NewDimensionNote(c *snippet.Collection) string {
	if c == nil || !c.Changing() || c.Next.Dimension == c.Dimension {
		return ""
	}
	return fmt.Sprintf(", or %d for its new model", c.Next.Dimension)
}

// withNewDimension appends NewDimensionNote to a dimension error. It returns any other err, including nil, unchanged.
func withNewDimension(err error, c *snippet.Collection) error {
	wrong, ok := errors.AsType[*snippet.DimensionError](err)
	if note := NewDimensionNote(c); ok && note != "" {
		return &apierr.Error{Code: wire.CodeDimensionMismatch, Field: "vector", Detail: wrong.Error() + note}
	}
	return err
}

// hasOldVectors reports whether a collection that is being embedded again still has vectors to drop in this shard.
func hasOldVectors(c *snippet.Collection) bool { return c.StaleBelow > 0 && c.Embedded > 0 }

// confirmModel checks, after a search, that the collection still has the model with which the query was embedded. The
// search reads a later state than coll, so the model may have changed in between. If so, confirmModel returns a wrapped
// contract.ErrOtherModel. Otherwise it returns searchErr, which may be nil.
func (s *Searcher) confirmModel(ctx context.Context, coll *snippet.Collection, searchErr error) error {
	if errors.As(searchErr, new(*snippet.DimensionError)) {
		// The vector fitted coll, so the search has met stored vectors of another model.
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

// fallBackOnWords turns a search whose query has no usable vector into a text search, and returns the warning. In the
// mode vector, it returns an error instead in two cases: the embedder has failed, so that a retry may succeed, or a
// text search can't answer the request.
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
