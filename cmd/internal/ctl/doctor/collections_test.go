package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestManyCollectionsShareOneFinding(t *testing.T) {
	for count, want := range map[int]int{maxNamed: maxNamed, 600: 1} {
		var all []wire.Collection
		values := map[string]float64{}
		for i := range count {
			waits := &wire.Embedding{Change: &wire.ModelChange{NeedsConfirmation: true}}
			all = append(all, wire.Collection{Name: fmt.Sprint("c", i), Embedding: waits, SuggestApproximate: true})
			values[fmt.Sprintf(`snipdb_storage_vector_unheld_bytes{collection="c%d"}`, i)] = 1 << 20
			values[fmt.Sprintf(`snipdb_storage_vector_unheld_bytes{collection="d%d"}`, i)] = 1 << 20
			values[fmt.Sprintf(`snipdb_storage_vector_unspilled_bytes{collection="d%d"}`, i)] = 1 << 20
		}
		const problems = 4
		checks := append(Collections(all), vectorMemory("n1", values)...)
		if len(checks) != problems*want {
			t.Fatalf("%d collections get %d findings, want %d", count, len(checks), problems*want)
		}
		for _, c := range checks {
			isSummary := strings.HasPrefix(c.Found, fmt.Sprintf("in %d collections, such as ", count))
			if isSummary != (want == 1) || c.Advice == "" {
				t.Errorf("%d collections get %+v", count, c)
			}
			if strings.Contains(c.Advice, "all these collections") != isSummary {
				t.Errorf("%d collections get the advice %q", count, c.Advice)
			}
		}
	}
}

func TestExactSearchesThatTakeMuchTimeAreNamed(t *testing.T) {
	checks := exactScans("n1", map[string]float64{
		`snipdb_storage_vector_exact_scan_ratio{collection="busy",group="default"}`:  0.6,
		`snipdb_storage_vector_exact_scan_ratio{collection="quiet",group="default"}`: 0.1,
	})
	if len(checks) != 1 || checks[0].Verdict != Warn || !strings.Contains(checks[0].Found, "busy have taken 60 %") ||
		!strings.Contains(checks[0].Advice, "busy --approximate") ||
		!strings.Contains(checks[0].Advice, "miss about 1 %") {
		t.Errorf("got %+v", checks)
	}
}
