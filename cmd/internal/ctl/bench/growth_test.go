package bench

import (
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

func TestGrowth(t *testing.T) {
	testenv.Long(t)
	n := newNode(t)
	g := Growth{Search: searchVectors().Search, Sizes: []int{100, 200}, Dimension: 16, Restart: "true"}
	result, err := g.Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Errors) > 0 || len(result.Rows) != 20 || n.sweeps != 6 {
		t.Errorf("%d deletions, got %+v", n.sweeps, result)
	}
	for _, row := range result.Rows {
		if row.What == "" || len(row.Costs) != 2 || row.Costs[1].P50 <= 0 {
			t.Errorf("got %+v", row)
		}
	}
}
