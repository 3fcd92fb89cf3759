package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ErrGone means that a node no longer has what it kept of an earlier question.
var ErrGone = errors.New("the state of an earlier question is gone")

// Ask sends a question to a node of another shard, and returns the one that has answered. by is the node that keeps
// something of an earlier question; nil: any. The question must change nothing, because it goes on to the next node if
// one doesn't answer. Errors of package contract come back as such.
func (s *Shards) Ask(ctx context.Context, shard string, by *command.Member, question []byte) (
	answer []byte, _ *command.Member, err error,
) {
	f := s.remote(shard)
	if by == nil {
		return f.call(ctx, routeAsk, question, true)
	}
	answer, err = f.callNode(ctx, by, routeAsk, question)
	if takes, silent := f.classify(ctx, by, err); !takes || silent {
		err = fmt.Errorf("%w: %w", ErrGone, err)
	}
	return answer, by, err
}

// Keep keeps something for the next question of the same node, under a new id if that is 0. Take returns it, and nil if
// it is gone. Nobody else has it until it is kept again.
func (s *Shards) Keep(id uint64, state Kept) (uint64, error) { return s.views.put(id, state) }

// Take returns what was kept.
func (s *Shards) Take(id uint64) Kept { return s.views.take(id) }

// Release tells a node of another shard, soon, that it need not keep something any more.
func (s *Shards) Release(shard string, by *command.Member, id uint64) {
	s.remote(shard).release(by, id)
}

func (s *Shards) onAsk(ctx context.Context, question []byte) ([]byte, error) {
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	return g.Answer(ctx, question)
}

// With returns the shards that have documents of some owners, or all if there are none. While an owner's documents
// move, it returns all, because a joint write with them may have been decided in a third one.
func (s *Shards) With(collection string, owners []snippet.Owner) []string {
	all := dataShards(s.catalog())
	if len(owners) == 0 {
		return all
	}
	var names []string
	for _, o := range owners {
		if !s.ownerInOneShard(collection, o) {
			return all
		}
		name := shardOf(s.catalog(), command.Slot(collection, command.OwnerKey(o)))
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// ConsistencyIn returns what a client's read at this node means in a shard. Tell See the index of the answer.
func (s *Shards) ConsistencyIn(shard string, c contract.Consistency) contract.Consistency {
	c = s.Consistency(c)
	if shard != s.o.Name && c.Level == contract.Session {
		c.MinIndex = s.remote(shard).seenIndex.Load()
	}
	return c
}

// See notes the index of a shard's state that a client of this node gets to see. Its later reads see at least that.
func (s *Shards) See(shard string, index uint64) {
	if shard != s.o.Name {
		s.remote(shard).observe(index)
	}
}
