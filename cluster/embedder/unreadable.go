package embedder

import (
	"crypto/sha256"
	"math"
	"math/rand/v2"
	"strings"
)

// CanRead reports whether an embedder's model can read a text: it is false if the text is mostly unknown tokens. The
// vocabulary of a model server is unknown, so it is taken to read everything.
func (e *Embedders) CanRead(name, text string) bool {
	m := e.models[name]
	return m == nil || m.local == nil || m.local.CanRead(compose(text))
}

// scatter turns the vector of a text that the model can't read into one that is unrelated to all others. The model
// gives all such texts about the same vector, which with some models is also near every query.
//
// The vector is mixed with a random direction, which in many dimensions is nearly orthogonal to any other. Enough of it
// remains that two results have the model's baseline cosine, like any other unrelated texts. Its length doesn't change.
// The text is the seed, so equal texts still match, on every node.
func scatter(vector []float32, text string, baseline float64) {
	random := rand.New(rand.NewChaCha8(sha256.Sum256([]byte(strings.TrimSpace(text)))))
	noise := make([]float64, len(vector))
	var square, noiseSquare float64
	for i, x := range vector {
		noise[i] = random.NormFloat64()
		square += float64(x) * float64(x)
		noiseSquare += noise[i] * noise[i]
	}
	// The vector keeps the share baseline of the squared length, and the noise gets the rest.
	vectorWeight := math.Sqrt(baseline)
	noiseWeight := math.Sqrt((1 - baseline) * square / noiseSquare)
	for i, x := range vector {
		vector[i] = float32(vectorWeight*float64(x) + noiseWeight*noise[i])
	}
}
