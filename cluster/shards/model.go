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

// recordedModel returns the model that has made a collection's vectors in one shard; "" if there are none.
func recordedModel(v View, collection string) (string, error) {
	c, err := v.Collection(collection)
	if err != nil || c == nil || c.Embedded == 0 {
		return "", err
	}
	return c.Model, nil
}

// warnOfOtherModels adds a warning to a result if the embedder's vector of a query was compared with those of another
// model. The embedder knows only the record of this node's shard. A client's own vector may be of any model.
func (cr *clusterReader) warnOfOtherModels(
	ctx context.Context, collection string, q *snippet.Search, searches []*shardSearch, result *snippet.SearchResult,
) {
	embedded := len(q.Vector) > 0 && q.VectorByEmbedder
	if result == nil || !embedded || cr.o.CheckModel == nil {
		return
	}
	fits := map[string]bool{"": true} // the models that need no further check; "" is a shard without a recorded model
	for _, search := range searches {
		if search.shard == cr.o.Name || fits[search.model] {
			continue
		}
		if err := cr.o.CheckModel(ctx, collection, search.model); err != nil {
			result.Warn(fmt.Sprintf("the similarities in shard %s are wrong: %v", search.shard, err))
			return
		}
		fits[search.model] = true
	}
}
