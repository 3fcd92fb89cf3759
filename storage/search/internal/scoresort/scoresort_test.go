package scoresort

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

type hit struct {
	number int
	score  float64
}

func TestSortEqualsAComparisonSort(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	extremes := []float64{0, math.Copysign(0, -1), 1e-300, -1e-300, 1e300, -1e300, math.Inf(1), math.Inf(-1), 1, -1}
	kinds := []func() float64{
		r.NormFloat64,
		func() float64 { return float64(r.IntN(20)) },
		func() float64 { return 1 + r.Float64()/1e4 }, // many are equal only when rounded
		func() float64 { return extremes[r.IntN(len(extremes))] },
		func() float64 { return math.Ldexp(r.NormFloat64(), r.IntN(400)-200) },
	}
	compare := func(a, b hit) int { return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.number, b.number)) }
	for kind, score := range kinds {
		for length := range maxLength + 2 {
			var got []hit
			for _, number := range r.Perm(length) {
				got = append(got, hit{number, score()})
			}
			want := slices.SortedFunc(slices.Values(got), compare)
			Sort(got, func(h hit) float64 { return h.score }, compare)
			if !slices.Equal(got, want) {
				t.Fatalf("%d scores of kind %d:\n got %v\nwant %v", length, kind, got, want)
			}
		}
	}
}
