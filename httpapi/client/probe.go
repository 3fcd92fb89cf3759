package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// requestProbeDelay is how long a request waits before its node is probed, and between further probes.
	requestProbeDelay = 500 * time.Millisecond
	// pollProbeDelay replaces requestProbeDelay for a long poll, which is expected to wait.
	pollProbeDelay = 3 * time.Second
	// reviewsPerDelay is how often a waiting request looks at the probes' results within that time.
	reviewsPerDelay = 5
	// maxLeaves is how often a call may leave a node. The request itself may be what makes the probes fail, as under a
	// limit of connections, and would then never get to its end.
	maxLeaves = 2
	// maxProbeBytes is how much of a probe's response is read, so that its connection can be reused.
	maxProbeBytes = 64 << 10
)

var errAbandoned = errors.New("the node is silent or not ready, and another node is ready")

// startProbes probes nodes in the background, with the consistency of r. Close cancels the probes.
func (c *core) startProbes(nodes []*endpoint, r *request) {
	for _, ep := range nodes {
		query := url.Values{}
		for _, name := range []string{wire.ParamConsistency, wire.ParamMinIndex, wire.ParamMaxStaleness} {
			if r.query.Has(name) {
				query.Set(name, r.query.Get(name))
			}
		}
		go func() { c.pool.probed(ep, c.probe(ep, query)) }()
	}
}

// probe returns how long a node takes to get ready for a read with that consistency, or failing, or silent.
func (c *core) probe(ep *endpoint, consistency url.Values) time.Duration {
	ctx, cancel := context.WithTimeout(c.ctx, probeTimeout)
	defer cancel()
	begun := time.Now()
	req, err := c.newRequest(ctx, ep, &request{method: http.MethodGet, path: "/readyz", query: consistency})
	if err != nil {
		return silent
	}
	resp, _, err := c.send(req)
	if err != nil {
		return silent
	}
	_, _ = io.CopyN(io.Discard, resp.Body, maxProbeBytes)
	_ = resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusBadRequest && len(consistency) > 0: // a node of an older release
		return c.probe(ep, nil)
	case resp.StatusCode >= http.StatusInternalServerError:
		return failing
	}
	return time.Since(begun)
}

// watch is the failure detector of one attempt. While the attempt waits, it has the node probed, and calls abandon if
// the request should go elsewhere. Call end with the attempt's failure, or nil, to record what the attempt has shown.
func (t *retryState) watch(ep *endpoint, abandon context.CancelCauseFunc) (end func(*failure)) {
	c, r := t.c, t.r
	mayLeave := r.repeatable() && t.leaves < maxLeaves
	var left atomic.Bool
	begun := time.Now()
	probeDelay := requestProbeDelay
	if r.isLongPoll() {
		probeDelay = pollProbeDelay
	}
	waiting, stop := context.WithCancel(context.Background())
	// Nearly every attempt ends before the timer fires, so the goroutine rarely starts.
	timer := time.AfterFunc(probeDelay, func() {
		for r.pin == "" && waiting.Err() == nil {
			leave, due := c.pool.review(ep, r.kind == kindWrite, probeDelay)
			c.startProbes(due, r)
			if leave && mayLeave && time.Since(t.begun) >= time.Duration(t.stayUntil.Load()) {
				left.Store(true)
				abandon(errAbandoned)
				return
			}
			sleep(waiting, probeDelay/reviewsPerDelay)
		}
	})
	return func(f *failure) {
		timer.Stop()
		stop()
		took := time.Since(begun)
		if f != nil {
			f.took = took
		}
		if f != nil && f.err.Status == 0 && left.Load() {
			t.leaves++
			f.err.Cause = errAbandoned // not every transport reports the cause of a cancellation
			f.timeout = false
		}
		served := f == nil || f.err.Status != 0 && f.err.Status < http.StatusInternalServerError
		if served && r.kind != kindNode { // a node that is behind still reports its own status at once
			c.pool.served(ep, took)
		}
		if r.kind == kindRead && !r.isLongPoll() {
			c.pool.waited(ep, took)
		}
	}
}

// progressed records that a result of an import has arrived, which proves more than a probe can.
func (t *retryState) progressed() { t.stayUntil.Store(int64(time.Since(t.begun) + probeTimeout)) }

func (r *request) isLongPoll() bool { return r.kind == kindRead && r.wait > 0 }
