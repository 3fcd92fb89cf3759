package remote

import (
	"context"
	"time"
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
	select {
	case <-time.After(min(max(time.Since(p.began)/4, shortestPoll), longestPoll)):
		return true
	case <-ctx.Done():
		return false
	}
}

// IsSlow reports whether the task has taken long enough that its progress is worth a line after each poll.
func (p *Poller) IsSlow() bool { return !p.began.IsZero() && time.Since(p.began) > 2*longestPoll }
