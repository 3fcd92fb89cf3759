package transport

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/contract"
)

// The reasons of a refusal that are not of package contract.
const (
	reasonConnections = "connections"
	reasonDeadline    = "deadline"
)

// Metrics count the connections, the requests in the gates, and the refusals. All labels have a fixed set of values.
type Metrics struct {
	inFlight    *prometheus.GaugeVec   // by class
	waiting     *prometheus.GaugeVec   // by class
	refused     *prometheus.CounterVec // by gate and reason
	bodyBytes   prometheus.Gauge
	connections prometheus.Gauge

	// The series of refused that belong to no class.
	noMemory, overRate, expired prometheus.Counter
}

// NewMetrics makes the metrics. Their series exist from the start, because an alert sees no increase in a counter that
// appears with its first event. NewGate adds those of its class.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	factory := promauto.With(reg)
	gauge := func(name, help string) prometheus.Gauge {
		return factory.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	gauges := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return factory.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	m := &Metrics{
		inFlight: gauges("requests_in_flight", "Requests being served.", "class"),
		waiting:  gauges("requests_waiting", "Requests waiting for a free place of their class.", "class"),
		refused: factory.NewCounterVec(
			prometheus.CounterOpts{Name: "refused_total", Help: "Requests refused by a gate before any work."},
			[]string{"gate", "reason"}),
		bodyBytes:   MemoryGauge(reg),
		connections: gauge("connections", "Open connections."),
	}
	m.refused.WithLabelValues(reasonConnections, string(contract.Concurrency))
	m.noMemory = m.refused.WithLabelValues("body_memory", string(contract.MemoryLow))
	m.overRate = m.refused.WithLabelValues("rate", string(contract.RateLimited))
	m.expired = m.refused.WithLabelValues("deadline", reasonDeadline)
	return m
}

// MemoryGauge returns the gauge of the requests' memory. All callers with the same registry get the same gauge, because
// httpapi.MeterPeerReads needs it before the server exists. reg may be nil.
func MemoryGauge(reg prometheus.Registerer) prometheus.Gauge {
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "body_memory_bytes",
		Help: "Bytes of request bodies in memory, raw and decoded, and of rows read.",
	})
	if reg == nil {
		return gauge
	}
	err := reg.Register(gauge)
	if registered, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		return registered.ExistingCollector.(prometheus.Gauge)
	}
	if err != nil {
		panic(err) // another metric has this name; promauto would panic too
	}
	return gauge
}

// CountRate counts a write's error if the write exceeded a rate limit.
func (m *Metrics) CountRate(err error) {
	if OverRate(err) > 0 {
		m.overRate.Inc()
	}
}

// CountExpired counts a write whose deadline passed before it was proposed.
func (m *Metrics) CountExpired() { m.expired.Inc() }

// CountOverload counts a request that was refused outside of the gate of its class, because there are too many.
func (m *Metrics) CountOverload(class string) {
	m.refused.WithLabelValues(class, string(contract.Concurrency)).Inc()
}
