package shards

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// shownIDs is how many documents of a joint write are named in the log.
	shownIDs = 20
	// renewedFrom is how far behind the end of its old log a recovered shard goes on, at least (cluster.Recover).
	renewedFrom = 1 << 40
)

// A recovery or a restore of one shard loses the end of its log, and with it parts of joint writes that other shards
// have applied. Their leaders name these, from their own logs.

// watchLosses looks for recovered shards until the context ends.
func (s *Shards) watchLosses(ctx context.Context) {
	seen := ends(s.catalog())
	for contract.Pause(ctx, lookEvery) {
		now := ends(s.catalog())
		for name, end := range now {
			if g, err := s.own(); err == nil && g.Leader().Self && name != s.o.Name && end != seen[name] {
				s.nameLosses(g, name, end)
			}
		}
		seen = now
	}
}

// ends returns where the logs of shards ended that were recovered.
func ends(c *command.Catalog) map[string]uint64 {
	all := map[string]uint64{}
	for _, one := range c.GetShards() {
		if one.GetEndIndex() != 0 {
			all[one.GetName()] = one.GetEndIndex()
		}
	}
	return all
}

// nameLosses logs the joint writes that are here, but of which a shard has lost what came after an entry.
func (s *Shards) nameLosses(g Group, shard string, end uint64) {
	lost := map[string]bool{}
	documents := map[string][]string{} // by joint write
	moved := map[string]bool{}         // joint writes that moved documents to the shard
	gone := func(index uint64) bool { return index > end && index-end < renewedFrom }
	late := func(p *command.Position) bool { return p.GetShard() == shard && gone(p.GetIndex()) }
	err := g.Commands(func(c *command.Command) {
		switch {
		case c.GetPrepare().GetCommitShard() == shard:
			documents[c.GetPrepare().GetId()] = named(c.GetPrepare().GetMutations())
			moved[c.GetPrepare().GetId()] = c.GetPrepare().GetMutations()[0].GetMoveAway() != nil
		case gone(c.GetFinish().GetCommitRecordIndex()) && documents[c.GetFinish().GetId()] != nil:
			lost[c.GetFinish().GetId()] = true
		case c.GetCommit() != nil:
			var own []*command.Mutation
			for _, o := range c.GetCommit().GetOperations() {
				own = append(own, o.GetMutation())
			}
			if own[0].GetMoveHere() != nil {
				break // the recovered shard finds them here
			}
			documents[c.GetCommit().GetId()] = named(own)
			if slices.ContainsFunc(c.GetCommit().GetParts(), late) {
				lost[c.GetCommit().GetId()] = true
			}
		case slices.ContainsFunc(c.GetForget().GetAfter(), late):
			for _, id := range c.GetForget().GetIds() {
				lost[id] = documents[id] != nil
			}
		}
	})
	if err != nil {
		s.log.Warn("can't look for joint writes that a recovery has lost", "shard", shard, "error", err)
	}
	for id, is := range lost {
		if !is {
			continue
		}
		ids, shown := documents[id], shownIDs
		what := "a write in several shards may be only half there, because one was recovered: compare these " +
			"documents with those that were written together with them"
		if moved[id] {
			what = "documents have moved to a shard that was recovered just after that, and may be lost: " +
				"write them again"
			shown = len(ids)
		}
		s.log.Error(what, "recovered", shard, "documents", ids[:min(len(ids), shown)], "count", len(ids), "joint", id)
	}
}

// named returns what mutations change, as collection/id.
func named(mutations []*command.Mutation) []string {
	out := []string{}
	for _, m := range mutations {
		if m == nil {
			continue
		}
		ids := slices.Clone(m.GetDeleteDocuments().GetIds())
		for _, f := range append(m.GetDeleteDocuments().GetDocuments(), m.GetPatchDocuments().GetDocuments()...) {
			ids = append(ids, f.GetId())
		}
		for _, moved := range m.GetMoveAway().GetIds() {
			ids = append(ids, moved.GetId())
		}
		if id := m.DocumentID(); id != "" || len(ids) == 0 {
			ids = append(ids, id)
		}
		for _, id := range ids {
			out = append(out, m.GetCollection()+"/"+id)
		}
	}
	return out
}
