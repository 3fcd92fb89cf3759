package bert

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// negligible is the magnitude below which a weight is read as zero. Products with such weights are subnormal numbers,
// which CPUs compute many times slower.
const negligible = 1e-20

// tensorFile is a file of weights, in either format.
type tensorFile struct {
	data    *io.SectionReader
	tensors map[string]tensor
	buffer  [64 << 10]byte
}

// tensor says where a tensor's values are in tensorFile.data, in row-major and little-endian order.
type tensor struct {
	Type    string   `json:"dtype"`
	Shape   []int    `json:"shape"`
	Offsets [2]int64 `json:"data_offsets"`
}

// floatBytes has the size of each supported type.
var floatBytes = map[string]int{"F64": 8, "F32": 4, "F16": 2, "BF16": 2}

// encoderNames are the prefixes of the encoder's tensors in a model with a head, such as a cross-encoder.
var encoderNames = []string{"bert", "roberta", "mpnet", "model"}

// oldNames translates the names of tensors in models that were converted from TensorFlow.
var oldNames = strings.NewReplacer("LayerNorm.gamma", "LayerNorm.weight", "LayerNorm.beta", "LayerNorm.bias")

// add records a tensor under the name that it has in an encoder without a head.
func (s *tensorFile) add(name string, t tensor) {
	if first, rest, _ := strings.Cut(name, "."); slices.Contains(encoderNames, first) {
		name = rest
	}
	s.tensors[oldNames.Replace(name)] = t
}

// find returns a tensor, if it has the given shape and the file has all its values.
func (s *tensorFile) find(name string, shape []int) (tensor, error) {
	t, ok := s.tensors[name]
	size := int64(floatBytes[t.Type])
	for _, n := range shape {
		size *= int64(n)
	}
	from, to := t.Offsets[0], t.Offsets[1]
	withinFile := 0 <= from && from <= to && to <= s.data.Size()
	switch {
	case !ok:
		return t, fmt.Errorf("the tensor %s is missing", name)
	case floatBytes[t.Type] == 0:
		return t, fmt.Errorf("the tensor %s has the type %q; only F64, F32, F16 and BF16 are supported", name, t.Type)
	case !slices.Equal(t.Shape, shape):
		return t, fmt.Errorf("the tensor %s has the shape %v, but config.json implies %v", name, t.Shape, shape)
	case !withinFile || to-from != size:
		return t, fmt.Errorf("the tensor %s is incomplete: the file is truncated or damaged", name)
	}
	return t, nil
}

// read writes a tensor's values to the beginning of to.
func (s *tensorFile) read(to []float32, name string, shape []int) error {
	t, err := s.find(name, shape)
	if err != nil {
		return err
	}
	for at := t.Offsets[0]; at < t.Offsets[1]; {
		chunk := s.buffer[:min(int64(len(s.buffer)), t.Offsets[1]-at)]
		if _, err := s.data.ReadAt(chunk, at); err != nil {
			return fmt.Errorf("read the tensor %s: %w", name, err)
		}
		values := to[:len(chunk)/floatBytes[t.Type]]
		if err := decodeWeights(values, chunk, t.Type); err != nil {
			return fmt.Errorf("the tensor %s %w", name, err)
		}
		at += int64(len(chunk))
		to = to[len(values):]
	}
	return nil
}

// decodeWeights is decodeFloats for weights, which must be finite. Its error follows the name of a tensor.
func decodeWeights(to []float32, from []byte, floatType string) error {
	decodeFloats(to, from, floatType)
	for i, v := range to {
		if v-v != 0 { // infinite, or not a number
			return fmt.Errorf("has the value %v: the file is damaged", v)
		}
		if math.Abs(float64(v)) < negligible {
			to[i] = 0
		}
	}
	return nil
}

func decodeFloats(to []float32, from []byte, floatType string) {
	switch floatType {
	case "F64":
		for i := range to {
			to[i] = float32(math.Float64frombits(binary.LittleEndian.Uint64(from[8*i:])))
		}
	case "F32":
		for i := range to {
			to[i] = math.Float32frombits(binary.LittleEndian.Uint32(from[4*i:]))
		}
	case "BF16": // the upper half of a float32
		for i := range to {
			to[i] = math.Float32frombits(uint32(binary.LittleEndian.Uint16(from[2*i:])) << 16)
		}
	case "F16":
		for i := range to {
			half := uint32(binary.LittleEndian.Uint16(from[2*i:]))
			sign := (half & 0x8000) << 16
			exponentAndFraction := (half & 0x7fff) << 13
			// The multiplication changes the exponent's bias from 15 to 127, also for subnormal numbers.
			to[i] = math.Float32frombits(sign|exponentAndFraction) * 0x1p112
			if half&0x7c00 == 0x7c00 { // infinite, or not a number
				to[i] = float32(math.NaN())
			}
		}
	}
}
