package node

import (
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
)

// Two Raft groups in one process have a database each. When one of them is closed, only its own metrics
// disappear.
func TestMetricsOfTwoGroups(t *testing.T) {
	shared, err := storage.NewShared(storage.Options{Profile: storage.Small})
	if err != nil {
		t.Fatal(err)
	}
	defer shared.Close()
	registry := prometheus.NewPedanticRegistry()
	stores := map[string]*storage.Store{}
	for _, group := range []string{"a", "b"} {
		dir, err := datadir.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		stores[group], err = storage.OpenStore(dir.State(), storage.Options{Profile: storage.Small}, shared)
		if err != nil {
			t.Fatal(err)
		}
		defer stores[group].Close()
		snapshots, err := snapshot.NewStore(dir.Snapshots(), snapshot.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if group == "a" {
			governor := memory.Start(0, stores[group], memory.Budget{}, slog.New(slog.DiscardHandler))
			defer governor.Close()
			registry.MustRegister(&processMetrics{shared: shared, dir: dir, governor: governor, clock: time.Now})
		}
		cluster.GroupRegisterer(registry, group).MustRegister(&groupMetrics{store: stores[group], snapshots: snapshots})
	}
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Errorf("%v %v", problems, err)
	}
	check := func(when string, want map[string]int) {
		t.Helper()
		for name, series := range want {
			if n, err := testutil.GatherAndCount(registry, name); err != nil || n != series {
				t.Errorf("%s: %s has %d series, want %d (%v)", when, name, n, series, err)
			}
		}
	}
	check("both are open", map[string]int{
		"snipdb_storage_up": 2, "snipdb_storage_l0_files": 2, "snipdb_storage_disk_free_bytes": 1,
	})
	if err := stores["a"].Close(); err != nil {
		t.Fatal(err)
	}
	check("one is closed", map[string]int{
		"snipdb_storage_up": 2, "snipdb_storage_l0_files": 1, "snipdb_storage_disk_free_bytes": 1,
	})
}

func TestEveryNumberInStatsIsAMetric(t *testing.T) {
	notShown := map[string]bool{
		"Stall":        true, // a label
		"WriteStopped": true, // the condition "stop"
		"Families":     true, // below
		"Options":      true, // in the status
		"Filters":      true, // below
	}
	for i := range reflect.TypeOf(storage.Stats{}.Filters).NumField() {
		var stats storage.Stats
		if filters := reflect.ValueOf(&stats.Filters).Elem(); !shown(t, &stats, filters.Field(i)) {
			t.Errorf("no metric shows storage.Stats.Filters.%s", filters.Type().Field(i).Name)
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[storage.Stats]()) {
		var stats storage.Stats
		value := reflect.ValueOf(&stats).Elem().FieldByIndex(field.Index)
		if !field.Anonymous && !notShown[field.Name] && !shown(t, &stats, value) {
			t.Errorf("no metric shows storage.Stats.%s", field.Name)
		}
	}
}

// shown sets a field of the statistics and reports whether a metric has its value.
func shown(t *testing.T, stats *storage.Stats, field reflect.Value) bool {
	t.Helper()
	const value = 12345
	switch field.Kind() {
	case reflect.Bool:
		before := metricValues(stats)
		field.SetBool(true)
		return !slices.Equal(before, metricValues(stats))
	case reflect.Float64:
		field.SetFloat(value)
	default:
		field.SetUint(value)
	}
	return slices.Contains(metricValues(stats), value)
}

// metricValues returns the values of all metrics of the stats, sorted.
func metricValues(stats *storage.Stats) (values []float64) {
	metrics := make(chan prometheus.Metric, 200)
	collectStats(metrics, stats)
	close(metrics)
	for m := range metrics {
		values = append(values, testutil.ToFloat64(constant{m}))
	}
	slices.Sort(values)
	return values
}

// constant is a collector of one metric.
type constant struct{ prometheus.Metric }

func (c constant) Describe(to chan<- *prometheus.Desc) { to <- c.Desc() }
func (c constant) Collect(to chan<- prometheus.Metric) { to <- c.Metric }
