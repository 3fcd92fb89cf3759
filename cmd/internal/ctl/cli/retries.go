package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
)

const (
	// FirstResponseTimeout is how long a command waits for the first response of any node, unless --timeout is given.
	FirstResponseTimeout = 10 * time.Second
	// quietRetries is how long a request is retried before the user is told.
	quietRetries = time.Second
)

// RetryMonitor tells the user why a request takes long, and ends the command early if no node responds at all.
type RetryMonitor struct {
	mu     sync.Mutex // guards what follows
	begin  time.Time  // when the current request first failed
	warned bool
	// keepWaiting is set once a node has responded. From then on, only --timeout limits a request.
	keepWaiting bool
	// refusedAt is when a node last responded with an error that is retried.
	refusedAt time.Time
	// giveUp cancels the command. It is nil if the user has set --timeout.
	giveUp context.CancelCauseFunc
}

// retrying is the client's OnRetry hook.
func (s *Session) retrying(e client.RetryEvent) {
	m := &s.Retries
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.Attempt == 1 {
		m.begin = time.Now()
		m.warned = false
	}
	if isResponse(e.Err) {
		m.keepWaiting = true
		m.refusedAt = time.Now()
	}
	mayGiveUp := !m.keepWaiting && m.giveUp != nil
	waited := time.Since(m.begin)
	if !m.warned && waited >= min(quietRetries, s.Timeout/4) {
		m.warned = true
		limit := s.Timeout
		if mayGiveUp {
			limit = min(limit, FirstResponseTimeout)
		}
		fmt.Fprintf(s.Stderr, "snipctl: %s: %s; trying again for up to %s\n", e.Endpoint, remote.Cause(e.Err), limit)
	}
	if !mayGiveUp || waited+e.Wait < FirstResponseTimeout {
		return
	}
	// The next attempt would be too late. This request has had no response, but ask every endpoint before giving up.
	if reasons := s.whyUnreachable(context.Background()); reasons != "" {
		m.giveUp(Unavailable(s.unreachableError(reasons)))
	} else {
		m.keepWaiting = true
	}
}

// isResponse reports whether an error is a node's response, and not a failure to reach the node.
func isResponse(err error) bool {
	var response *client.Error
	return errors.As(err, &response) && response.Status != 0
}

// Responded records that a node has responded.
func (m *RetryMonitor) Responded() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keepWaiting = true
}

// LastRefusal returns when a node last responded with an error that is retried.
func (m *RetryMonitor) LastRefusal() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refusedAt
}

// whyUnreachable returns the connection errors of all endpoints, or "" if any endpoint responds, even with an error.
func (s *Session) whyUnreachable(ctx context.Context) string {
	var reasons []string
	for _, v := range s.Survey(ctx) {
		if v.Err == nil || isResponse(v.Err) {
			return ""
		}
		reasons = append(reasons, remote.Cause(v.Err))
	}
	return strings.Join(reasons, "; ")
}

func (s *Session) unreachableError(reasons string) error {
	return fmt.Errorf("no node answers at %s within %s (%s); start one, or name others with --endpoints",
		strings.Join(s.Endpoints, ", "), min(s.Timeout, FirstResponseTimeout), reasons)
}

// Reach waits until one of the endpoints responds, even with an error. If none does, the error begins with consequence.
func (s *Session) Reach(ctx context.Context, consequence string) error {
	timeout := min(s.Timeout, FirstResponseTimeout)
	for begin := time.Now(); ; {
		reasons := s.whyUnreachable(ctx)
		if reasons == "" {
			s.Retries.keepWaiting = true // from now on, the command waits out restarts
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		if time.Since(begin) > timeout {
			return Unavailable(fmt.Errorf("%s: %w", consequence, s.unreachableError(reasons)))
		}
		time.Sleep(PollEvery)
	}
}

// PollEvery is the interval at which a command that waits for the cluster asks again.
const PollEvery = 50 * time.Millisecond
