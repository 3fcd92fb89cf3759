package shards

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ModelInOtherShards returns the model that another shard has recorded for the vectors of a collection, or "" if there
// is none. In that case, the error wraps command.ErrLevel if a shard is below command.ModelSettingsLevel.
func (s *Shards) ModelInOtherShards(ctx context.Context, collection string) (string, error) {
	var failed error
	for other, err := range s.inOtherShards(ctx, collection) {
		if err == nil && other.Model != "" {
			return other.Model, nil
		}
		failed = cmp.Or(failed, err)
	}
	if failed != nil || !s.Several() {
		return "", failed
	}
	return "", s.requireLevel(ctx, command.ModelSettingsLevel)
}

// CheckOtherShards calls check with the model of each other shard that has vectors of a collection, and returns the
// first error. It skips shards that don't answer, so that an outage of one doesn't stop the embedding in the others.
func (s *Shards) CheckOtherShards(ctx context.Context, collection string, check func(model string) error) error {
	for other, err := range s.inOtherShards(ctx, collection) {
		if err != nil && other.shard == "" {
			return err
		}
		if err != nil || other.Embedded == 0 {
			continue
		}
		if err := check(other.Model); err != nil {
			return fmt.Errorf("it doesn't fit the vectors in shard %s: %w", other.shard, err)
		}
	}
	return nil
}

// shardCollection is a collection as one shard has it.
type shardCollection struct {
	shard string
	*snippet.Collection
}

// inOtherShards reads a collection in all other shards in parallel, so that one that hangs hides no other. It yields
// those that have it or can't be read, as they answer. An error without a shard is that of this node.
func (s *Shards) inOtherShards(ctx context.Context, collection string) iter.Seq2[shardCollection, error] {
	return func(yield func(shardCollection, error) bool) {
		opened, err := s.View(ctx, contract.Consistency{Level: contract.Linearizable})
		if err != nil {
			yield(shardCollection{}, err)
			return
		}
		defer opened.Close()
		v, ok := opened.(*view)
		if !ok {
			return // there is only one shard
		}
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		type answer struct {
			shardCollection
			err error
		}
		others := slices.DeleteFunc(dataShards(s.catalog()), func(name string) bool { return name == s.o.Name })
		answers := make(chan answer, len(others))
		for _, name := range others {
			calls.Go(func() {
				c, err := v.remote(name).collection(ctx, collection)
				answers <- answer{shardCollection{name, c}, err}
			})
		}
		for range others {
			if a := <-answers; (a.Collection != nil || a.err != nil) && !yield(a.shardCollection, a.err) {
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
func (s *Shards) warnOfOtherModels(
	ctx context.Context, collection string, q *snippet.Search, searches []*shardSearch, result *snippet.SearchResult,
) {
	if result == nil || len(q.Vector) == 0 || !q.VectorByEmbedder || s.o.CheckModel == nil {
		return
	}
	fits := map[string]bool{"": true}
	for _, search := range searches {
		if search.shard == s.o.Name || fits[search.model] {
			continue
		}
		if err := s.o.CheckModel(ctx, collection, search.model); err != nil {
			result.Warn(fmt.Sprintf("the similarities in shard %s are wrong: %v", search.shard, err))
			return
		}
		fits[search.model] = true
	}
}
