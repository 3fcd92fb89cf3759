package embedder

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// What a call is for.
const (
	kindBatch = "batch"
	kindQuery = "query"
)

type metrics struct {
	texts   *prometheus.CounterVec
	calls   *prometheus.HistogramVec
	pending *prometheus.GaugeVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	factory := promauto.With(reg)
	return &metrics{
		texts: factory.NewCounterVec(prometheus.CounterOpts{Name: "snipdb_embedder_texts_total",
			Help: "Texts of snippets: embedded by this node's model, also for the leader; and on the leader: reused " +
				"from an equal text, stored with their vector, cut to the model's limit, refused by the model.",
		}, []string{"embedder", "result"}),
		calls: factory.NewHistogramVec(prometheus.HistogramOpts{Name: "snipdb_embedder_call_seconds",
			Help: "Calls of a model, for a batch of snippets or the query of a search, by result: " +
				"ok, refused (the input), failed.",
			Buckets: prometheus.ExponentialBuckets(0.005, 2, 14)}, []string{"embedder", "kind", "result"}),
		pending: factory.NewGaugeVec(prometheus.GaugeOpts{Name: "snipdb_embedder_pending_snippets",
			Help: "Snippets that wait for their vector, as the leader sees them; 0 on other nodes.",
		}, []string{"embedder"}),
	}
}

// begin shows an embedder's metrics before anything has happened.
func (m *metrics) begin(embedder string) {
	for _, result := range []string{"embedded", "reused", "stored", "cut", "refused"} {
		m.texts.WithLabelValues(embedder, result)
	}
	for _, kind := range []string{kindBatch, kindQuery} {
		for _, result := range []string{"ok", "refused", "failed"} {
			m.calls.WithLabelValues(embedder, kind, result)
		}
	}
	m.wait(embedder, 0)
}

func (m *metrics) text(embedder, result string, n int) {
	m.texts.WithLabelValues(embedder, result).Add(float64(n))
}

func (m *metrics) call(embedder, kind string, err error, took time.Duration) {
	result := "ok"
	if isRefused(err) {
		result = "refused"
	} else if err != nil {
		result = "failed"
	}
	m.calls.WithLabelValues(embedder, kind, result).Observe(took.Seconds())
}

func (m *metrics) wait(embedder string, snippets uint64) {
	m.pending.WithLabelValues(embedder).Set(float64(snippets))
}
