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
	"context"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sort"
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

const (
	// segmentWords is the most words in a segment, which bounds the size of one allocation.
	segmentWords = 1024
	// flatWordBytesPerCode estimates the memory that the flatWords take per code while the index is being built.
	flatWordBytesPerCode = 1
	// rowFieldBytes is the size of the field that follows each code in an index with lists. The field holds the handle
	// of the vector's row, padded so that a code of 384 dimensions fills one cache line. A FlatOnly index omits the
	// field to save memory, and looks the row up by the snippet number.
	rowFieldBytes = 8
)

func codeBytes(dim int, kind IndexKind) int {
	if kind == FlatOnly {
		return C.sizeof_snip_code + dim/8
	}
	return C.sizeof_snip_code + dim/8 + rowFieldBytes
}

// handleInCode returns the row field of a code.
func handleInCode(code []uint8) *handle {
	return (*handle)(unsafe.Pointer(&code[len(code)-rowFieldBytes]))
}

// numberOf returns the snippet number of the code with an id.
func (s *flatSegment) numberOf(id int32) uint64 {
	word := s.words[sort.Search(len(s.words), func(i int) bool { return s.words[i].first > id })-1]
	for range id - word.first {
		word.present &= word.present - 1 // clears the lowest bit
	}
	return 64*word.index + uint64(bits.TrailingZeros64(word.present))
}

// reserveCodes adds segments for the visible rows, starting at from. The function that it returns gives the memory for
// a row's code: codes are stored in the order of snippet numbers, but computed in the order of rows.
func (x *Index) reserveCodes(v *View, from Row) func(Row) []uint8 {
	present := map[uint64]uint64{}
	for row := range v.rows(from) {
		number := v.number(row)
		present[number/64] |= 1 << (number % 64)
	}
	indexes := slices.Sorted(maps.Keys(present))
	size := codeBytes(x.dim, x.kind)
	var added []flatSegment
	for some := range slices.Chunk(indexes, segmentWords) {
		words := make([]flatWord, len(some))
		codes := 0
		for i, index := range some {
			words[i] = flatWord{index: index, present: present[index], first: int32(codes)}
			codes += bits.OnesCount64(present[index])
		}
		added = append(added, flatSegment{codes: allocate[uint8](codes * size), words: words})
		x.bytes += int64(codes*size + len(memoryOf(words)))
	}
	x.segments = slices.Concat(x.segments, added)
	return func(row Row) []uint8 {
		number := v.number(row)
		at, _ := slices.BinarySearch(indexes, number/64)
		segment := &added[at/segmentWords]
		word := segment.words[at%segmentWords]
		id := int(word.first) + bits.OnesCount64(word.present&(1<<(number%64)-1))
		return segment.codes[id*size:][:size]
	}
}

// encodeFlat writes the flat code of the vector.
func (w *workspace) encodeFlat(code []uint8) {
	C.snip_flat_encode(floats(w.x), C.float(w.offset), C.int(w.dim), (*C.uint8_t)(&code[0]))
}

// buildFlatOnly is BuildIndex for the kind FlatOnly.
func buildFlatOnly(ctx context.Context, v *View, vectors int) (*Index, error) {
	book, err := train(ctx, v, vectors, 0)
	if err != nil {
		return nil, err
	}
	x, err := book.emptyIndex(FlatOnly).extendFlatOnly(ctx, v)
	if err != nil {
		return nil, err
	}
	x.added = 0 // the index was trained on these vectors, so they don't count as added since the training
	return x, nil
}

// extendFlatOnly implements Extend for a FlatOnly index.
func (x *Index) extendFlatOnly(ctx context.Context, v *View) (*Index, error) {
	next := *x
	next.end = max(x.end, v.end)
	next.logIndex = v.index
	codeOf := next.reserveCodes(v, x.end)
	w := newWorkspace(x.codebook)
	err := w.eachRow(ctx, v, x.end, func(Row) bool { return true }, func(row Row) {
		w.encodeFlat(codeOf(row))
		next.added++
		next.encoded++
	})
	if err != nil {
		return nil, err
	}
	return &next, nil
}

// scanFlat finds the candidates among all codes that pass the filter, and rescores the likeliest as it goes.
func (p *prober) scanFlat(ctx context.Context) error {
	return p.scanCodes(func(from int) (float32, error) {
		err := p.rescoreLikely(ctx, from)
		return p.estimateOf(p.floor()), err
	})
}

// scanCodes appends the candidates among all codes that pass the filter, in batches. afterBatch gets the index of a
// batch's first candidate, and returns the floor that the upper bounds of further candidates must reach.
func (p *prober) scanCodes(afterBatch func(from int) (floor float32, err error)) error {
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
	size := codeBytes(p.dim, p.scope.Index.kind)
	probe.floor = C.float(p.estimateOf(p.floor()))
	for _, segment := range p.scope.Index.segments {
		for words := segment.words; len(words) > 0; batch = min(3*batch, maxBatch) {
			var ids []int32
			ids, words = p.selectCodes(words, batch)
			if len(ids) == 0 {
				break
			}
			from := len(p.candidates)
			p.found = resized(p.found, len(ids))
			n := C.snip_flat_scan(level, (*C.uint8_t)(&segment.codes[0]), (*C.int32_t)(&ids[0]), C.int(len(ids)),
				C.int(p.dim), C.int(size), (*C.int8_t)(&p.flatQuery[0]), &probe, &p.found[0])
			for i := range n {
				p.found[i].row = C.uint32_t(p.handleOfCode(&segment, int(p.found[i].row), size))
			}
			p.addCandidates(p.found[:n])
			floor, err := afterBatch(from)
			if err != nil {
				return err
			}
			probe.floor = C.float(floor)
		}
	}
	return nil
}

// handleOfCode returns the handle of the row that a segment's code belongs to. size is the size of one code in bytes.
// In a FlatOnly index, a handle equals its row, which may be noRow.
func (p *prober) handleOfCode(segment *flatSegment, id, size int) handle {
	if p.scope.Index.kind != FlatOnly {
		return *handleInCode(segment.codes[id*size:][:size])
	}
	// The code may belong to a vector that has been replaced, in which case the lookup finds the new vector. That is a
	// needless but harmless candidate if the new vector is indexed. If it isn't, it must be skipped: the search has
	// already scanned the unindexed rows, and would find the vector twice.
	if row := p.scope.find(segment.numberOf(int32(id))); row < p.scope.Index.end {
		return handle(row)
	}
	return handle(noRow)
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
