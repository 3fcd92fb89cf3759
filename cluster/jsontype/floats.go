// Package jsontype holds the types with a JSON encoding of their own that both the cluster and the HTTP API use.
// Package httpapi/wire offers them under the same names, so their names and methods are promised.
package jsontype

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
)

// Floats is a vector as a JSON array of numbers. Its codec is several times faster than
// encoding/json, which uses reflection for each number; vectors are most of an embedding
// request.
type Floats []float32

// ErrFloatRange is the error of a number that float32 can't hold.
var ErrFloatRange = errors.New("the number is outside of float32's range")

// UnmarshalJSON parses an array of numbers. A number that float32 can't hold
// is ErrFloatRange, not an infinity.
func (f *Floats) UnmarshalJSON(b []byte) error {
	b = bytes.TrimSpace(b)
	if string(b) == "null" {
		*f = nil
		return nil
	}
	if len(b) < 2 || b[0] != '[' || b[len(b)-1] != ']' {
		return errors.New("a vector must be an array of numbers")
	}
	b = b[1 : len(b)-1]
	out := make(Floats, 0, bytes.Count(b, []byte{','})+1)
	for len(b) > 0 {
		item := b
		if comma := bytes.IndexByte(b, ','); comma >= 0 {
			item, b = b[:comma], b[comma+1:]
		} else {
			b = nil
		}
		item = bytes.TrimSpace(item)
		if len(item) == 0 {
			if len(out) == 0 && b == nil {
				break // an empty array
			}
			return errors.New("a number is missing in the vector")
		}
		if item[0] != '-' && (item[0] < '0' || item[0] > '9') {
			return fmt.Errorf("a vector must hold numbers only, value %d is not one", len(out))
		}
		x, err := strconv.ParseFloat(string(item), 32)
		if errors.Is(err, strconv.ErrRange) {
			return fmt.Errorf("value %d of the vector: %w", len(out), ErrFloatRange)
		}
		if err != nil {
			return fmt.Errorf("value %d of the vector is no number", len(out))
		}
		out = append(out, float32(x))
	}
	*f = out
	return nil
}

// MarshalJSON writes the shortest numbers that parse to the same float32.
func (f Floats) MarshalJSON() ([]byte, error) {
	if f == nil {
		return []byte("null"), nil
	}
	return f.AppendJSON(make([]byte, 0, 12*len(f)+2)), nil
}

// AppendJSON appends the vector as an array, also if it is nil.
func (f Floats) AppendJSON(b []byte) []byte {
	b = append(b, '[')
	for i, x := range f {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendFloat(b, float64(x), 'g', -1, 32)
	}
	return append(b, ']')
}
