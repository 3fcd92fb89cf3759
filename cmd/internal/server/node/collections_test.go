package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/testenv"
)

// rowsReadBy returns how many rows a node reads during a call. The periodic checks add rows, and on a busy machine they
// overlap many calls, so it takes a low quantile of several. Reading the metrics takes rows too, and these are
// subtracted. They may be counted one sample early or late, which makes some samples too low. So the quantile isn't
// the minimum, and it leaves out the samples that have fewer rows than the metrics alone.
func rowsReadBy(t *testing.T, base string, call func()) float64 {
	t.Helper()
	rowsRead := func() float64 {
		metrics := proctest.Answer{Body: nodetest.Request(t, "GET", base+"/metrics", "")}
		return metrics.Metric("snipdb_storage_rows_read_total")
	}
	sortedSamples := func(call func()) []float64 {
		counts := make([]float64, 25)
		before := rowsRead()
		for i := range counts {
			call()
			after := rowsRead()
			counts[i] = after - before
			before = after
		}
		slices.Sort(counts)
		return counts
	}
	counts := sortedSamples(call)
	idle := sortedSamples(func() {})
	ofMetrics := idle[len(idle)/2]
	tooLow, _ := slices.BinarySearch(counts, ofMetrics)
	counts = counts[min(tooLow, len(counts)-1):]
	return counts[len(counts)/3] - ofMetrics
}

func TestAPutAndASearchReadNoOtherCollections(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	base, _, _ := startWithTwoModels(t, "n1")
	others := 0
	measure := func(wantedOthers int) (rows float64) {
		proctest.InParallel(t, 16, wantedOthers-others, func(i int) error {
			url := fmt.Sprintf("%s/v1/collections/other-%d/docs/d?wait=embedded", base, others+i)
			if status, body := nodetest.Send(t, "PUT", url, `{"content":"ship"}`); status/100 != 2 {
				return fmt.Errorf("%d %s", status, body)
			}
			return nil
		})
		others = wantedOthers
		own := fmt.Sprintf("%s/v1/collections/beside-%d", base, others)
		documents := 0
		return rowsReadBy(t, base, func() {
			documents++
			nodetest.Request(t, "PUT", fmt.Sprintf("%s/docs/d%d?wait=embedded", own, documents), `{"content":"crane"}`)
			nodetest.Request(t, "POST", own+"/search", `{"text":"crane","limit":1}`)
		})
	}
	few := measure(10)
	many := measure(1000)
	t.Logf("%.0f rows beside 10 collections, and %.0f beside 1,000", few, many)
	if few <= 0 || many > 1.5*few {
		t.Errorf("a put and a search read %.0f rows beside 10 collections, and %.0f beside 1,000", few, many)
	}
}
