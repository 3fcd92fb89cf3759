package shards

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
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
