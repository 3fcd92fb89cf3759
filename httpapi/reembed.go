package httpapi

import (
	"cmp"
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// modelChecker is implemented by Embedders that can try a model. The error is written for clients.
type modelChecker interface {
	CheckWorks(ctx context.Context, name string) (transient bool, err error)
}

// reembedCollection replaces all vectors of a collection by new ones of its embedder.
func reembedCollection(c *call) (*reply, error) {
	var in wire.ReembedInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	m, err := c.write.Build.PutCollection(&wire.CollectionInput{Embedder: in.Embedder})
	if err != nil {
		return nil, err
	}
	if err := c.checkNewModel(in.Embedder); err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	m.GetPutCollection().Reembed = true
	return c.proposeRebuild(m)
}

// checkNewModel refuses to give up vectors for a model that makes none. It only warns if there are none to lose, or if
// the model may work later. requested is nil for the collection's own embedder.
func (c *call) checkNewModel(requested *string) error {
	checker, ok := c.s.opts.Embedders.(modelChecker)
	if !ok {
		return nil
	}
	coll, err := c.newestCollection()
	if err != nil || coll == nil { // the state machine refuses a missing collection
		return err
	}
	name := *cmp.Or(requested, &coll.Embedder)
	if c.s.opts.Embedders.Dimensions(name) == 0 {
		return nil // this node lacks the embedder, so only the leaders can try it
	}
	ctx, cancel := context.WithDeadline(c.ctx(), query.HalfTime(c.ctx())) // the write needs time too
	defer cancel()
	transient, err := checker.CheckWorks(ctx, name)
	if err == nil {
		return nil
	}
	cause := fmt.Sprintf("the embedder %q made no vector: %v", name, err)
	begun := coll.StaleBelow > 0 && coll.Embedder == name // perhaps by an earlier attempt of this request
	if coll.Embedded > 0 && !transient && !begun {
		return apierr.New(wire.CodeEmbedderFailed, "", "the collection is unchanged, because %s", cause)
	}
	c.g.Writer.Header().Set(wire.HeaderWarning, cause+". Until it makes one, searches use only words. "+
		`To give up and keep the vectors, first set the embedder to ""`)
	return nil
}

// newestCollection returns the request's collection with the counts of all shards, or nil if there is none.
func (c *call) newestCollection() (*snippet.Collection, error) {
	v, _, err := c.s.backend.View(c.ctx(), contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	coll, err := v.Collection(c.collection)
	if err != nil || coll == nil {
		return nil, err
	}
	return withShardTotals(v, coll)
}
