package cluster

import (
	"sync"

	gometrics "github.com/hashicorp/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// hashicorp/raft reports to a global instance of go-metrics, so its metrics are those of the whole
// process: in a test, of all nodes.
//
// The tables map raft's names to ours, which begin with snipdb_cluster_raft_. Other metrics are
// ignored, because some names contain the name of a node.
type raftMetric struct{ key, name, help string }

// lostLeaderKey is Raft's name for the times that a node has lost its leader. succession counts there too.
const lostLeaderKey = "raft.transition.heartbeat_timeout"

var (
	raftCounters = []raftMetric{
		{"raft.state.candidate", "became_candidate_total", "Times this node stood for election."},
		{lostLeaderKey, "heartbeat_timeouts_total",
			"Times this node started an election because it had lost its leader."},
		{"raft.transition.leader_lease_timeout", "lease_timeouts_total",
			"Times this leader stepped down because it heard no quorum."},
	}
	// raft reports times in milliseconds.
	raftTimes = []raftMetric{
		{"raft.leader.lastContact", "leader_last_contact_seconds",
			"Time since a quorum was last in touch with the leader."},
		{"raft.replication.heartbeat", "heartbeat_seconds", "Time of one heartbeat, as the leader sees it."},
		{"raft.rpc.installSnapshot", "install_snapshot_seconds", "Time in which a follower installs a snapshot."},
	}
	raftShares = []raftMetric{
		{"raft.thread.main.saturation", "main_loop_saturation",
			"Share of the time in which raft's main loop is busy."},
		{"raft.thread.fsm.saturation", "fsm_loop_saturation",
			"Share of the time in which raft's state machine loop is busy."},
	}
)

// raftMetrics receives the metrics of hashicorp/raft.
type raftMetrics struct {
	gometrics.BlackholeSink
	counters map[string]prometheus.Counter
	samples  map[string]raftSample
	// replicate is observed by the transport. Raft's own measurement includes the time for which notices block.
	replicate prometheus.Histogram
}

type raftSample struct {
	prometheus.Histogram
	unit float64 // by which raft's values are multiplied
}

var processRaftMetrics = sync.OnceValue(func() *raftMetrics {
	const prefix = "snipdb_cluster_raft_"
	m := &raftMetrics{counters: map[string]prometheus.Counter{}, samples: map[string]raftSample{}}
	for _, c := range raftCounters {
		m.counters[c.key] = prometheus.NewCounter(prometheus.CounterOpts{Name: prefix + c.name, Help: c.help})
	}
	histograms := func(table []raftMetric, unit float64, buckets []float64) {
		for _, h := range table {
			opts := prometheus.HistogramOpts{Name: prefix + h.name, Help: h.help, Buckets: buckets}
			m.samples[h.key] = raftSample{prometheus.NewHistogram(opts), unit}
		}
	}
	seconds := prometheus.ExponentialBuckets(100e-6, 4, 10) // 100 µs to 26 s
	histograms(raftTimes, 1e-3, seconds)
	histograms(raftShares, 1, prometheus.LinearBuckets(0.1, 0.1, 10))
	m.replicate = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    prefix + "replicate_seconds",
		Help:    "Time of one AppendEntries, as the leader sees it.",
		Buckets: seconds,
	})
	config := gometrics.DefaultConfig("")
	config.EnableHostname = false
	config.EnableRuntimeMetrics = false
	_, _ = gometrics.NewGlobal(config, m) // it never fails
	return m
})

// registerRaftMetrics registers the metrics. nil registers nothing.
func registerRaftMetrics(registerer prometheus.Registerer) {
	m := processRaftMetrics()
	if registerer == nil {
		return
	}
	for _, c := range m.counters {
		registerer.MustRegister(c)
	}
	for _, s := range m.samples {
		registerer.MustRegister(s.Histogram)
	}
	registerer.MustRegister(m.replicate)
}

// IncrCounter implements gometrics.MetricSink.
func (m *raftMetrics) IncrCounter(key []string, value float32) {
	m.IncrCounterWithLabels(key, value, nil)
}

// IncrCounterWithLabels implements gometrics.MetricSink. It ignores the labels.
func (m *raftMetrics) IncrCounterWithLabels(key []string, value float32, _ []gometrics.Label) {
	if c, ok := lookUpMetric(m.counters, key); ok && value >= 0 {
		c.Add(float64(value))
	}
}

// AddSample implements gometrics.MetricSink.
func (m *raftMetrics) AddSample(key []string, value float32) {
	m.AddSampleWithLabels(key, value, nil)
}

// AddSampleWithLabels implements gometrics.MetricSink. It ignores the labels.
func (m *raftMetrics) AddSampleWithLabels(key []string, value float32, _ []gometrics.Label) {
	if s, ok := lookUpMetric(m.samples, key); ok {
		s.Observe(float64(value) * s.unit)
	}
}

// lookUpMetric finds a metric by the parts of raft's name. It allocates nothing, because raft reports several metrics
// for each entry.
func lookUpMetric[M any](metrics map[string]M, key []string) (M, bool) {
	name := make([]byte, 0, 64)
	for i, part := range key {
		if i > 0 {
			name = append(name, '.')
		}
		name = append(name, part...)
	}
	metric, ok := metrics[string(name)]
	return metric, ok
}
