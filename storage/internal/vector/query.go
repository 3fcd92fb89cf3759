package vector

import (
	"math"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Query is a vector that others are compared with.
type Query struct {
	metric snippet.Metric
	values []float64
	norm   float64
	// rounded are the values for the inner loop: value ≈ scale · rounded. error is the length of
	// the difference.
	rounded []int16
	scale   float64
	error   float64
}

// NewQuery prepares a valid vector. For the metric cosine it may have any length.
func NewQuery(metric snippet.Metric, v snippet.Vector) *Query {
	q := &Query{metric: metric, values: make([]float64, v.Dimension())}
	var square, most float64
	for i := range q.values {
		x := float64(v.At(i))
		q.values[i] = x
		square += float64(x * x)
		most = max(most, math.Abs(x))
	}
	q.norm = math.Sqrt(square)
	if metric == snippet.Cosine {
		for i := range q.values {
			q.values[i] /= q.norm
		}
		most /= q.norm
		q.norm = 1
	}
	q.round(most)
	return q
}

// round sets the values for the inner loop.
func (q *Query) round(most float64) {
	dim := padded(len(q.values))
	// The inner loop adds every eighth product in 32 bits.
	largest := min(math.MaxInt16, math.MaxInt32/(127*(dim/8)))
	q.rounded = make([]int16, dim)
	q.scale = most / float64(largest)
	if most == 0 {
		return
	}
	var square float64
	inverse := 1 / q.scale
	for i, x := range q.values {
		r := math.RoundToEven(x * inverse) // much faster than Round
		q.rounded[i] = int16(r)
		lost := x - float64(r*q.scale)
		square += float64(lost * lost)
	}
	q.error = math.Sqrt(square) * (1 + 1e-6)
}

// lanes is the number of partial sums in Similarity. The order of the additions is fixed, because
// all nodes must compute exactly the same scores.
const lanes = 8

// Similarity returns the exact score: the cosine, the product or the negative distance, so nearer
// vectors have higher scores. v must have the query's dimension.
func (q *Query) Similarity(v snippet.Vector) float64 {
	var sums [lanes]float64
	values := q.values
	if q.metric == snippet.Euclidean {
		for i, x := range values {
			d := x - float64(v.At(i))
			sums[i%lanes] += float64(d * d)
		}
		return -math.Sqrt(total(&sums))
	}
	// The product of two float32 is exact in a float64.
	i := 0
	for ; i+lanes <= len(values); i += lanes {
		a, b := values[i:i+lanes:i+lanes], v[4*i:4*i+4*lanes:4*i+4*lanes]
		sums[0] += float64(a[0] * float(b, 0))
		sums[1] += float64(a[1] * float(b, 1))
		sums[2] += float64(a[2] * float(b, 2))
		sums[3] += float64(a[3] * float(b, 3))
		sums[4] += float64(a[4] * float(b, 4))
		sums[5] += float64(a[5] * float(b, 5))
		sums[6] += float64(a[6] * float(b, 6))
		sums[7] += float64(a[7] * float(b, 7))
	}
	for ; i < len(values); i++ {
		sums[i%lanes] += float64(values[i] * float64(v.At(i)))
	}
	score := total(&sums)
	if q.metric == snippet.Cosine {
		return min(max(score, -1), 1) // because of rounding
	}
	return score
}

// Perfect returns the score of a vector that equals the query's.
func (q *Query) Perfect() float64 {
	if q.metric == snippet.Euclidean {
		return 0
	}
	return float64(q.norm * q.norm)
}

func float(b snippet.Vector, i int) float64 { return float64(b.At(i)) }

func total(s *[lanes]float64) float64 {
	return ((s[0] + s[1]) + (s[2] + s[3])) + ((s[4] + s[5]) + (s[6] + s[7]))
}

// padded returns the length of a row for the inner loop.
func padded(dim int) int { return (dim + 63) &^ 63 }
