package client

import (
	"slices"
	"time"
)

// This file chooses nodes by their measured latency, and does no I/O. The rule is in the manual's NETWORK.md.
// The Python and TypeScript clients have the same constants.
const (
	// A node is slow if its latency exceeds slowFactor times that of the quickest node, plus slowMargin.
	slowFactor = 2
	slowMargin = 30 * time.Millisecond
	// probeTimeout is enough for a new TLS connection over a round trip of 300 ms.
	probeTimeout = 1500 * time.Millisecond
	// After a successful probe, the client waits pauseFactor times the probe's duration before it probes that node
	// again. The pause is at least minPause and at most maxPause.
	pauseFactor = 5
	minPause    = time.Second
	maxPause    = 30 * time.Second

	// failing and silent are sentinel latencies, higher than any real one, so that such nodes are chosen last. A
	// failing node has failed a request or is not ready. A silent node has not responded to its probe.
	failing = time.Hour
	silent  = 100 * time.Hour
)

// health is what the client has measured of a node. The zero value counts as quick.
type health struct {
	// latency is the duration of the last probe, or of a later request if that was quicker.
	latency time.Duration
	// suspect is set after a slow read. Only a probe can tell whether the node or the query was slow.
	suspect bool
	// Until failingUntil, the node counts as failing even if it passes a probe.
	failingUntil time.Time

	probing     bool
	probeResult time.Duration
	probedAt    time.Time
	nextProbe   time.Time
}

func isSlow(latency, quickest time.Duration) bool { return latency > slowFactor*quickest+slowMargin }

func pauseAfter(took time.Duration) time.Duration {
	return min(max(pauseFactor*took, minPause), maxPause)
}

// serves reports whether the node may get a write (if write is true) or a read (if it is false). A node that was
// discovered rather than configured gets only writes.
func (e *endpoint) serves(write bool) bool { return write || !e.learned }

// quickest returns the lowest latency among the nodes that are not in tried. p.mu must be held.
func (p *pool) quickest(write bool, tried map[*endpoint]bool) time.Duration {
	lowest := silent
	for _, e := range p.list {
		if e.serves(write) && !tried[e] {
			lowest = min(lowest, e.latency)
		}
	}
	return lowest
}

// pick chooses the node for an attempt: for a write the leader if it is known, otherwise the next quick node that this
// call has not just tried. The caller must probe the nodes in due.
func (p *pool) pick(write bool, tried map[*endpoint]bool) (chosen *endpoint, due []*endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.leader; write && l != nil && !tried[l] && l.latency < failing {
		return l, nil
	}
	chosen = p.list[0]
	quickest := p.quickest(write, tried)
	for range p.list {
		p.next = (p.next + 1) % len(p.list)
		if e := p.list[p.next]; e.serves(write) && !tried[e] && !isSlow(e.latency, quickest) {
			chosen = e
			break
		}
	}
	if !p.hasOther(chosen, write) {
		return chosen, nil
	}
	for _, e := range p.list {
		// A node is suspect after a slow read. Probe it in parallel with its next read, so that the probe waits for the
		// same log index as the read, and shows whether the node is lagging.
		slowForReads := isSlow(e.latency, quickest) || e.suspect && e == chosen
		inDoubt := e.latency >= failing || !write && slowForReads
		wanted := !e.learned || write && e == p.leader
		if inDoubt && wanted && !e.probing && !time.Now().Before(e.nextProbe) {
			e.probing = true
			due = append(due, e)
		}
	}
	return chosen, due
}

// hasOther reports whether a request could go to another node than e. p.mu must be held.
func (p *pool) hasOther(e *endpoint, write bool) bool {
	return slices.ContainsFunc(p.list, func(other *endpoint) bool { return other != e && other.serves(write) })
}

// untried reports whether the request could go to a node that is not in tried. A node that didn't respond to its last
// probe counts only if evenSilent is true.
func (p *pool) untried(write bool, tried map[*endpoint]bool, evenSilent bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.list, func(e *endpoint) bool {
		return e.serves(write) && !tried[e] && (evenSilent || e.latency < silent)
	})
}

// review decides whether a request that has waited at least probeDelay for node e should be abandoned and sent to
// another node. leave is true if, within the last probeDelay, e has failed a probe and another node has passed one
// quickly. The caller must probe the nodes in due.
func (p *pool) review(e *endpoint, write bool, probeDelay time.Duration) (leave bool, due []*endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasOther(e, write) {
		return false, nil
	}
	hasFreshProbe := func(node *endpoint) bool {
		fresh := time.Since(node.probedAt) < probeDelay
		if !fresh && !node.probing {
			node.probing = true
			due = append(due, node)
		}
		return fresh
	}
	if !hasFreshProbe(e) || e.probeResult < failing {
		return false, due
	}
	for _, other := range p.list {
		if other.serves(write) && hasFreshProbe(other) && isSlow(probeTimeout, other.probeResult) {
			leave = true
		}
	}
	return leave, due
}

// probed records the result of a probe, which is its duration or one of the constants failing and silent.
func (p *pool) probed(e *endpoint, result time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	e.probing = false
	e.suspect = false
	e.probeResult = result
	e.probedAt = now
	e.nextProbe = now.Add(minPause)
	if result < failing {
		e.nextProbe = now.Add(pauseAfter(result))
	}
	e.latency = result
	if now.Before(e.failingUntil) {
		e.latency = max(result, failing)
	}
}

// served records the duration of a request that the node has served. The duration includes the node's work on the
// request, so it may lower the node's estimated latency, but never raises it.
func (p *pool) served(e *endpoint, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(e.probedAt) < took {
		// If a probe has finished since the request began, keep the probe's result, which is more up to date.
		return
	}
	e.latency = min(e.latency, took)
	e.failingUntil = time.Time{}
}

// waited records how long a read has waited for the node, with or without a response.
func (p *pool) waited(e *endpoint, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.suspect = e.suspect || isSlow(took, p.quickest(false, nil))
}

// failed records that the node has failed a request. wasted is how long the request waited until it timed out, or 0.
func (p *pool) failed(e *endpoint, wasted time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.latency < failing {
		e.latency = failing
		e.nextProbe = time.Now().Add(minPause)
	}
	// If a request timed out although the last probe was fine, avoid the node for a while, whatever further probes say.
	// Probes miss some faults: a proxy may answer them itself, and an older node doesn't report its lag.
	if wasted > 0 && e.probeResult < failing {
		e.failingUntil = time.Now().Add(pauseAfter(wasted))
	}
	if p.leader == e {
		p.leader = nil
	}
}
