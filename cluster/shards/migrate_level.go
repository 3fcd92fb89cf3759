package shards

import (
	"context"
	"math"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
)

// dropUnknownFields removes the documents' origins and times of renewal from migration steps, unless all shards have
// the format level for them. A target below that level can't store them.
func (s *Shards) dropUnknownFields(ctx context.Context, p *scan, steps []Step) error {
	if p.level == nil && len(steps) > 0 {
		level, err := s.lowestOtherLevel(ctx)
		if err != nil {
			return err
		}
		p.level = &level
	}
	for _, step := range steps {
		for _, d := range step.Here.GetMoveHere().GetDocuments() {
			if *p.level < command.OriginLevel {
				d.OriginShard, d.OriginOrdinal = "", 0
			}
			if *p.level < command.RenewalLevel {
				d.Document.RenewedMs = 0
			}
		}
	}
	return nil
}

// lowestOtherLevel returns the lowest format level of the other shards. Only the migration's targets have to respond: a
// dead shard must not hold up a migration between others.
func (s *Shards) lowestOtherLevel(ctx context.Context) (uint32, error) {
	c, lowest := s.catalog(), uint32(math.MaxUint32)
	for _, name := range liveShards(c) {
		if name == s.o.Name {
			continue
		}
		switch level, err := s.fetchLevel(ctx, name); {
		case err == nil:
			lowest = min(lowest, level)
		case slices.Contains(migrationTargets(c, s.o.Name), name):
			return 0, err
		}
	}
	return lowest, nil
}
