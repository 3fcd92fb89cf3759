package rank

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Many scores are equal.
func TestTopKeepsTheBest(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, count := range []int{0, 1, 5, 100, 3000} {
		var all []Scored
		for i := range count {
			all = append(all, Scored{Number: uint64(i), Score: float64(r.IntN(count/10 + 1))})
		}
		sorted := slices.Clone(all)
		slices.SortFunc(sorted, compare)
		r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, n := range []int{1, 2, 10, count + 1, count/2 + 10} {
			top := NewTop(n)
			for _, hit := range all {
				top.Add(hit)
			}
			if got, want := top.Best(), sorted[:min(n, count)]; !slices.Equal(got, want) {
				t.Errorf("the best %d of %d are %v, want %v", n, count, got, want)
			}
		}
	}
}

// hits returns a list whose scores are those of the numbers from 0 on, and the function that finds them.
func hits(scores ...float64) ([]Scored, func(uint64) (float64, bool)) {
	var list []Scored
	for i, score := range scores {
		if !math.IsNaN(score) {
			list = append(list, Scored{Number: uint64(i), Score: score})
		}
	}
	slices.SortFunc(list, compare)
	return list, func(number uint64) (float64, bool) {
		return scores[number], !math.IsNaN(scores[number])
	}
}

func TestRelativeFusionFollowsTheSideThatKnows(t *testing.T) {
	none := math.NaN()
	for _, test := range []struct {
		what         string
		text, vector []float64
		highest      float64
		embedded     float64
		want         uint64
	}{
		{"the words are common, and most of the query is in no text", []float64{0.4, 0.2, none, none},
			[]float64{0.3, 0.35, 0.6, 0.45}, 20, 1, 2},
		{"only one text has the rare word, which the model doesn't know", []float64{none, 8, none, none, none, none, none, none},
			[]float64{0.31, 0.26, 0.3, 0.28, 0.3, 0.27, 0.25, 0.3}, 18, 1, 1},
		{"the model finds everything similar", []float64{5, 2, none, none, none, none, none, none},
			[]float64{0.82, 0.81, 0.86, 0.82, 0.83, 0.82, 0.81, 0.82}, 20, 1, 0},
		{"the text with the rare word has no vector yet", []float64{none, 4, none, 0.1}, []float64{0.5, none, 0.2, 0.1}, 9, 0.75, 1},
		{"only one snippet has a vector", []float64{none, 4, 3, 1}, []float64{0.3, none, none, none}, 9, 0.25, 1},
	} {
		var text, vector Side
		text.Best, text.Score = hits(test.text...)
		vector.Best, vector.Score = hits(test.vector...)
		text.weighText(0, test.highest, int64(len(test.text)))
		vector.weighVector(func(cosine float64) float64 { return 1 - cosine }, test.embedded)
		if got := Fuse(snippet.Relative, text, vector, 0.5); got[0].Number != test.want || got[0].Score != 1 {
			t.Errorf("%s: the first hit is %+v, want snippet %d with 1", test.what, got[0], test.want)
		}
	}
}
