package shards

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// activeTxnsResponse lists the transactions that a node is coordinating.
type activeTxnsResponse struct {
	IDs []string `json:"ids"`
}

func (tx *transactions) onActiveTxns(context.Context, *empty) (*activeTxnsResponse, error) {
	out := &activeTxnsResponse{}
	for id := range tx.coordinating.Range {
		out.IDs = append(out.IDs, id.(string))
	}
	return out, nil
}

// activeTxnsOf queries a coordinator once, and returns a function that reports whether it is still working on a
// transaction. An unknown or dead node works on none. A node that is alive but too slow to respond is assumed to work
// on all.
func (tx *transactions) activeTxnsOf(ctx context.Context, node string) func(id string) bool {
	out := &activeTxnsResponse{}
	if node == tx.o.NodeID {
		out, _ = tx.onActiveTxns(ctx, nil)
	} else if n, _ := findMember(tx.catalog.current(), node); n != nil {
		ctx, cancel := context.WithTimeout(ctx, maxSilence)
		defer cancel()
		err := tx.conns.CallJSON(ctx, n.GetRaftAddr(), node, routeActiveTxns, &empty{}, out)
		if err != nil && time.Since(tx.conns.Heard(n.GetRaftAddr(), node)) < maxSilence {
			return func(string) bool { return true }
		}
	}
	return func(id string) bool { return slices.Contains(out.IDs, id) }
}

// resolveOrphansLoop is the recovery protocol of the two-phase commit. It runs on every node, and acts on the shard's
// leader. A transaction is an orphan if the leader has seen it for orphanAfter and its coordinator is no longer working
// on it. The loop
//
//   - resolves each orphaned prepared part at its commit-record shard, and finishes it;
//   - finishes the participants of each orphaned commit record, and deletes the record;
//   - deletes abort records after abortRetention.
//
// Taking a live transaction for an orphan is safe, because the first of Resolve and Commit decides (invariant X5).
func (tx *transactions) resolveOrphansLoop(ctx context.Context) {
	since := map[string]time.Time{} // when this leader first saw each transaction, by id
	for awaitTick(ctx, tx.o.orphanAfter/4) {
		g, err := tx.client.servingGroup()
		if err != nil || !g.Leader().Self {
			since = nil // a node that leads again gives each coordinator the full time
			tx.pending.Store(nil)
			continue
		}
		seen := map[string]time.Time{}
		age := func(id string) time.Duration {
			now := time.Now() // a round can be long, and coordinate relies on no age being too high
			seen[id] = now
			if first, ok := since[id]; ok {
				seen[id] = first
			}
			return now.Sub(seen[id])
		}
		coordinators := map[string]func(id string) bool{}
		orphaned := func(node, id string) bool {
			if age(id) < tx.o.orphanAfter {
				return false
			}
			if coordinators[node] == nil {
				coordinators[node] = tx.activeTxnsOf(ctx, node)
			}
			return !coordinators[node](id)
		}
		unreachable := map[string]bool{} // shards that have failed in this round, and are skipped for the rest of it
		for _, p := range tx.o.State.PreparedParts() {
			if orphaned(p.Coordinator, p.ID) && !unreachable[p.CommitShard] {
				unreachable[p.CommitShard] = tx.resolvePart(ctx, p) != nil
			}
		}
		pending := maps.Clone(seen) // abort records are added to seen below, but nothing waits for them
		for _, record := range tx.o.State.CommitRecords() {
			if record.GetAbortIndex() != 0 {
				if age(record.GetId()) >= abortRetention*tx.o.orphanAfter {
					_ = tx.forget(ctx, &txn{id: record.GetId(), commitShard: tx.o.Name}, nil)
				}
				continue
			}
			reachable := !slices.ContainsFunc(record.GetParticipants(),
				func(shard string) bool { return unreachable[shard] })
			// orphaned comes first, because it also notes that the record has been seen.
			if orphaned(record.GetCoordinator(), record.GetId()) && reachable {
				if err := tx.finishCommitted(ctx, record); err != nil {
					for _, shard := range record.GetParticipants() {
						unreachable[shard] = true
					}
				}
			}
			pending[record.GetId()] = seen[record.GetId()]
		}
		since = seen
		tx.pending.Store(&pending)
	}
}

// oldestPending returns for how long this leader has known of the oldest unfinished transaction in its shard, or 0.
func (tx *transactions) oldestPending() time.Duration {
	var oldest time.Duration
	if pending := tx.pending.Load(); pending != nil {
		for _, since := range *pending {
			oldest = max(oldest, time.Since(since))
		}
	}
	return oldest
}

// awaitNoCommitRecords waits until this shard has had no commit record for twice orphanAfter, which gives the
// participants time to resolve their orphans here. After that no transaction needs this shard, so it can be drained and
// its nodes stopped. It returns false if ctx ends first.
func (tx *transactions) awaitNoCommitRecords(ctx context.Context) bool {
	committed := func(record *command.CommitRecord) bool { return record.GetAbortIndex() == 0 }
	for since := time.Now(); time.Since(since) < 2*tx.o.orphanAfter; {
		if slices.ContainsFunc(tx.o.State.CommitRecords(), committed) {
			since = time.Now()
		}
		if !contract.Pause(ctx, tx.o.orphanAfter/4) {
			return false
		}
	}
	return true
}

// resolvePart resolves an orphaned part that is prepared in this shard, and applies or discards it.
func (tx *transactions) resolvePart(ctx context.Context, p command.TxnPart) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	commitIndex, err := tx.resolve(ctx, p.CommitShard, p.ID)
	if err != nil {
		return err
	}
	tx.log.Warn("resolving an orphaned cross-shard transaction", "id", p.ID, "committed", commitIndex > 0)
	_, err = tx.finishPart(ctx, &txn{id: p.ID}, tx.o.Name, commitIndex)
	return err
}

// finishCommitted runs phase two for an orphaned commit record of this shard.
func (tx *transactions) finishCommitted(ctx context.Context, record *command.CommitRecord) error {
	index, _ := tx.o.State.Applied() // the record was read before, so it has been written by this index
	t := &txn{id: record.GetId(), commitShard: tx.o.Name, participants: record.GetParticipants()}
	after, err := tx.finishParts(ctx, t, index)
	if err != nil {
		return err
	}
	return tx.forget(ctx, t, after)
}
