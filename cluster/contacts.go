package cluster

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// forgetSilence is how long after the last failed call a silent node is forgotten. Calls stop when this node loses the
// leadership or the other node is removed. It is longer than any pause between two calls of a leader.
const forgetSilence = 30 * time.Second

// contacts logs when a node has not answered Raft's calls for a while, and when it answers again.
// Raft would log every failed call.
type contacts struct {
	log     *slog.Logger
	timeout time.Duration // how long a node may be silent before it is logged

	mu     sync.Mutex // guards the maps
	silent map[raft.ServerID]*silentNode
	// answered has the end of each node's last call, if that has succeeded.
	answered map[raft.ServerID]time.Time
}

func newContacts(log *slog.Logger, timeout time.Duration) *contacts {
	return &contacts{
		log: log, timeout: timeout, silent: map[raft.ServerID]*silentNode{}, answered: map[raft.ServerID]time.Time{},
	}
}

// answers reports whether a node has answered within a few heartbeats. A call to a frozen node fails only much later.
func (c *contacts) answers(id raft.ServerID, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Sub(c.answered[id]) < c.timeout/2
}

type silentNode struct {
	since, last time.Time // the first and the last failed call
	calls       int
	logged      bool
}

// called notes the result of a call that began at start and has just ended.
func (c *contacts) called(id raft.ServerID, start, now time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.silent[id]
	if s != nil && now.Sub(s.last) > forgetSilence {
		delete(c.silent, id)
		s = nil
	}
	if err == nil {
		if s != nil && s.logged {
			c.log.Info("a node answers again", "peer", string(id),
				"silent_for", now.Sub(s.since).Round(time.Millisecond).String(), "failed_calls", s.calls)
		}
		delete(c.silent, id)
		c.answered[id] = now
		return
	}
	delete(c.answered, id)
	if s == nil {
		s = &silentNode{since: start}
		c.silent[id] = s
	}
	s.last = now
	s.calls++
	if !s.logged && now.Sub(s.since) >= c.timeout {
		s.logged = true
		c.log.Warn("a node does not answer", "peer", string(id), "error", err)
	}
}
