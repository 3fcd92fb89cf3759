package cluster

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// expiryInterval is how often the leader checks for expired documents. Until they are deleted, reads filter them
	// out.
	expiryInterval = 5 * time.Second
	// maxExpireCommands bounds the delete commands of one check, so that a backlog leaves time for clients' writes.
	maxExpireCommands = 20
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
// Otherwise a steady flow of them would get a command for every few documents.
func (l *leadership) removeExpired(ctx context.Context) {
	earlier, _ := l.clock.timeRange()
	for range maxExpireCommands {
		deletion, err := l.expired(ctx, earlier.UnixMilli())
		if err != nil || deletion == nil {
			return
		}
		result, err := l.proposals.system(ctx, "delete expired documents", deletion)
		if err != nil || !result.GetOutcome().Applied() {
			return
		}
	}
}
