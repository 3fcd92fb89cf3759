package httpapi

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// The results of the metric forwarded_total.
const (
	forwardAnswered = "answered"
	forwardNotSent  = "not_sent"
	forwardUnknown  = "unknown"
)

// metrics are the metrics of the HTTP API. All labels have a fixed set of values.
type metrics struct {
	*transport.Metrics
	duration    *prometheus.HistogramVec // by route, method and class of the status
	search      *prometheus.HistogramVec // by mode
	received    *prometheus.CounterVec   // bytes, by class
	sent        *prometheus.CounterVec   // bytes, by class
	forwarded   *prometheus.CounterVec   // by result
	redirected  prometheus.Counter
	importLines *prometheus.CounterVec // by result
	importRetry prometheus.Counter
	panics      prometheus.Counter
}

// durationBuckets range from a cached read to the longest deadline.
var durationBuckets = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60}

// withPrefix returns the registerer for this package's metrics. reg may be nil.
func withPrefix(reg prometheus.Registerer) prometheus.Registerer {
	return prometheus.WrapRegistererWithPrefix("snipdb_httpapi_", reg)
}

// newMetrics makes the metrics and registers them, if reg is not nil.
func newMetrics(reg prometheus.Registerer) *metrics {
	factory := promauto.With(withPrefix(reg))
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	durations := func(name, help string, labels ...string) *prometheus.HistogramVec {
		o := prometheus.HistogramOpts{Name: name, Help: help, Buckets: durationBuckets}
		return factory.NewHistogramVec(o, labels)
	}
	m := &metrics{
		Metrics: transport.NewMetrics(withPrefix(reg)),
		duration: durations("request_duration_seconds",
			"Time from the end of a request's header to the end of its answer.", "route", "method", "status"),
		search:      durations("search_duration_seconds", "Time of a search, the wait for its consistency included.", "mode"),
		received:    counters("request_bytes_total", "Bytes of request bodies read.", "class"),
		sent:        counters("response_bytes_total", "Bytes of answers written.", "class"),
		forwarded:   counters("forwarded_total", "Writes forwarded to the leader: answered, not_sent, or unknown.", "result"),
		redirected:  counter("redirected_total", "Writes answered with a redirect to the leader."),
		importLines: counters("import_lines_total", "Lines of imports: applied, refused, or unknown.", "result"),
		importRetry: counter("import_retries_total", "Lines of imports retried because the node was overloaded."),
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
	for _, c := range []class{classRead, classWrite, classBulk, classFeed, classEmbed, classAdmin, classHealth} {
		m.received.WithLabelValues(string(c))
		m.sent.WithLabelValues(string(c))
	}
	for _, result := range []string{forwardAnswered, forwardNotSent, forwardUnknown} {
		m.forwarded.WithLabelValues(result)
	}
	for _, result := range []string{"applied", "refused", "unknown"} {
		m.importLines.WithLabelValues(result)
	}
}
