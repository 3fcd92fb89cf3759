package shards

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
)

// dropUnknownOrigins removes the documents' origins from migration steps, unless all shards have the format level for
// them. A target below that level can't store an origin.
func (s *Shards) dropUnknownOrigins(ctx context.Context, p *scan, steps []Step) error {
	if p.keepsOrigins == nil && len(steps) > 0 {
		known, err := s.allKnowOrigins(ctx)
		if err != nil {
			return err
		}
		p.keepsOrigins = &known
	}
	for _, step := range steps {
		for _, d := range step.Here.GetMoveHere().GetDocuments() {
			if !*p.keepsOrigins {
				d.OriginShard, d.OriginOrdinal = "", 0
			}
		}
	}
	return nil
}

// allKnowOrigins reports whether the other shards are at command.OriginLevel. Only the migration's targets have to
// respond: a dead shard must not hold up a migration between others.
func (s *Shards) allKnowOrigins(ctx context.Context) (bool, error) {
	c := s.catalog()
	for _, name := range liveShards(c) {
		if name == s.o.Name {
			continue
		}
		level, err := s.fetchLevel(ctx, name)
		switch {
		case err != nil && slices.Contains(migrationTargets(c, s.o.Name), name):
			return false, err
		case err == nil && level < command.OriginLevel:
			return false, nil
		}
	}
	return true, nil
}
