package shards

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
)

// Nodes of other shards are chosen by the clients' rule, with the same constants. The manual describes it in
// reference/ROUTING.md.
const (
	// A node is slow if its latency exceeds slowFactor times that of the quickest node, plus slowMargin.
	slowFactor = 2
	slowMargin = 30 * time.Millisecond
	// probeDelay is how long a read waits before its node is probed, and between further probes.
	probeDelay = 500 * time.Millisecond
	// reviewInterval is how often a waiting read looks at the probes' results.
	reviewInterval = probeDelay / 5
	// nodeProbeTimeout is enough for a new TLS connection over a round trip of 300 ms.
	nodeProbeTimeout = 1500 * time.Millisecond
	// A measurement stands for probePauseFactor times as long as it took, and at least for minProbePause.
	probePauseFactor = 5
	minProbePause    = time.Second
	// failingLatency is the latency of a node that has failed an RPC or a probe.
	failingLatency = time.Hour
)

// latencies is what this node has measured of the nodes of another shard. Its methods do no I/O. Those that return
// nodes as due have marked them as being probed, so the caller must probe them.
type latencies struct {
	mu    sync.Mutex
	nodes map[string]*nodeLatency // by node id
}

// nodeLatency is the state of one node. The zero value counts as quick.
type nodeLatency struct {
	// latency is the time of the last probe, or of a quicker read since then.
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

// sort moves the failing nodes to the end and, except for a write, the slow ones before them. The others keep their
// order.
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

// inDoubt returns the nodes to probe beside a read at the node reader. For other RPCs, reader is nil.
func (l *latencies) inDoubt(nodes []*command.Member, reader *command.Member) (due []*command.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	quickest := l.quickest(nodes)
	for _, n := range nodes {
		state := l.of(n)
		// A suspect node is probed beside its next read, so that the probe waits for the same log index as that read.
		slowForReads := isSlow(state.latency, quickest) || state.suspect && n.GetNodeId() == reader.GetNodeId()
		doubted := state.latency == failingLatency || reader != nil && slowForReads
		if doubted && !state.probing && !time.Now().Before(state.nextProbe) {
			state.probing = true
			due = append(due, n)
		}
	}
	return due
}

// review decides whether a read that has waited for probeDelay should leave node n. It should if n has failed a probe
// within that time, and one of the others has passed one quickly.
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

// readEnded records a read at n, which is one of nodes. Its time includes the work, so it only bounds the latency.
func (l *latencies) readEnded(n *command.Member, nodes []*command.Member, begun time.Time, served bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := time.Since(begun)
	state := l.of(n)
	if served && !begun.Before(state.probedAt) { // a probe that has ended since then knows better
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
