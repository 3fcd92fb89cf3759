package vector

// #cgo noescape snip_round
// #cgo nocallback snip_round
// #include "round.h"
import "C"

import (
	"unsafe"

	"github.com/snipdb/snipdb/storage/snippet"
)

// round writes the rounded values of a vector: value ≈ scale · byte. error is at least the length
// of the difference, and norm that of the vector.
func round(bytes []int8, v snippet.Vector) C.snip_row {
	return C.snip_round(unsafe.Pointer(unsafe.SliceData(v)), C.int(v.Dimension()), (*C.int8_t)(&bytes[0]))
}
