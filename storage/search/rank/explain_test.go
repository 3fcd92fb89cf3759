package rank

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func isNear(a, b float64) bool { return math.Abs(a-b) < 1e-9 }

// wantExplained recomputes a hit's score from its explanation, by the points and by the factors.
func wantExplained(t *testing.T, hit snippet.Hit) {
	t.Helper()
	e := hit.Explanation
	score := e.Text.Points + e.Vector.Points
	for _, boost := range e.Boosts {
		if boost.Factor != 0 && !isNear(score*boost.Factor, score+boost.Points) {
			t.Errorf("%.20q: %+v doesn't fit the score %v before it", hit.Content, boost, score)
		}
		score += boost.Points
	}
	if !isNear(score, hit.Score) {
		t.Errorf("%.20q has the score %v, but %+v gives %v", hit.Content, hit.Score, e, score)
	}
}

func TestExplanationsAccountForEveryScore(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var s fakeSource
	for i := range 600 {
		label := []string{"Ana: I say", "Bo: I say", "Bo: It is", "Ana has"}[r.IntN(4)]
		if i%3 == 0 {
			label += strings.Repeat(" -", 150) // a long turn
		}
		s = append(s, fake{content: fmt.Sprint(label, " ", i), doc: fmt.Sprint("d", i/10), day: i / 10,
			text: max(0, 20*r.Float64()-8), cosine: r.Float64(), whole: r.Float64()})
	}
	seen := map[string]bool{}
	for _, q := range []snippet.Search{
		{}, {Mode: snippet.ByText}, {Mode: snippet.ByVector}, {Fusion: snippet.RRF}, {Fusion: snippet.DBSF},
		{MinRelevance: 0.8}, {Diversity: 0.5}, {WholeVector: snippet.VectorOf([]float32{1})},
	} {
		for i, text := range []string{"word", "word", "What does Ana say?", "What did Ana say on 3 February?"} {
			q.Text = text
			q.Understand = q.Mode != snippet.ByVector
			q.RecencyMs = int64(i%2) * 86_400_000
			q.Explain = true
			hits, _ := s.rank(t, q, 400)
			for _, hit := range hits {
				wantExplained(t, hit)
				for _, boost := range hit.Explanation.Boosts {
					seen[boost.Name] = true
				}
			}
		}
	}
	for _, name := range []string{
		snippet.BoostNeighbors, snippet.BoostTime, snippet.BoostOtherSpeaker, snippet.BoostLongTurn, snippet.BoostLaterRound,
	} {
		if !seen[name] {
			t.Errorf("no hit has the boost %s", name)
		}
	}
}

func TestAnExplanationHasTheRanksThatWereFused(t *testing.T) {
	s := fakeSource{
		{content: "a", text: 9, cosine: 0.2},
		{content: "b", text: 4, cosine: 0.9},
		{content: "c", text: 4, cosine: 0.5},
		{content: "d", cosine: 0.7},
	}
	for fusion, want := range map[snippet.Fusion][]string{
		snippet.RRF:      {"a 1 4", "b 2 1", "c 3 3", "d 0 2"},
		snippet.Relative: {"a 1 4", "b 2 1", "c 2 3", "d 0 2"},
	} {
		hits, _ := s.rank(t, snippet.Search{Text: "word", Fusion: fusion, Explain: true}, 4)
		var got []string
		for _, hit := range hits {
			e := hit.Explanation
			got = append(got, fmt.Sprint(hit.Content, " ", e.Text.Rank, " ", e.Vector.Rank))
			if fusion == snippet.RRF && !isNear(e.Vector.Points, 1/float64(rankConstant+e.Vector.Rank)) {
				t.Errorf("%s has %+v by vector", hit.Content, e.Vector)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: the ranks are %q, want %q", fusion, got, want)
		}
	}
}
