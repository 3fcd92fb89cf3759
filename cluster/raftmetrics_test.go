package cluster

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	gometrics "github.com/hashicorp/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestRaftReportsToPrometheus(t *testing.T) {
	registry := prometheus.NewRegistry()
	registerRaftMetrics(registry)
	read := func() map[string]float64 { // of counters the value, of histograms the sum
		t.Helper()
		families, err := registry.Gather()
		must(t, err)
		values := map[string]float64{}
		for _, f := range families {
			m := f.GetMetric()[0]
			values[f.GetName()] = m.GetCounter().GetValue() + m.GetHistogram().GetSampleSum()
		}
		return values
	}
	before := read()
	gometrics.IncrCounter([]string{"raft", "state", "candidate"}, 1)
	gometrics.MeasureSince([]string{"raft", "replication", "heartbeat"}, time.Now().Add(-2*time.Second))
	gometrics.AddSample([]string{"raft", "thread", "main", "saturation"}, 0.5)
	// These are ignored: one that is named after a node, and one that is in no table.
	gometrics.AddSample([]string{"raft", "replication", "heartbeat", "10.0.0.1:7001"}, 1)
	gometrics.IncrCounter([]string{"some", "other"}, 1)
	// So is Raft's time for an AppendEntries, which includes the wait of an idle leader's commit notice.
	gometrics.AddSample([]string{"raft", "replication", "appendEntries", "rpc"}, 1500)
	want := map[string]float64{
		"snipdb_cluster_raft_became_candidate_total": 1,
		"snipdb_cluster_raft_heartbeat_seconds":      2,
		"snipdb_cluster_raft_main_loop_saturation":   0.5,
	}
	for name, value := range read() {
		if grown := value - before[name]; math.Abs(grown-want[name]) > 0.1 {
			t.Errorf("%s has grown by %v, want %v", name, grown, want[name])
		}
	}
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Errorf("lint: %v %v", problems, err)
	}
}

// An update of the library may rename metrics.
func TestRaftReportsTheMetricsOfTheTables(t *testing.T) {
	source := raftSource(t)
	for _, metric := range slices.Concat(raftCounters, raftTimes, raftShares) {
		parts := strings.Split(metric.key, ".")[1:]
		last := len(parts) - 1
		named := strings.Contains(source, `"`+strings.Join(parts, `", "`)+`"`)
		// The saturation of a thread is added to a prefix.
		added := strings.Contains(source, `"`+strings.Join(parts[:last], `", "`)+`"`) &&
			strings.Contains(source, `"`+parts[last]+`"`)
		if !named && !added {
			t.Errorf("the library doesn't report %s", metric.key)
		}
	}
}
