package vector

// #cgo noescape snip_exact
// #cgo nocallback snip_exact
// #include "scalar.h"
import "C"

import (
	"math"
	"unsafe"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Query is a vector that others are compared with.
//
// The explicit conversions to float64 in this file keep the compiler from fusing a multiplication with an addition, so
// that all nodes compute the same scores.
type Query struct {
	metric snippet.Metric
	values []float64
	norm   float64
	// quantized are the values for the int8 kernels: value ≈ scale · quantized. error is at least the norm of the
	// quantization error.
	quantized []int16
	scale     float64
	error     float64
}

// NewQuery prepares a valid vector. For the metric cosine it may have any length.
func NewQuery(metric snippet.Metric, v snippet.Vector) *Query {
	values := make([]float64, v.Dimension())
	var square, largest float64
	for i := range values {
		x := float64(v.At(i))
		values[i] = x
		square += float64(x * x)
		if size := math.Abs(x); size > largest { // the built-in max is slow, because it handles NaN
			largest = size
		}
	}
	q := &Query{metric: metric, values: values, norm: math.Sqrt(square)}
	if norm := q.norm; metric == snippet.Cosine {
		for i := range values {
			values[i] /= norm
		}
		largest /= norm
		q.norm = 1
	}
	q.quantize(largest)
	return q
}

// quantize sets the values for the int8 kernels. largest is the highest absolute value.
func (q *Query) quantize(largest float64) {
	dim := padded(len(q.values))
	// The kernels sum up to dim/8 products in each 32-bit lane, which must not overflow.
	limit := min(math.MaxInt16, math.MaxInt32/(127*(dim/8)))
	quantized := make([]int16, dim)
	scale := largest / float64(limit)
	q.quantized = quantized
	q.scale = scale
	if largest == 0 {
		return
	}
	const rounder = 3 << 51 // adding it to a small float64 rounds that to an integer
	var square float64
	inverse := 1 / scale
	for i, x := range q.values {
		rounded := float64(float64(x*inverse)+rounder) - rounder
		quantized[i] = int16(rounded)
		lost := x - float64(rounded*scale)
		square += float64(lost * lost)
	}
	// The error is rounded up, because the upper bounds on scores rely on it. It is also never 0: the bounds multiply
	// it by a row's norm, which is infinite if it overflows a float32, and 0 times infinity is NaN.
	q.error = max(math.Sqrt(square)*(1+1e-6), 0x1p-500)
}

func (q *Query) euclidean() C.int {
	if q.metric == snippet.Euclidean {
		return 1
	}
	return 0
}

// params returns the parameters of a scan that keeps the rows with at least a bound and a quantized score.
func (q *Query) params(minBound, minScore float64) C.snip_query {
	return C.snip_query{scale: C.double(q.scale), error: C.double(q.error), norm: C.double(q.norm),
		min_bound: C.double(minBound), min_score: C.double(minScore), euclidean: q.euclidean()}
}

// Similarity returns the exact score: the cosine, the dot product or the negative distance, so nearer vectors have
// higher scores. v must have the query's dimension.
func (q *Query) Similarity(v snippet.Vector) float64 {
	_ = v[4*len(q.values)-1] // the kernel doesn't check bounds
	score := float64(C.snip_exact((*C.double)(&q.values[0]), unsafe.Pointer(&v[0]), C.int(len(q.values)), q.euclidean()))
	switch q.metric {
	case snippet.Euclidean:
		return -math.Sqrt(score)
	case snippet.Cosine:
		return min(max(score, -1), 1) // because of rounding
	}
	return score
}

// Quantized returns Match.Score and Match.Bound of a stored vector, exactly as a Set that has the vector gives them.
func (q *Query) Quantized(v snippet.Vector) (score, bound float64) {
	bytes := make([]int8, len(q.quantized))
	row := quantize(bytes, v[:4*len(q.values)])
	params := q.params(math.Inf(-1), math.Inf(-1))
	var m C.snip_match
	C.snip_scan(level, (*C.int8_t)(&bytes[0]), &row, 1, C.int(len(bytes)), (*C.int16_t)(&q.quantized[0]), &params, &m)
	return float64(m.score), float64(m.bound)
}

// padded returns the length of a row for the kernels.
func padded(dim int) int { return (dim + 63) &^ 63 }
