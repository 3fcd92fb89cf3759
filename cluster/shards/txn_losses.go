package shards

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// maxLoggedIDs bounds the document ids that are logged for one lost transaction, except for a lost migration step.
	maxLoggedIDs = 20
	// recoveryIndexGap is the minimum gap between the last log index of a shard before a recovery and its first index
	// afterwards (see cluster.Recover). An index inside the gap belongs to a lost entry.
	recoveryIndexGap = 1 << 40
)

// Recovering or restoring a single shard loses the end of its log, and so may lose its parts of transactions that other
// shards have applied. This can't be repaired automatically. The leaders of the other shards search their own logs for
// such transactions, and log the documents for the operator.

// reportLossesLoop watches the catalog until ctx ends. On a leader, it calls reportLosses for each other shard that is
// newly recovered.
func (tx *transactions) reportLossesLoop(ctx context.Context) {
	seen := recoveryPoints(tx.catalog.current())
	for awaitTick(ctx, pollInterval) {
		now := recoveryPoints(tx.catalog.current())
		for name, end := range now {
			newlyRecovered := name != tx.o.Name && end != seen[name]
			if !newlyRecovered {
				continue
			}
			if g, err := tx.client.servingGroup(); err == nil && g.Leader().Self {
				tx.reportLosses(g, name, end)
			}
		}
		seen = now
	}
}

// recoveryPoints returns the last log index that each recovered shard has kept, by shard name.
func recoveryPoints(c *command.Catalog) map[string]uint64 {
	all := map[string]uint64{}
	for _, shard := range c.GetShards() {
		if shard.GetEndIndex() != 0 {
			all[shard.GetName()] = shard.GetEndIndex()
		}
	}
	return all
}

// reportLosses logs the transactions that this shard has applied and that the named shard has lost, because its log was
// cut off after index end. It can only find transactions that are still in this node's Raft log.
func (tx *transactions) reportLosses(g Group, shard string, end uint64) {
	lost := map[string]bool{}
	documents := map[string][]string{} // by transaction id
	moved := map[string]bool{}         // the transactions that migrated documents to the recovered shard
	lostIndex := func(index uint64) bool { return index > end && index-end < recoveryIndexGap }
	lostEntry := func(p *command.Position) bool { return p.GetShard() == shard && lostIndex(p.GetIndex()) }
	err := g.Commands(func(c *command.Command) {
		switch {
		case c.GetPrepare().GetCommitShard() == shard:
			// This shard was a participant, and the recovered one had the commit record. The Finish tells whether that
			// record is lost.
			documents[c.GetPrepare().GetId()] = documentNames(c.GetPrepare().GetMutations())
			moved[c.GetPrepare().GetId()] = c.GetPrepare().GetMutations()[0].GetMoveAway() != nil
		case lostIndex(c.GetFinish().GetCommitRecordIndex()) && documents[c.GetFinish().GetId()] != nil:
			lost[c.GetFinish().GetId()] = true
		case c.GetCommit() != nil:
			// This shard had the commit record, and the recovered one may have lost its Prepare.
			var own []*command.Mutation
			for _, o := range c.GetCommit().GetOperations() {
				own = append(own, o.GetMutation())
			}
			if own[0].GetMoveHere() != nil {
				break // a migration from the recovered shard loses nothing: the documents are here
			}
			documents[c.GetCommit().GetId()] = documentNames(own)
			if slices.ContainsFunc(c.GetCommit().GetParts(), lostEntry) {
				lost[c.GetCommit().GetId()] = true
			}
		case slices.ContainsFunc(c.GetForget().GetAfter(), lostEntry):
			// The recovered shard has lost its Finish or its Prepare. Either way its part is never applied: a part
			// that is prepared in the recovered state gets aborted, because the commit record is gone.
			for _, id := range c.GetForget().GetIds() {
				lost[id] = documents[id] != nil
			}
		}
	})
	if err != nil {
		tx.log.Warn("can't look for cross-shard transactions that a recovery has lost", "shard", shard, "error", err)
	}
	for id, isLost := range lost {
		if !isLost {
			continue
		}
		ids := documents[id]
		shown := maxLoggedIDs
		what := "a write in several shards may be only half there, because one was recovered: compare these " +
			"documents with those that were written together with them"
		if moved[id] {
			what = "documents have moved to a shard that was recovered just after that, and may be lost: " +
				"write them again"
			shown = len(ids)
		}
		tx.log.Error(what, "recovered", shard, "documents", ids[:min(len(ids), shown)], "count", len(ids), "txn", id)
	}
}

// documentNames returns the documents that mutations change, each as collection/id. The result is never nil.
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
			name := m.GetCollection() + "/" + snippet.DocumentID(id)
			if owner := snippet.KeyOwner(id); !owner.IsZero() {
				name += " of " + owner.Type + " " + owner.ID
			}
			out = append(out, name)
		}
	}
	return out
}
