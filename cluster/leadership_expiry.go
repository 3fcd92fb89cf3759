package cluster

import (
	"context"
	"time"
)

const (
	// expiryInterval is how often the leader checks for expired documents. Until they are deleted, reads filter them
	// out.
	expiryInterval = 5 * time.Second
	// maxExpireCommands bounds the delete commands of one check, so that the leader's other duties are not starved.
	maxExpireCommands = 20
)

// removeExpired deletes expired documents if expiryInterval has passed since lastCheck, and then updates lastCheck.
func (l *leadership) removeExpired(ctx context.Context, lastCheck *time.Time) {
	if l.expired == nil || !l.clock.compared.Load() || time.Since(*lastCheck) < expiryInterval {
		return
	}
	*lastCheck = time.Now()
	for range maxExpireCommands {
		earlier, _ := l.clock.timeRange()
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
