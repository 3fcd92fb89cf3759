package client

import (
	"slices"
	"time"
)

// This file chooses nodes by their measured latency, and does no I/O. The rule is in the manual's reference/ROUTING.md.
// The Python and TypeScript clients have the same constants.
const (
	// A node is slow if its latency exceeds slowFactor times that of the quickest node, plus slowMargin.
	slowFactor = 2
	slowMargin = 30 * time.Millisecond
	// probeTimeout is enough for a new TLS connection over a round trip of 300 ms.
	probeTimeout = 1500 * time.Millisecond
	// A measurement stands for pauseFactor times as long as it took, within these bounds.
	pauseFactor = 5
	minPause    = time.Second
	maxPause    = 30 * time.Second

	// These two latencies rank below all measured ones. A failing node has failed a request or is not ready, and a
	// silent node has not responded to its probe.
	failing = time.Hour
	silent  = 100 * time.Hour
)

// health is what the client has measured of a node. The zero value counts as quick.
type health struct {
	// latency is the time of the last probe, or of a quicker request since then.
	latency time.Duration
	// suspect is set after a slow read. Only a probe can tell whether the node or the query was slow.
	suspect bool
	// failingUntil is the time before which a good probe doesn't bring the node back.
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

// serves reports whether the node may get a write, or else a read.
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
		// A suspect node is probed beside its next read, so that the probe waits for the same log index as that read.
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

// untried reports whether there is a node that is not in tried. A silent node counts only with evenSilent.
func (p *pool) untried(write bool, tried map[*endpoint]bool, evenSilent bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.list, func(e *endpoint) bool {
		return e.serves(write) && !tried[e] && (evenSilent || e.latency < silent)
	})
}

// review decides whether a request that has waited for e for at least probeDelay should leave e. It should if e has
// failed a probe within that time, and another node has passed one quickly. The caller must probe the nodes in due.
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

// probed records the result of a probe: its time, or failing, or silent.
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

// served records the time of a request that the node has served. That time includes the work, so it is only an upper
// bound of the latency.
func (p *pool) served(e *endpoint, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(e.probedAt) < took {
		return // a probe has ended since the request began, and knows better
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
	// Probes miss some faults: a proxy may respond to them itself, and an older node doesn't report its lag.
	if wasted > 0 && e.probeResult < failing {
		e.failingUntil = time.Now().Add(pauseAfter(wasted))
	}
	if p.leader == e {
		p.leader = nil
	}
}
