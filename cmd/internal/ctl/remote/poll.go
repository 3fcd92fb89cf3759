package remote

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// The pauses between the polls of a task are a quarter of the time that it has taken so far, within these bounds.
const (
	shortestPoll = 2 * time.Millisecond
	longestPoll  = 500 * time.Millisecond
)

// Poller paces the polls of one task, so that the end of a short task is seen at once, and a long one costs the nodes
// little. Its zero value is ready for use.
type Poller struct{ began time.Time }

// Pause waits until the next poll is due. It returns false if ctx has ended.
func (p *Poller) Pause(ctx context.Context) bool {
	if p.began.IsZero() {
		p.began = time.Now()
	}
	return contract.Pause(ctx, min(max(time.Since(p.began)/4, shortestPoll), longestPoll))
}

// IsSlow reports whether the task has taken long enough that its progress is worth a line after each poll.
func (p *Poller) IsSlow() bool { return !p.began.IsZero() && time.Since(p.began) > 2*longestPoll }
