package vector

// #cgo noescape snip_flat_encode
// #cgo nocallback snip_flat_encode
// #cgo noescape snip_flat_prepare
// #cgo nocallback snip_flat_prepare
// #cgo noescape snip_flat_scan
// #cgo nocallback snip_flat_scan
// #include "flat.h"
import "C"

import (
	"cmp"
	"context"
	"math"
	"math/bits"
	"slices"
	"unsafe"
)

// The flat index has one code for each indexed vector (flat.h), in the order of the snippet numbers. So a filter's
// bitmap leads to the codes without a lookup, and a scan costs the same wherever the matching vectors are.

// flatSegment is a part of the flat index. It never changes: new and replaced vectors go into further segments.
type flatSegment struct {
	codes []uint8
	words []flatWord
}

// flatWord says which of 64 snippet numbers have codes. It is a rank dictionary, so unused numbers take no memory.
type flatWord struct {
	// Bit i of present stands for the snippet number 64·index + i.
	index, present uint64
	// first is the id of the lowest number's code in the segment.
	first int32
}

// segmentCodes is the most codes in a segment, which bounds the memory for copying one.
const segmentCodes = 1 << 16

func codeBytes(dim int) int { return C.sizeof_snip_code + dim/8 }

// newSegment returns a segment with room for the codes of some rows, which are sorted by snippet number.
func newSegment(v *View, rows []Row) flatSegment {
	var words []flatWord
	for id, row := range rows {
		number := v.number(row)
		if len(words) == 0 || words[len(words)-1].index != number/64 {
			words = append(words, flatWord{index: number / 64, first: int32(id)})
		}
		words[len(words)-1].present |= 1 << (number % 64)
	}
	return flatSegment{codes: allocate[uint8](len(rows) * codeBytes(v.set.dim)), words: words}
}

func (x *Index) addSegment(s flatSegment) {
	x.segments = append(x.segments, s)
	x.bytes += int64(len(s.codes) + cap(s.words)*int(unsafe.Sizeof(flatWord{})))
}

// reserveCodes adds segments for some rows, none of which is before from. The function that it returns gives the memory
// for a row's code: codes are stored in the order of snippet numbers, but computed in the order of rows.
func (x *Index) reserveCodes(v *View, from Row, rows []Row) func(Row) []uint8 {
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(v.number(a), v.number(b)) })
	first := len(x.segments)
	size := codeBytes(x.dim)
	for some := range slices.Chunk(rows, segmentCodes) {
		x.addSegment(newSegment(v, some))
	}
	ids := make([]uint32, x.end-from)
	for id, row := range rows {
		ids[row-from] = uint32(id)
	}
	return func(row Row) []uint8 {
		id := int(ids[row-from])
		return x.segments[first+id/segmentCodes].codes[id%segmentCodes*size:][:size]
	}
}

// encodeFlat writes the flat code of the vector.
func (w *workspace) encodeFlat(code []uint8, row Row) {
	C.snip_flat_encode(floats(w.x), C.float(w.offset), C.int(w.dim), C.uint32_t(row), (*C.uint8_t)(&code[0]))
}

// scanFlat finds the candidates among all codes that pass the filter.
func (p *prober) scanFlat(ctx context.Context) error {
	p.flatQuery = resized(p.flatQuery, p.dim)
	var probe C.snip_probe
	C.snip_flat_prepare(level, floats(p.x), C.int(p.dim), (*C.int8_t)(&p.flatQuery[0]), &probe)
	// The error is as in scanList, but without a centroid, and each value is rounded on its own.
	step := float32(probe.step / 2)
	variance := float32(p.square*(1-2/math.Pi)) + float32(step*step/12*float32(p.dim))
	probe.spread = C.float(p.effort.deviations * float32(math.Sqrt(float64(variance))))

	// The first batches are short, because most codes are candidates until the floor has risen.
	const firstBatch, maxBatch = 256, 8192
	batch := firstBatch
	for _, segment := range p.scope.Index.segments {
		for words := segment.words; len(words) > 0; batch = min(3*batch, maxBatch) {
			var ids []int32
			ids, words = p.selectCodes(words, batch)
			if len(ids) == 0 {
				break
			}
			from := len(p.candidates)
			probe.floor = C.float(p.floor() - p.base)
			p.found = resized(p.found, len(ids))
			n := C.snip_flat_scan(level, (*C.uint8_t)(&segment.codes[0]), (*C.int32_t)(&ids[0]), C.int(len(ids)),
				C.int(p.dim), (*C.int8_t)(&p.flatQuery[0]), &probe, &p.found[0])
			p.addCandidates(p.found[:n])
			if err := p.rescoreLikely(ctx, from); err != nil {
				return err
			}
		}
	}
	return nil
}

// selectCodes returns the ids of the codes that pass the filter, until it has enough, and the words that it has left.
func (p *prober) selectCodes(words []flatWord, enough int) (ids []int32, rest []flatWord) {
	p.scratch = resized(p.scratch, enough+64) // the last word may add up to 64
	ids = p.scratch
	filter := p.filter
	base := p.filterBase / 64
	n := 0
	for ; len(words) > 0 && n < enough; words = words[1:] {
		word := words[0]
		passing := word.present
		// For a word before the filter's range, the difference wraps around, so one comparison tests both ends.
		if at := word.index - base; at < uint64(len(filter)) {
			passing &= filter[at]
		} else if filter != nil {
			continue
		}
		for ; passing != 0; passing &= passing - 1 {
			// A code's offset from word.first is the number of present bits below its own.
			rank := bits.TrailingZeros64(passing)
			if word.present != math.MaxUint64 {
				rank = bits.OnesCount64(word.present & (1<<rank - 1))
			}
			ids[n] = word.first + int32(rank)
			n++
		}
	}
	return ids[:n], words
}
