package snippet

import (
	"encoding/binary"
	"errors"
	"math"
)

// Vector is an embedding: float32 values, little-endian, four bytes each. The log, the storage and
// the API's base64 use the same bytes.
type Vector []byte

// The errors of a vector.
var (
	ErrVectorEmpty  = errors.New("the vector is empty")
	ErrVectorLength = errors.New("the vector's length in bytes is not a multiple of 4")
	ErrVectorNaN    = errors.New("the vector has NaN or an infinite value")
	ErrVectorZero   = errors.New("all values of the vector are zero")
	ErrVectorLarge  = errors.New("the vector is longer than the largest dimension")
)

// unitError is how much the sum of squares of a vector of unit length may differ from 1, because
// its values are rounded.
const unitError = 1.0 / (1 << 22)

// VectorOf returns a vector with these values.
func VectorOf(values []float32) Vector {
	v := make(Vector, 4*len(values))
	for i, x := range values {
		binary.LittleEndian.PutUint32(v[4*i:], math.Float32bits(x))
	}
	return v
}

// Dimension is the number of values.
func (v Vector) Dimension() int { return len(v) / 4 }

// At returns value i.
func (v Vector) At(i int) float32 {
	return math.Float32frombits(binary.LittleEndian.Uint32(v[4*i:]))
}

// Floats decodes the values.
func (v Vector) Floats() []float32 {
	out := make([]float32, v.Dimension())
	for i := range out {
		out[i] = v.At(i)
	}
	return out
}

// Validate returns ErrVectorEmpty, ErrVectorLength, ErrVectorLarge,
// ErrVectorNaN or ErrVectorZero, or nil for a vector that may be stored.
func (v Vector) Validate() error {
	switch {
	case len(v) == 0:
		return ErrVectorEmpty
	case len(v)%4 != 0:
		return ErrVectorLength
	case v.Dimension() > MaxDimension:
		return ErrVectorLarge
	}
	const exponent = 0xff << 23 // all these bits are set in NaN and in infinite values
	var nonzero uint32
	for i := range v.Dimension() {
		bits := binary.LittleEndian.Uint32(v[4*i:])
		if bits&exponent == exponent {
			return ErrVectorNaN
		}
		nonzero |= bits << 1 // without the sign, because -0 is zero too
	}
	if nonzero == 0 {
		return ErrVectorZero
	}
	return nil
}

// Normalize returns a valid vector scaled to unit length. The result may differ in the last bit
// between processors, so only the node that proposes a write calls it, never the state machine. A
// vector that already has unit length within rounding is returned unchanged, so exporting and
// importing keeps its bytes.
func (v Vector) Normalize() Vector {
	var sum float64
	for i := range v.Dimension() {
		x := float64(v.At(i))
		sum += float64(x * x)
	}
	if math.Abs(sum-1) < unitError {
		return v
	}
	norm := math.Sqrt(sum)
	out := make(Vector, len(v))
	for i := range v.Dimension() {
		binary.LittleEndian.PutUint32(out[4*i:], math.Float32bits(float32(float64(v.At(i))/norm)))
	}
	return out
}

// OtherFormat returns "float16" or "float64" if the bytes look like a vector of that type rather than of float32, or
// "". It is a heuristic, so it is only applied to the first vector of a collection, which sets the dimension.
//
// The components of an embedding have similar magnitudes, below 2. Two float16 components, read as one float32, give a
// magnitude below 2^-7. A float64 component, read as two float32 values, gives an arbitrary value (the low half)
// followed by a magnitude between 0.5 and 2 (the high half).
func (v Vector) OtherFormat() string {
	var max32, max16 float64
	for i := range v.Dimension() {
		max32 = max(max32, math.Abs(float64(v.At(i))))
	}
	var halves []float64
	for i := 0; i < len(v); i += 2 {
		halves = append(halves, math.Abs(float16(binary.LittleEndian.Uint16(v[i:]))))
		max16 = max(max16, halves[len(halves)-1])
	}
	if max32 < 1.0/(1<<7) && max16 < 4 && mostlyWithin(halves, max16/(1<<10), max16) {
		return "float16"
	}
	if v.Dimension() < 4 || v.Dimension()%2 != 0 {
		return ""
	}
	var low, high []float64
	ones := 0
	for i := 0; i < v.Dimension(); i += 2 {
		low = append(low, math.Abs(float64(v.At(i))))
		high = append(high, math.Abs(float64(v.At(i+1))))
		if high[i/2] == 1 {
			ones++
		}
	}
	if ones < len(high) && mostlyWithin(high, 0.5, 1.999999) && !mostlyWithin(low, 1.0/(1<<20), 1<<20) {
		return "float64"
	}
	return ""
}

// mostlyWithin reports whether at least 7 in 8 of the values are in [low, high].
func mostlyWithin(values []float64, low, high float64) bool {
	inside := 0
	for _, x := range values {
		if x >= low && x <= high {
			inside++
		}
	}
	return 8*inside >= 7*len(values)
}

// float16 decodes an IEEE 754 half-precision number.
func float16(bits uint16) float64 {
	sign, exponent, fraction := 1-2*float64(bits>>15), int(bits>>10&31), float64(bits&1023)/1024
	switch exponent {
	case 0:
		return sign * math.Ldexp(fraction, -14)
	case 31:
		return math.Inf(int(sign))
	}
	return sign * math.Ldexp(1+float64(fraction), exponent-15)
}

// Cosine returns the cosine of two valid vectors of the same dimension, whatever their lengths.
func (v Vector) Cosine(w Vector) float64 {
	var product, squareV, squareW float64
	for i := range v.Dimension() {
		x, y := float64(v.At(i)), float64(w.At(i))
		product += float64(x * y)
		squareV += float64(x * x)
		squareW += float64(y * y)
	}
	return product / (math.Sqrt(squareV) * math.Sqrt(squareW))
}
