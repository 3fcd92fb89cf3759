package main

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
	// firstResponseTimeout is how long a command waits for the first response of any node, unless --timeout is given.
	firstResponseTimeout = 10 * time.Second
	// quietRetries is how long a request is retried before the user is told.
	quietRetries = time.Second
)

// retryMonitor tells the user why a request takes long, and ends the command early if no node responds at all.
type retryMonitor struct {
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
func (a *app) retrying(e client.RetryEvent) {
	p := &a.retries
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.Attempt == 1 {
		p.begin = time.Now()
		p.warned = false
	}
	if isResponse(e.Err) {
		p.keepWaiting = true
		p.refusedAt = time.Now()
	}
	mayGiveUp := !p.keepWaiting && p.giveUp != nil
	waited := time.Since(p.begin)
	if !p.warned && waited >= min(quietRetries, a.timeout/4) {
		p.warned = true
		limit := a.timeout
		if mayGiveUp {
			limit = min(limit, firstResponseTimeout)
		}
		fmt.Fprintf(a.stderr, "snipctl: %s: %s; trying again for up to %s\n", e.Endpoint, remote.Cause(e.Err), limit)
	}
	if !mayGiveUp || waited+e.Wait < firstResponseTimeout {
		return
	}
	// The next attempt would be too late. This request has had no response, but ask every endpoint before giving up.
	if reasons := a.whyUnreachable(context.Background()); reasons != "" {
		p.giveUp(&exitError{exitUnavailable, a.unreachableError(reasons)})
	} else {
		p.keepWaiting = true
	}
}

// isResponse reports whether an error is a node's response, and not a failure to reach the node.
func isResponse(err error) bool {
	var response *client.Error
	return errors.As(err, &response) && response.Status != 0
}

// responded records that a node has responded.
func (p *retryMonitor) responded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keepWaiting = true
}

func (p *retryMonitor) lastRefusal() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refusedAt
}

// whyUnreachable returns the connection errors of all endpoints, or "" if any endpoint responds, even with an error.
func (a *app) whyUnreachable(ctx context.Context) string {
	var reasons []string
	for _, v := range a.survey(ctx) {
		if v.err == nil || isResponse(v.err) {
			return ""
		}
		reasons = append(reasons, remote.Cause(v.err))
	}
	return strings.Join(reasons, "; ")
}

func (a *app) unreachableError(reasons string) error {
	return fmt.Errorf("no node answers at %s within %s (%s); start one, or name others with --endpoints",
		strings.Join(a.endpoints, ", "), min(a.timeout, firstResponseTimeout), reasons)
}
