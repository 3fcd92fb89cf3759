package cluster

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// expiryInterval is how often the leader checks for expired documents. Until they are deleted, reads filter them
	// out.
	expiryInterval = 5 * time.Second
	// maxTombstoneCommands bounds the commands for tombstones in one check, because each of them lists all collections,
	// on every replica.
	maxTombstoneCommands = 20
	// maxExpiredUnderPressure and maxCostUnderPressure bound one check while the storage is under pressure: its
	// documents, and its cost in budgets of one entry. A bound on the commands would starve many collections with few
	// documents, because each needs a command of its own.
	maxExpiredUnderPressure = 20_000
	maxCostUnderPressure    = 20
	// expiryPressure is the storage's pressure from which those bounds hold. It is below the pressure at which the gate
	// begins to refuse clients' writes, so that the sweep gives way first.
	expiryPressure = 0.4
)

// sweep deletes expired documents until the context ends. It has a goroutine of its own, because on a busy cluster its
// commands take seconds, and ticks and promotions must not wait for them.
func (l *leadership) sweep(ctx context.Context) {
	if l.expired == nil {
		return
	}
	for wait := dutyEvery; contract.Pause(ctx, wait); {
		if !l.clock.compared.Load() {
			continue // a new leader compares its clock first, because it may be ahead
		}
		began := time.Now()
		l.removeExpired(ctx)
		wait = max(dutyEvery, expiryInterval-time.Since(began))
	}
}

// removeExpired deletes the documents that have expired by now. Those that expire meanwhile are left to the next check.
// Otherwise, while documents keep expiring, it would propose many commands that each delete only a few. It proposes one
// command at a time, so clients' writes wait for at most one. The check ends after expiryInterval, and the next check
// continues with any backlog.
func (l *leadership) removeExpired(ctx context.Context) {
	earlier, _ := l.clock.timeRange()
	// A collection refuses deletions while a cross-shard transaction locks it, which must not hold up the others.
	// refused has the collections that have done so since the last success.
	refused := map[string]bool{}
	documents := 0
	var spent command.Cost
	tombstoneCommands := 0
	for began := time.Now(); time.Since(began) < expiryInterval; {
		// These commands bypass the gate, so nothing else slows them down. Some always pass, because they free space.
		// Test the bounds before asking for the next command, because asking uses up a collection's turn.
		share := command.Cost{Memory: spent.Memory / maxCostUnderPressure, Work: spent.Work / maxCostUnderPressure}
		didMuch := documents >= maxExpiredUnderPressure || !share.FitsStep()
		if didMuch && l.isUnderPressure() {
			return
		}
		deletion, err := l.expired(ctx, earlier.UnixMilli())
		collection := deletion.GetMutation().GetCollection()
		if err != nil || deletion == nil || refused[collection] {
			return
		}
		cost := l.estimate(ctx, deletion, earlier.UnixMilli())
		spent.Memory += cost.Memory
		spent.Work += cost.Work
		result, err := l.proposals.system(ctx, "delete expired documents", deletion)
		switch {
		case err != nil:
			return
		case !result.GetOutcome().Applied():
			refused[collection] = true
		case deletion.GetRemoveTombstones() != nil:
			tombstoneCommands++
			// Tombstones are removed last, so the check ends with their backlog. If it went on, it would propose another
			// command for each few tombstones that have become due meanwhile.
			if !result.GetMore() || tombstoneCommands == maxTombstoneCommands {
				return
			}
		default:
			documents += len(deletion.GetMutation().GetDeleteDocuments().GetDocuments())
			clear(refused)
		}
	}
}

// estimate returns the cost of a command, or the zero cost if it is unknown. Proposing the command reports the error.
func (l *leadership) estimate(ctx context.Context, c *command.Command, ms int64) command.Cost {
	if l.proposals.costs == nil {
		return command.Cost{}
	}
	cost, _ := l.proposals.costs.Estimate(ctx, c, ms)
	return cost
}

// isUnderPressure asks the storage itself, because the gate reports pressure only once it refuses clients' writes.
func (l *leadership) isUnderPressure() bool {
	if l.pressure == nil {
		return false
	}
	pressure, _ := l.pressure()
	return pressure >= expiryPressure
}
