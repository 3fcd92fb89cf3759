package httpapi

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

// The results of the metric forwarded_total.
const (
	forwardAnswered = "answered"
	forwardNotSent  = "not_sent"
	forwardUnknown  = "unknown"
)

// metrics are the metrics of the HTTP API. All labels have a fixed set of values.
type metrics struct {
	duration    *prometheus.HistogramVec // by route, method and class of the status
	search      *prometheus.HistogramVec // by mode
	inFlight    *prometheus.GaugeVec     // by class
	waiting     *prometheus.GaugeVec     // by class
	received    *prometheus.CounterVec   // bytes, by class
	sent        *prometheus.CounterVec   // bytes, by class
	refused     *prometheus.CounterVec   // by gate and reason
	forwarded   *prometheus.CounterVec   // by result
	redirected  prometheus.Counter
	importLines *prometheus.CounterVec // by result
	importRetry prometheus.Counter
	bodyBytes   prometheus.Gauge
	connections prometheus.Gauge
	panics      prometheus.Counter
}

// durationBuckets range from a cached read to the longest deadline.
var durationBuckets = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60}

// newMetrics makes the metrics and registers them, if reg is not nil.
func newMetrics(reg prometheus.Registerer) *metrics {
	factory := promauto.With(prometheus.WrapRegistererWithPrefix("snipdb_httpapi_", reg))
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	gauge := func(name, help string) prometheus.Gauge {
		return factory.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	gauges := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return factory.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	durations := func(name, help string, labels ...string) *prometheus.HistogramVec {
		o := prometheus.HistogramOpts{Name: name, Help: help, Buckets: durationBuckets}
		return factory.NewHistogramVec(o, labels)
	}
	m := &metrics{
		duration: durations("request_duration_seconds",
			"Time from the end of a request's header to the end of its answer.", "route", "method", "status"),
		search:      durations("search_duration_seconds", "Time of a search, the wait for its consistency included.", "mode"),
		inFlight:    gauges("requests_in_flight", "Requests being served.", "class"),
		waiting:     gauges("requests_waiting", "Requests waiting for a free place of their class.", "class"),
		received:    counters("request_bytes_total", "Bytes of request bodies read.", "class"),
		sent:        counters("response_bytes_total", "Bytes of answers written.", "class"),
		refused:     counters("refused_total", "Requests refused by a gate before any work.", "gate", "reason"),
		forwarded:   counters("forwarded_total", "Writes forwarded to the leader: answered, not_sent, or unknown.", "result"),
		redirected:  counter("redirected_total", "Writes answered with a redirect to the leader."),
		importLines: counters("import_lines_total", "Lines of imports: applied, refused, or unknown.", "result"),
		importRetry: counter("import_retries_total", "Lines of imports retried because the node was overloaded."),
		bodyBytes:   gauge("body_memory_bytes", "Bytes of request bodies in memory."),
		connections: gauge("connections", "Open connections."),
		panics:      counter("panics_total", "Handlers that panicked."),
	}
	m.fill()
	return m
}

// forward counts a write that was forwarded to the leader, by its result.
func (m *metrics) forward(err error) {
	result := forwardAnswered
	switch {
	case errors.Is(err, contract.ErrNoLeader):
		result = forwardNotSent
	case err != nil && contract.Outcome(err) == contract.OutcomeUnknown:
		result = forwardUnknown
	}
	m.forwarded.WithLabelValues(result).Inc()
}

// fill creates the series at 0, because an alert sees no increase in a counter that
// appears with its first event. Durations are left out: there are too many.
func (m *metrics) fill() {
	overload := string(contract.Concurrency)
	for _, c := range []class{classRead, classWrite, classBulk, classFeed, classAdmin} {
		m.inFlight.WithLabelValues(string(c))
		m.waiting.WithLabelValues(string(c))
		m.refused.WithLabelValues(string(c), overload)
		m.refused.WithLabelValues(string(c), reasonDeadline)
	}
	for _, c := range []class{classRead, classWrite, classBulk, classFeed, classAdmin, classHealth} {
		m.received.WithLabelValues(string(c))
		m.sent.WithLabelValues(string(c))
	}
	m.refused.WithLabelValues(reasonConnections, overload)
	m.refused.WithLabelValues("body_memory", string(contract.MemoryLow))
	m.refused.WithLabelValues("rate", string(contract.RateLimited))
	m.refused.WithLabelValues("deadline", reasonDeadline)
	for _, result := range []string{forwardAnswered, forwardNotSent, forwardUnknown} {
		m.forwarded.WithLabelValues(result)
	}
	for _, result := range []string{"applied", "refused", "unknown"} {
		m.importLines.WithLabelValues(result)
	}
}
