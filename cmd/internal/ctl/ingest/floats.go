package ingest

import (
	"encoding/binary"
	"math"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// vectorOf returns a snippet's vector, which is empty if the snippet has none.
func vectorOf(s wire.SnippetInput) []float32 {
	if len(s.Vector) > 0 {
		return s.Vector
	}
	return decodeVector(s.VectorBase64)
}

// decodeVector returns the numbers of a vector_base64.
func decodeVector(encoded string) []float32 {
	const float32Bytes = 4
	raw, _ := wire.DecodeBase64(encoded) // the node reports a damaged vector
	vector := make([]float32, len(raw)/float32Bytes)
	for i := range vector {
		vector[i] = math.Float32frombits(binary.LittleEndian.Uint32(raw[i*float32Bytes:]))
	}
	return vector
}

// dot returns the dot product of two vectors of the same dimension.
func dot(a, b []float32) (sum float64) {
	for i := range a {
		sum += float64(a[i]) * float64(b[i])
	}
	return sum
}
