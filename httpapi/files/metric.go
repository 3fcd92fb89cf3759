package files

import (
	"errors"
	"fmt"
	"math"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ErrNoMetric ends the reading of a file that has a vector which Options.UnitVectors forbids. ReadFile fails with it.
var ErrNoMetric = errors.New("a new collection has the metric cosine, which would scale it to 1; " +
	"name the vectors' metric with --metric cosine, dot or euclidean")

// lengthTolerance is how far from 1 the length of a normalized vector may be. It allows for numbers of 16 bits.
const lengthTolerance = 0.01

// checkLengths refuses a document with a vector that the metric cosine would change. An embedder can make its own
// vectors again, and a vector of zeros is the node's to refuse.
func checkLengths(doc *wire.DocumentInput) error {
	for _, s := range doc.Snippets {
		vector := VectorOf(s)
		length := math.Sqrt(Dot(vector, vector))
		if s.EmbeddedBy != wire.EmbeddedByEmbedder && length > 0 && math.Abs(length-1) > lengthTolerance {
			return fmt.Errorf("a vector of the document %.100q has the length %.3g, and %w", doc.ID, length, ErrNoMetric)
		}
	}
	return nil
}

// VectorOf returns a snippet's vector, which is empty if the snippet has none.
func VectorOf(s wire.SnippetInput) []float32 {
	if len(s.Vector) > 0 {
		return s.Vector
	}
	return DecodeVector(s.VectorBase64)
}

// DecodeVector returns the numbers of a vector_base64.
func DecodeVector(encoded string) []float32 {
	raw, _ := wire.DecodeBase64(encoded) // the node reports a damaged vector
	return snippet.Vector(raw).Floats()
}

// Dot returns the dot product of two vectors of the same dimension.
func Dot(a, b []float32) (sum float64) {
	for i := range a {
		sum += float64(a[i]) * float64(b[i])
	}
	return sum
}
