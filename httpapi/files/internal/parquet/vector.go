package parquet

import (
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
)

// StandIn takes the place of a Row's Vector in its JSON.
const StandIn = "[1,1]"

// Row is a row of a file. It is valid until the next one is read.
type Row struct {
	// JSON has the row as an object.
	JSON []byte
	// Vector has the numbers of a column for which JSON only has StandIn, or is nil. Printing and parsing them would
	// take most of an import's time.
	Vector []float32
	// Whole returns the JSON with the numbers of Vector in their place. It is nil if Vector is.
	Whole func() []byte
}

// takeVector writes StandIn for a column, if that is the row's first vector. It reports whether it did.
func (w *rowWriter) takeVector(column parquet.Field, leaves [][]parquet.Value) bool {
	if w.vector != nil || len(leaves) != 1 || len(leaves[0]) < 2 || !isPlainList(column) || !w.isVector(column.Name()) {
		return false
	}
	vector := make([]float32, len(leaves[0]))
	for i, v := range leaves[0] {
		switch v.Kind() { // a null has no kind
		case parquet.Float:
			vector[i] = v.Float()
		case parquet.Double:
			vector[i] = float32(v.Double())
		default:
			return false
		}
		if number := float64(vector[i]); math.IsNaN(number) || math.IsInf(number, 0) {
			return false
		}
	}
	at := len(w.out)
	w.out = append(w.out, StandIn...)
	w.vector = vector
	w.whole = func() []byte {
		numbers := rowWriter{Remarks: w.Remarks, halves: w.halves}
		numbers.node(column, levels{}, leaves, false)
		return slices.Concat(w.out[:at], numbers.out, w.out[at+len(StandIn):])
	}
	return true
}

// isPlainList reports whether a node is a list of single values, in the layout that the format prescribes.
func isPlainList(node parquet.Node) bool {
	if node.Leaf() || node.Repeated() || node.Type().LogicalType() == nil || len(node.Fields()) != 1 {
		return false
	}
	elements := node.Fields()[0].Fields()
	return len(elements) == 1 && elements[0].Leaf() && !elements[0].Repeated()
}
