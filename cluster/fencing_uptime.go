package cluster

import (
	"sync"
	"time"
)

// maxLeaderGap is the longest time without a leader that doesn't reset the leader uptime, in election timeouts. An
// election takes less.
const maxLeaderGap = 3

// leaderless is the leader uptime of a cluster that has no leader now.
const leaderless = -time.Millisecond

// leaderUptime tracks how long this node's cluster has continuously had a leader, whichever node that was. A
// restarted node learns the uptime from the other members, so it is reset only if the cluster had no leader. In JSON
// it is called led_ms.
type leaderUptime struct {
	gap time.Duration

	mu    sync.Mutex // guards the fields below; a leaf
	since time.Time
	last  time.Time // when a leader was last confirmed
}

// observe records that the cluster has a leader now. known is the uptime that another member reported, or 0.
func (t *leaderUptime) observe(known time.Duration) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.last) > t.gap { // as far as this node knows, the cluster was without a leader
		t.since = now
	}
	t.last = now
	if since := now.Add(-known); since.Before(t.since) {
		t.since = since
	}
}

// duration returns the uptime, or leaderless. Gaps up to maxLeaderGap don't count as interruptions.
func (t *leaderUptime) duration() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.last) > t.gap {
		return leaderless
	}
	return max(time.Since(t.since), time.Millisecond)
}
