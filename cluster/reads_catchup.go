package cluster

import (
	"sync"
	"time"
)

// A node has caught up if it applies the leader's commit index within maxCatchUpLag of learning that index. The limit
// isn't 0, because under steady writes a follower never has the newest entry.
const maxCatchUpLag = 2 * time.Second

// catchUp tracks whether this node has caught up since it was last away: stopped, installing a snapshot, or out of
// contact with a leader. A node that merely lags afterwards still counts as caught up. Otherwise a burst of writes
// would make all followers unready at once.
type catchUp struct {
	// maxSilence is how long a node may go without a successful read round before it counts as away.
	maxSilence time.Duration

	mu       sync.Mutex // guards the fields below
	answered time.Time  // when a round last succeeded
	awayAt   time.Time  // the last call of restart; read rounds that were sent earlier don't count
	done     bool
}

// restart notes that this node has to catch up again.
func (c *catchUp) restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awayAt = time.Now()
	c.done = false
}

// roundAnswered notes a successful round.
func (c *catchUp) roundAnswered(r *round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.answered.Sub(c.answered) > c.maxSilence {
		c.done = false
	}
	c.answered = r.answered
}

// roundApplied notes that this node has applied the commit index from a read round, and reports whether the node has
// caught up. An old round doesn't count, because the leader may have committed many entries since.
func (c *catchUp) roundApplied(r *round) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.sent.After(c.awayAt) && time.Since(r.answered) <= maxCatchUpLag {
		c.done = true
	}
	return c.done
}

// lastAnswer returns when a round has last succeeded, or the zero time.
func (c *catchUp) lastAnswer() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered
}

func (c *catchUp) isDone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.done && time.Since(c.answered) <= c.maxSilence
}
