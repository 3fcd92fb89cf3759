package embedder

import (
	"math"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestScatteredVectorsAreAsFarApartAsUnrelatedOnes(t *testing.T) {
	const dimensions, value = 4096, 0.5
	for _, baseline := range []float64{0, 0.7} {
		scattered := func(text string) []float32 {
			vector := slices.Repeat([]float32{value}, dimensions)
			scatter(vector, text, baseline)
			return vector
		}
		a, square := scattered("a"), 0.0
		for _, x := range a {
			square += float64(x * x)
		}
		cosine := snippet.VectorOf(a).Cosine(snippet.VectorOf(scattered("b")))
		growth := square / (dimensions * value * value)
		if math.Abs(cosine-baseline) > 0.05 || math.Abs(growth-1) > 0.05 || !slices.Equal(a, scattered("a")) {
			t.Errorf("baseline %v: the cosine is %v, and the squared length grew by %v", baseline, cosine, growth)
		}
	}
}
