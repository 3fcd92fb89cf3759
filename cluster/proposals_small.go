package cluster

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// Small writes: the commands that pass the storage's pressure within an allowance (admission/allowance.go).

// maxSmallBytes is the size of the largest small command, or of its request's body. It has room for a turn of a chat
// with a vector as JSON.
const maxSmallBytes = 64 << 10

// isSmall reports whether a write of that size may use the allowance. An import's lines are bulk work however short
// they are. So are the node's own commands, such as an embedder's vectors, for which no client names a collection.
func isSmall(w contract.Write, bytes int64) bool {
	return w.Collection != "" && !w.Line && bytes <= maxSmallBytes
}

// addWaiter reports whether a write should wait for a stop of the storage to end, and counts it if so.
func (p *proposals) addWaiter(w contract.Write, encoded []byte, deadline time.Time) bool {
	return isSmall(w, int64(len(encoded))) && p.replica.leads() && p.gate.AddWaiter(fair.Owner(w.Owner), deadline)
}

// awaitStorage holds a small write back while the storage has stopped, so that a short stop only delays it. left is how
// long its client still waits. A tenth of that remains for the refusal to arrive.
func (p *proposals) awaitStorage(ctx context.Context, left time.Duration) {
	// A node that no longer leads must say so at once, so that the write goes to the next leader.
	for end := time.Now().Add(left - left/10); p.gate.InShortStop() && p.replica.leads(); {
		pause := min(leaderPollInterval, time.Until(end))
		if pause <= 0 || !contract.Pause(ctx, pause) {
			return
		}
	}
}

// spendAllowance charges the proposals of the next entry that were admitted on the allowance. It refuses those that
// store more than their clients have left, and returns the others.
func (p *proposals) spendAllowance(batch []*proposal) []*proposal {
	var verdicts map[*proposal]verdict
	for _, pr := range batch {
		if !pr.onAllowance {
			continue
		}
		err := p.gate.SpendAllowance(pr.client, pr.collection, max(pr.storedBytes, pr.size))
		if err == nil {
			continue
		}
		if verdicts == nil {
			verdicts = map[*proposal]verdict{}
		}
		verdicts[pr] = refusal(err)
	}
	if verdicts == nil {
		return batch
	}
	return p.withdraw(verdicts)
}
