package shards

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// shardCollection is a collection as one shard has it.
type shardCollection struct {
	shard string
	*snippet.Collection
}

// inOtherShards reads a collection in all other shards in parallel, so that one that hangs hides no other. It yields
// those that have it or can't be read, as they answer. An error without a shard is that of this node.
func (cr *clusterReader) inOtherShards(ctx context.Context, collection string) iter.Seq2[shardCollection, error] {
	return func(yield func(shardCollection, error) bool) {
		opened, err := cr.openView(ctx, contract.Consistency{Level: contract.Linearizable})
		if err != nil {
			yield(shardCollection{}, err)
			return
		}
		defer opened.Close()
		v, ok := opened.(*view)
		if !ok {
			return // there is only one shard
		}
		// The deferred calls run in reverse order: cancel the RPCs, wait for them, and only then close their views.
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		type answer struct {
			shardCollection
			err error
		}
		isOwn := func(name string) bool { return name == cr.o.Name }
		others := slices.DeleteFunc(dataShards(cr.catalog.current()), isOwn)
		answers := make(chan answer, len(others))
		for _, name := range others {
			calls.Go(func() {
				c, err := v.remote(name).collection(ctx, collection)
				answers <- answer{shardCollection{name, c}, err}
			})
		}
		for range others {
			a := <-answers
			if a.Collection == nil && a.err == nil {
				continue // the shard doesn't have the collection
			}
			if !yield(a.shardCollection, a.err) {
				return
			}
		}
	}
}

// replacedModel stands for the model of vectors that are about to be dropped, whose name the state no longer has. It is
// sent as a name, so that a coordinator of an older release takes it for another model, and warns.
const replacedModel = "a model that is being replaced"

// recordedModel returns the model that has made a collection's vectors in one shard; "" if there are none.
func recordedModel(v View, collection string) (string, error) {
	c, err := v.Collection(collection)
	if err != nil || c == nil || c.Embedded == 0 {
		return "", err
	}
	if c.StaleBelow > 0 {
		return replacedModel, nil
	}
	return c.Model, nil
}

// checkModels returns a wrapped contract.ErrOtherModel if the embedder has made the vector of a query, and another
// shard has pinned vectors of another model. The embedder knows only the record of this node's shard. A client's own
// vector may be of any model.
func (cr *clusterReader) checkModels(
	ctx context.Context, collection string, q *snippet.Search, searches []*shardSearch,
) error {
	embedded := len(q.Vector) > 0 && q.VectorByEmbedder
	if !embedded || cr.o.CheckModel == nil {
		return nil
	}
	fits := map[string]bool{"": true} // the models that need no further check; "" is a shard without a recorded model
	for _, search := range searches {
		if search.shard == cr.o.Name || fits[search.model] {
			continue
		}
		if search.model == replacedModel {
			return fmt.Errorf("%w in shard %s, which are being replaced", contract.ErrOtherModel, search.shard)
		}
		if err := cr.o.CheckModel(ctx, collection, search.model); err != nil {
			return fmt.Errorf("%w in shard %s: %w", contract.ErrOtherModel, search.shard, err)
		}
		fits[search.model] = true
	}
	return nil
}
