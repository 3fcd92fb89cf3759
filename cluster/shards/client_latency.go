package shards

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
)

// A node chooses among another shard's nodes by the same rule and constants that clients use to choose a node. The
// manual describes the rule in NETWORK.md.
const (
	// A node is slow if its latency exceeds slowFactor times the quickest node's latency, plus slowMargin.
	slowFactor = 2
	slowMargin = 30 * time.Millisecond
	// probeDelay is how long a read waits before its node is probed, and between further probes.
	probeDelay = 500 * time.Millisecond
	// reviewInterval is how often a waiting read looks at the probes' results.
	reviewInterval = probeDelay / 5
	// nodeProbeTimeout is enough for a new TLS connection over a round trip of 300 ms.
	nodeProbeTimeout = 1500 * time.Millisecond
	// After a successful probe, the next one waits for probePauseFactor times the probe's duration, and at least for
	// minProbePause.
	probePauseFactor = 5
	minProbePause    = time.Second
	// failingLatency is the latency of a node that has failed an RPC or a probe.
	failingLatency = time.Hour
)

// latencies holds this node's measurements of another shard's nodes. Its methods do no I/O. A method with the result
// due has already marked those nodes as being probed, so the caller must probe them.
type latencies struct {
	mu    sync.Mutex
	nodes map[string]*nodeLatency // by node id
}

// nodeLatency is the state of one node. The zero value counts as quick.
type nodeLatency struct {
	// latency is the duration of the last probe, or of a later read if that was quicker.
	latency time.Duration
	// suspect is set after a slow read. Only a probe can tell whether the node or the query was slow.
	suspect bool
	// failedAt is the time of the last failed RPC. It orders the nodes if all are failing.
	failedAt time.Time

	probing     bool
	probeResult time.Duration
	probedAt    time.Time
	nextProbe   time.Time
}

func isSlow(latency, quickest time.Duration) bool { return latency > slowFactor*quickest+slowMargin }

// of returns the state of a node. l.mu must be held.
func (l *latencies) of(n *command.Member) *nodeLatency {
	if l.nodes == nil {
		l.nodes = map[string]*nodeLatency{}
	}
	state := l.nodes[n.GetNodeId()]
	if state == nil {
		state = &nodeLatency{}
		l.nodes[n.GetNodeId()] = state
	}
	return state
}

// quickest returns the lowest latency among the nodes. l.mu must be held.
func (l *latencies) quickest(nodes []*command.Member) time.Duration {
	lowest := failingLatency
	for _, n := range nodes {
		lowest = min(lowest, l.of(n).latency)
	}
	return lowest
}

// sort puts the quick nodes first, in their present order, then the slow nodes, and then the failing ones. For a write,
// only the failing nodes move, so that a slow leader stays first.
func (l *latencies) sort(nodes []*command.Member, write bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	quickest := l.quickest(nodes)
	rank := func(state *nodeLatency) time.Duration {
		if state.latency == failingLatency || !write && isSlow(state.latency, quickest) {
			return state.latency
		}
		return 0
	}
	slices.SortStableFunc(nodes, func(a, b *command.Member) int {
		x, y := l.of(a), l.of(b)
		if x.latency == failingLatency && y.latency == failingLatency {
			return x.failedAt.Compare(y.failedAt)
		}
		return cmp.Compare(rank(x), rank(y))
	})
}

// inDoubt returns the nodes that are due for a probe while an RPC is sent: failing nodes and, for a read, slow ones.
// reader is the node that gets the read, or nil if the RPC is not a read.
func (l *latencies) inDoubt(nodes []*command.Member, reader *command.Member) (due []*command.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	quickest := l.quickest(nodes)
	for _, n := range nodes {
		state := l.of(n)
		// A suspect node is probed in parallel with its next read, so that both wait for the same log index.
		slowForReads := isSlow(state.latency, quickest) || state.suspect && n.GetNodeId() == reader.GetNodeId()
		doubted := state.latency == failingLatency || reader != nil && slowForReads
		if doubted && !state.probing && !time.Now().Before(state.nextProbe) {
			state.probing = true
			due = append(due, n)
		}
	}
	return due
}

// review decides whether a read that has waited for probeDelay should give up on node n. leave is true if, within the
// last probeDelay, n has failed a probe and another node has passed a probe quickly.
func (l *latencies) review(n *command.Member, others []*command.Member) (leave bool, due []*command.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	hasFreshProbe := func(node *command.Member) bool {
		state := l.of(node)
		fresh := time.Since(state.probedAt) < probeDelay
		if !fresh && !state.probing {
			state.probing = true
			due = append(due, node)
		}
		return fresh
	}
	if !hasFreshProbe(n) || l.of(n).probeResult < failingLatency {
		return false, due
	}
	for _, other := range others {
		if hasFreshProbe(other) && isSlow(nodeProbeTimeout, l.of(other).probeResult) {
			leave = true
		}
	}
	return leave, due
}

// probed records how long a probe took, and whether the node has passed it.
func (l *latencies) probed(n *command.Member, took time.Duration, passed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	pause := max(probePauseFactor*took, minProbePause)
	if !passed {
		took = failingLatency
		pause = minProbePause
	}
	now := time.Now()
	state := l.of(n)
	*state = nodeLatency{
		latency: took, failedAt: state.failedAt, probeResult: took, probedAt: now, nextProbe: now.Add(pause),
	}
}

// readEnded records the duration of a read at n, which is one of nodes. The duration includes running the query, so it
// is only an upper bound of the node's latency.
func (l *latencies) readEnded(n *command.Member, nodes []*command.Member, begun time.Time, served bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := time.Since(begun)
	state := l.of(n)
	if served && !begun.Before(state.probedAt) { // don't override a probe that ended after the read began
		state.latency = min(state.latency, took)
	}
	state.suspect = state.suspect || isSlow(took, l.quickest(nodes))
}

// failed records that a node has refused an RPC or has not responded.
func (l *latencies) failed(n *command.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.of(n)
	state.failedAt = time.Now()
	if state.latency < failingLatency {
		state.latency = failingLatency
		state.nextProbe = state.failedAt.Add(minProbePause)
	}
}
