package shards

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// maxLoggedIDs is how many documents of a joint write are named in the log.
	maxLoggedIDs = 20
	// recoveryIndexGap is how far behind the end of its old log a recovered shard goes on, at least (cluster.Recover).
	recoveryIndexGap = 1 << 40
)

// A recovery or a restore of one shard loses the end of its log, and with it parts of joint writes that other shards
// have applied. Their leaders name these, from their own logs.

// reportLossesLoop looks for recovered shards until the context ends.
func (s *Shards) reportLossesLoop(ctx context.Context) {
	seen := recoveryPoints(s.catalog())
	for contract.Pause(ctx, pollInterval) {
		now := recoveryPoints(s.catalog())
		for name, end := range now {
			if g, err := s.servingGroup(); err == nil && g.Leader().Self && name != s.o.Name && end != seen[name] {
				s.reportLosses(g, name, end)
			}
		}
		seen = now
	}
}

// recoveryPoints returns where the logs of shards ended that were recovered.
func recoveryPoints(c *command.Catalog) map[string]uint64 {
	all := map[string]uint64{}
	for _, one := range c.GetShards() {
		if one.GetEndIndex() != 0 {
			all[one.GetName()] = one.GetEndIndex()
		}
	}
	return all
}

// reportLosses logs the joint writes that are here, but of which a shard has lost what came after an entry.
func (s *Shards) reportLosses(g Group, shard string, end uint64) {
	lost := map[string]bool{}
	documents := map[string][]string{} // by joint write
	moved := map[string]bool{}         // joint writes that moved documents to the shard
	lostIndex := func(index uint64) bool { return index > end && index-end < recoveryIndexGap }
	lostEntry := func(p *command.Position) bool { return p.GetShard() == shard && lostIndex(p.GetIndex()) }
	err := g.Commands(func(c *command.Command) {
		switch {
		case c.GetPrepare().GetCommitShard() == shard:
			documents[c.GetPrepare().GetId()] = documentNames(c.GetPrepare().GetMutations())
			moved[c.GetPrepare().GetId()] = c.GetPrepare().GetMutations()[0].GetMoveAway() != nil
		case lostIndex(c.GetFinish().GetCommitRecordIndex()) && documents[c.GetFinish().GetId()] != nil:
			lost[c.GetFinish().GetId()] = true
		case c.GetCommit() != nil:
			var own []*command.Mutation
			for _, o := range c.GetCommit().GetOperations() {
				own = append(own, o.GetMutation())
			}
			if own[0].GetMoveHere() != nil {
				break // the recovered shard finds them here
			}
			documents[c.GetCommit().GetId()] = documentNames(own)
			if slices.ContainsFunc(c.GetCommit().GetParts(), lostEntry) {
				lost[c.GetCommit().GetId()] = true
			}
		case slices.ContainsFunc(c.GetForget().GetAfter(), lostEntry):
			for _, id := range c.GetForget().GetIds() {
				lost[id] = documents[id] != nil
			}
		}
	})
	if err != nil {
		s.log.Warn("can't look for joint writes that a recovery has lost", "shard", shard, "error", err)
	}
	for id, isLost := range lost {
		if !isLost {
			continue
		}
		ids, shown := documents[id], maxLoggedIDs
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

// documentNames returns what mutations change, as collection/id.
func documentNames(mutations []*command.Mutation) []string {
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
