package shards

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ModelInOtherShards returns the model that another shard has recorded for the vectors of a collection, or "" if there
// is none. In that case, the error wraps command.ErrLevel if a shard is below command.ModelSettingsLevel.
func (s *Shards) ModelInOtherShards(ctx context.Context, collection string) (string, error) {
	opened, err := s.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return "", err
	}
	defer opened.Close()
	v, ok := opened.(*view)
	if !ok {
		return "", nil // there is only one shard
	}
	for _, name := range dataShards(s.catalog()) {
		if other := v.remote(name); other != nil {
			part, err := other.collection(ctx, collection)
			if err != nil {
				return "", err
			}
			if part != nil && part.Model != "" {
				return part.Model, nil
			}
		}
	}
	return "", s.requireLevel(ctx, command.ModelSettingsLevel)
}

// recordedModel returns the model that has made a collection's vectors in one shard; "" if there are none.
func recordedModel(v View, collection string) (string, error) {
	c, err := v.Collection(collection)
	if err != nil || c == nil || c.Embedded == 0 {
		return "", err
	}
	return c.Model, nil
}

// warnOfOtherModels adds a warning to a result if the search's vector was compared with those of another model. Each
// shard's leader embeds with its own model, and the embedder of the query knows only the record of this node's shard.
func (s *Shards) warnOfOtherModels(
	ctx context.Context, collection string, q *snippet.Search, searches []*shardSearch, result *snippet.SearchResult,
) {
	if result == nil || len(q.Vector) == 0 || s.o.CheckModel == nil {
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
