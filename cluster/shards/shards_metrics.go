package shards

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// registerMetrics registers the metrics of this package. All are computed when they are scraped.
func (s *Shards) registerMetrics() {
	factory := promauto.With(s.o.Registerer)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "snipdb_shards_leaving_slots",
		Help: "Slots that move from this node's shard to others.",
	}, func() float64 { return float64(s.catalog.countSlots(s.o.Name).Leaving) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "snipdb_shards_catalog_age_seconds",
		Help: "How long ago the default shard last confirmed this node's copy of the catalog and the tokens; " +
			"0 in that shard.",
	}, func() float64 {
		age, _ := s.catalog.age(0)
		return age.Seconds()
	})
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "snipdb_shards_moved_documents_total",
		Help: "Documents that this node, as leader, has moved to other shards.",
	}, func() float64 {
		moved, _, _ := s.migration.progress()
		return float64(moved)
	})
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		// In this released name, "joint" stands for a cross-shard transaction.
		Name: "snipdb_shards_joint_wait_seconds",
		Help: "How long this leader has known of the oldest unfinished cross-shard transaction; 0: there is none.",
	}, func() float64 { return s.txns.oldestPending().Seconds() })
}
