package postgres

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
)

// These tests are for the parts of the benchmark whose mistakes its output wouldn't show. They need no Postgres.

func TestOracleRejectsWrongAnswers(t *testing.T) {
	data := newGenerator(&corpus{words: strings.Fields("the quick brown fox jumps over a lazy dog")})
	docs := data.memories(2)
	o := newOracle(docs)
	queries := []query{{owner: docs[0].owner, vector: data.vector()}}
	var ranked []hit
	for h := range o.vectorOf {
		if h.owner == docs[0].owner {
			ranked = append(ranked, h)
		}
	}
	cosine := func(h hit) float32 { return o.vectorOf[h].dot(queries[0].vector) }
	slices.SortFunc(ranked, func(a, b hit) int { return cmp.Compare(cosine(b), cosine(a)) })
	withLast := func(last ...hit) [][]hit { return [][]hit{slices.Concat(ranked[:limit-1], last)} }

	cutoffs := o.cutoffs(t.Context(), queries)
	for rank, want := range map[int]float64{limit - 1: 1, limit: 0.9} {
		found := withLast(ranked[rank])
		if err := o.check(queries, found); err != nil {
			t.Errorf("with rank %d last: %v", rank, err)
		}
		if got := o.recall(queries, cutoffs, found); got != want {
			t.Errorf("with rank %d last, the recall is %v, want %v", rank, got, want)
		}
	}
	changed := ranked[limit-1]
	changed.text += "!"
	for name, found := range map[string][][]hit{
		"too few hits":        withLast(),
		"too many hits":       withLast(ranked[limit-1], ranked[limit]),
		"a hit twice":         withLast(ranked[0]),
		"another owner's hit": withLast(docs[1].hit(0)),
		"a changed text":      withLast(changed),
	} {
		if o.check(queries, found) == nil {
			t.Errorf("%s passes the check", name)
		}
	}
}

func TestMeanLeavesOutRowsInBrackets(t *testing.T) {
	pair := func(ours, theirs time.Duration, latency *bench.Latency) [2]figures {
		return [2]figures{{ours * time.Microsecond, 12345.6, latency}, {theirs * time.Microsecond, 7, latency}}
	}
	r := report{idleCores: [2][]float64{{0.003, 0.002}, {0.0005}}, rows: []row{
		{name: "add", clients: 1, figures: pair(2000, 1000, &bench.Latency{P50: 1, P99: 2})},
		{name: "search", clients: 16, figures: pair(100, 800, &bench.Latency{})},
		{name: "variant", clients: 16, variant: true, figures: pair(900, 100, &bench.Latency{})},
		{name: "load", clients: 1, bulk: true, figures: pair(10, 1000, nil)},
	}}
	got := r.markdown()
	for _, want := range []string{
		"| add | 1 | 2,000 / 1,000 | 2.00 | 12,346 / 7 | 1.0 / 1.0 | 2.0 / 2.0 |\n",
		"| load | 1 | 10 / 1,000 | (0.01) | 12,346 / 7 | | |\n",
		"the geometric mean is 0.50, and the highest 2.00",
		"snipdb takes 2.0 ms of CPU time a second, and Postgres 0.5",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, got)
		}
	}
}
