package peers

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	conns   *prometheus.GaugeVec   // kind raft|peer, direction in|out
	refused *prometheus.CounterVec // reason: a refusal's label, or busy, evicted, broken
}

func newMetrics(registerer prometheus.Registerer) *metrics {
	factory := promauto.With(registerer)
	m := &metrics{
		conns: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "snipdb_cluster_peer_connections",
			Help: "Open connections between this node and others.",
		}, []string{"kind", "direction"}),
		refused: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "snipdb_cluster_peer_connections_refused_total",
			Help: "Connections from other nodes that were refused, by reason.",
		}, []string{"reason"}),
	}
	// Every series exists from the start: a counter that appears with its first
	// event shows no increase.
	for _, k := range []kind{kindRaft, kindRequest} {
		m.conns.WithLabelValues(k.String(), "in")
		m.conns.WithLabelValues(k.String(), "out")
	}
	for _, label := range refusalLabels {
		m.refused.WithLabelValues(label)
	}
	for _, reason := range []string{"busy", "evicted", "broken"} {
		m.refused.WithLabelValues(reason)
	}
	return m
}
