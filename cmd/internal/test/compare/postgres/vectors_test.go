package postgres

import (
	"math"
	"math/rand/v2"
)

type vector []float32

// dot is the inner product, which for vectors of length 1 is their cosine. Four sums keep the CPU's pipeline full.
func (v vector) dot(other vector) float32 {
	a := (*[dimension]float32)(v)
	b := (*[dimension]float32)(other)
	var s0, s1, s2, s3 float32
	for i := 0; i < dimension-3; i += 4 {
		s0 += a[i] * b[i]
		s1 += a[i+1] * b[i+1]
		s2 += a[i+2] * b[i+2]
		s3 += a[i+3] * b[i+3]
	}
	return s0 + s1 + s2 + s3
}

// vectorSpace makes vectors that are distributed like a model's, which matters to approximate indexes. They lie around
// 1,000 topics, and those of a document are closer still. Their variance falls from axis to axis, and they are then
// rotated, so that these axes aren't the coordinates.
type vectorSpace struct {
	random     *rand.Rand
	deviations []float64 // for each axis
	topics     []vector
	rotations  []givensRotation
}

// givensRotation rotates the plane of two coordinates. Many random ones in a row (Kac's walk) amount to a random
// rotation of the space, and are cheaper to apply than its matrix.
type givensRotation struct {
	i, j     int
	sin, cos float32
}

func newVectorSpace(random *rand.Rand) *vectorSpace {
	s := &vectorSpace{random: random}
	for axis := range dimension {
		s.deviations = append(s.deviations, math.Pow(float64(axis+12), -0.75))
	}
	for range 1000 {
		s.topics = append(s.topics, s.noise())
	}
	for range 16 * dimension {
		i := random.IntN(dimension)
		j := (i + 1 + random.IntN(dimension-1)) % dimension
		sin, cos := math.Sincos(2 * math.Pi * random.Float64())
		s.rotations = append(s.rotations, givensRotation{i, j, float32(sin), float32(cos)})
	}
	return s
}

func (s *vectorSpace) noise() vector {
	v := make(vector, dimension)
	for axis, deviation := range s.deviations {
		v[axis] = float32(s.random.NormFloat64() * deviation)
	}
	return v
}

// vectors returns the n vectors of a new document. They have length 1.
func (s *vectorSpace) vectors(n int) []vector {
	topic := s.topics[s.random.IntN(len(s.topics))]
	shared := s.noise()
	vectors := make([]vector, n)
	for k := range vectors {
		v := s.noise()
		for i := range v {
			v[i] = 0.55*topic[i] + 0.5*shared[i] + 0.67*v[i]
		}
		for _, r := range s.rotations {
			v[r.i], v[r.j] = r.cos*v[r.i]-r.sin*v[r.j], r.sin*v[r.i]+r.cos*v[r.j]
		}
		length := float32(math.Sqrt(float64(v.dot(v))))
		for i := range v {
			v[i] /= length
		}
		vectors[k] = v
	}
	return vectors
}
