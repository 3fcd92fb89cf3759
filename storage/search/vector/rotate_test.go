package vector

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The lists of a stored index were chosen for rotated vectors, and all nodes must find the same hits. So the kernel
// must give the bits of this plain loop, whatever the CPU and the compiler.
func TestTheRotationHasTheBitsOfItsDefinition(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, dim := range []int{32, 96, 384, 1536} {
		w := &workspace{codebook: &codebook{dim: dim, mean: make([]float32, dim)}, x: make([]float32, 2*dim)}
		for range 2 * dim { // two rounds
			w.signs = append(w.signs, float32(2*random.IntN(2)-1))
		}
		for i := range dim {
			w.x[i] = float32(random.NormFloat64())
		}
		pairs := 0
		for 1<<(2*pairs) < dim {
			pairs++
		}
		want := slices.Clone(w.x[:dim])
		for signs := range slices.Chunk(w.signs, dim) {
			for i := range want {
				want[i] *= signs[i] / float32(int(1)<<pairs)
			}
			for range 2 * pairs {
				from := slices.Clone(want)
				for i := range dim / 2 {
					want[2*i] = from[i] + from[dim/2+i]
					want[2*i+1] = from[i] - from[dim/2+i]
				}
			}
		}
		w.rotate()
		if !slices.Equal(w.x[:dim], want) {
			t.Errorf("dimension %d: the rotation begins with %v, want %v", dim, w.x[:4], want[:4])
		}
	}
}
