package shards

import (
	"cmp"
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

// CollectionInShards returns each shard's record of a collection, beginning with the default shard's. The result is
// empty if the default shard doesn't have the collection.
func (s *Shards) CollectionInShards(ctx context.Context, name string) (all []*snippet.Collection, err error) {
	names := []string{Default}
	if s.catalog.several() {
		names = liveShards(s.catalog.current())
	}
	v, err := s.reads.openView(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	for _, shard := range names {
		var c *snippet.Collection
		switch sharded, ok := v.(*view); {
		case !ok:
			c, err = v.Collection(name)
		case shard == s.o.Name:
			c, err = sharded.View.Collection(name)
		default:
			c, err = sharded.remote(shard).collection(ctx, name)
		}
		if err != nil || c == nil && shard == Default {
			return nil, err
		}
		if c != nil { // a joining shard may not have it yet
			all = append(all, c)
		}
	}
	return all, nil
}

// replacedModel is the model name that a shard reports for vectors that are about to be dropped, and whose model no
// embedder has any more. It is a name rather than a flag, so that the coordinator sees a mismatch of
// models, and warns.
const replacedModel = "a model that is being replaced"

// recordedModel returns the model that has made a collection's vectors in one shard, and their generation. Both are
// zero if there are none.
func recordedModel(v View, collection string) (model string, generation *int64, err error) {
	c, err := v.Collection(collection)
	if err != nil || c == nil || c.Embedded == 0 {
		return "", nil, err
	}
	if c.StaleBelow > 0 || c.Next.OldModelGone {
		return replacedModel, &c.Generation, nil
	}
	return c.Model, &c.Generation, nil
}

// checkGenerations returns a wrapped contract.ErrOtherModel if a search sees some shards before a switch of the model,
// and others after it. That can only happen with the consistency level local, whose views form no consistent cut.
func checkGenerations(searches []*shardSearch) error {
	var first *shardSearch
	for _, search := range searches {
		if search.generation == nil {
			continue
		}
		first = cmp.Or(first, search)
		if *search.generation != *first.generation {
			return fmt.Errorf("%w in shard %s than in shard %s", contract.ErrOtherModel, search.shard, first.shard)
		}
	}
	return nil
}

// checkModels returns a wrapped contract.ErrOtherModel if the embedder has made the query's vector, and another shard's
// vectors come from a different model. The embedder can't detect that itself, because it knows only the model recorded
// in this node's shard. A vector that the client has sent may come from any model, so only checkGenerations applies to
// it.
func (cr *clusterReader) checkModels(
	ctx context.Context, collection string, q *snippet.Search, searches []*shardSearch,
) error {
	if len(q.Vector) == 0 {
		return nil
	}
	if err := checkGenerations(searches); err != nil || !q.VectorByEmbedder || cr.o.CheckModel == nil {
		return err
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
