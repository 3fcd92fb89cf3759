package storage

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestOnlyALongTurnIsWeightedByItsLength(t *testing.T) {
	long := strings.Repeat(" so", 199)
	for name, test := range map[string]struct {
		texts  []string // of a document, whose last snippet is the hit
		weight float64
	}{
		"a reply":           {[]string{"User: Hello", "Assistant:" + long}, 0.5},
		"a reply by itself": {[]string{"Assistant:" + long}, 0.5},
		"a very long reply": {[]string{"Assistant:" + long + long + long}, 0.25},
		"a named reply":     {[]string{"Ana: Why?", "Claude:" + long}, 0.5},
		"alternating names": {[]string{"A summary", "Bo: Hola", "Ana: Hola", "Bo:" + long}, 0.5},
		"a transcript":      {[]string{"User: Hello\nAssistant:" + long}, 1},
		"an article":        {[]string{"Gmail: you" + long}, 1},
		"a glossary":        {[]string{"Java: a language.", "Go: another.", "Python:" + long}, 1},
		"an FAQ":            {[]string{"Q: Why?", "A:" + long}, 1},
	} {
		cosines := make([]float64, len(test.texts))
		cosines[len(cosines)-1] = 0.6
		db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(5),
			fact("best", 0, "User: I ride a Brompton.", 0.62), chat("long", 0, cosines, test.texts...))...)
		find := func(q snippet.Search) snippet.Hit {
			q.Text = "bicycle"
			hits, _ := recall(t, db, q)
			return hits[slices.IndexFunc(hits, func(hit snippet.Hit) bool { return len(hit.Content) > len(long) })]
		}
		for _, q := range []snippet.Search{{}, {MinRelevance: 0.5}, {RecencyMs: dayMs}, {Fusion: snippet.RRF}} {
			plain := find(q)
			q.Understand = true
			weighted := find(q)
			want := plain.Score * test.weight
			if q.Fusion == snippet.RRF {
				want = plain.Score
			}
			if math.Abs(weighted.Score-want) > 1e-9 || *weighted.Relevance != *plain.Relevance {
				t.Errorf("%s, %+v: score %v and relevance %v, want %v and %v",
					name, q, weighted.Score, *weighted.Relevance, want, *plain.Relevance)
			}
		}
	}
}
