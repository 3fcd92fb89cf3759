package shards

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/snipdb/snipdb/fsm/command"
)

// requireLevel returns an error that wraps command.ErrLevel if a shard is below a format level, and a
// *contract.ShardError if one doesn't respond.
func (s *Shards) requireLevel(ctx context.Context, level uint32) error {
	for _, name := range liveShards(s.catalog()) {
		now, _ := s.o.State.Level()
		if name != s.o.Name {
			var err error
			if now, err = s.fetchLevel(ctx, name); err != nil {
				return err
			}
		}
		if now < level {
			return fmt.Errorf("shards: shard %s: %w", name, command.ErrLevel)
		}
	}
	return nil
}

// fetchLevel asks another shard for its format level.
func (s *Shards) fetchLevel(ctx context.Context, shard string) (uint32, error) {
	var out nameResponse
	response, _, err := s.remote(shard).call(ctx, routeName, []byte("{}"), true)
	if err == nil {
		err = json.Unmarshal(response, &out)
	}
	return out.Level, err
}
