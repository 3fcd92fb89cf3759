package vector

// #cgo noescape snip_codes_floor
// #cgo nocallback snip_codes_floor
// #cgo noescape snip_codes_scan
// #cgo nocallback snip_codes_scan
// #include "codes.h"
import "C"

import (
	"math"
	"slices"
	"unsafe"
)

// A scan waits for memory, so it is quicker with a first pass over 4-bit codes, which have half the bytes of the rows.
// The codes only rule out rows that the scan would drop, so a chunk may gain or lose them at any time.

// Codes are the 4-bit codes of a full chunk. They never change.
type Codes C.snip_codes

// minCodedRows is the size from which a chunk gets codes. In a smaller one, preparing the query costs what they save.
const minCodedRows = 128

// ScannedRows returns how many rows searches have scanned with codes, or would have, since ResetScannedRows.
func (s *Set) ScannedRows() int64 { return s.scanned.Load() }

// ResetScannedRows sets ScannedRows to 0.
func (s *Set) ResetScannedRows() { s.scanned.Store(0) }

// CodeBytes returns the memory of the codes, which Bytes leaves out.
func (s *Set) CodeBytes() int64 { return s.codeBytes }

// NextUncoded returns the next chunk to encode and the memory of its codes, or nil. A set with spilled rows has none.
func (s *Set) NextUncoded() (c *Chunk, bytes int64) {
	chunks := s.Chunks()
	if s.coded == len(chunks) || s.spilled > 0 {
		return nil, 0
	}
	c = chunks[s.coded]
	if c.Len() < c.capacity() {
		return nil, 0
	}
	return c, c.codeBytes()
}

// codeBytes returns the memory of a chunk's codes, or 0 if it gets none.
func (c *Chunk) codeBytes() int64 {
	if c.capacity() < minCodedRows || !CodesSupported() {
		return 0
	}
	return int64(C.snip_codes_size(C.int(c.capacity()), C.int(c.dim)))
}

// CodesSupported reports whether this CPU has the kernels for codes.
func CodesSupported() bool { return C.snip_codes_supported(level) != 0 }

// Encode returns the codes of a full chunk, or nil if it gets none. Any goroutine may call it.
func (c *Chunk) Encode() *Codes {
	block := c.resident()
	size := int(c.codeBytes())
	if block == nil || size == 0 {
		return nil
	}
	codes := (*C.snip_codes)(unsafe.Pointer(&allocate[uint8](size)[0]))
	params := c.rowIn(block, 0).params
	if C.snip_codes_encode((*C.int8_t)(&block[0]), params, C.int(c.capacity()), C.int(c.dim), codes) == 0 {
		return nil
	}
	return (*Codes)(codes)
}

// AddCodes keeps what Encode has returned for the chunk that NextUncoded returns.
func (s *Set) AddCodes(codes *Codes) {
	c := s.Chunks()[s.coded]
	s.coded++
	if codes != nil {
		c.codes.Store(codes)
		s.codeBytes += c.codeBytes()
	}
}

// DropCodes frees at least want bytes of codes, or all if there are fewer.
func (s *Set) DropCodes(want int64) {
	for want > 0 && s.coded > 0 {
		s.coded--
		if c := s.Chunks()[s.coded]; c.codes.Swap(nil) != nil {
			want -= c.codeBytes()
			s.codeBytes -= c.codeBytes()
		}
	}
}

const (
	// A scan is wide if its filter keeps one in wideShare rows, and wideRows for each match that it returns. With a
	// stricter filter it is quicker to gather the rows. With more matches, the codes rule out too few.
	wideShare = 3
	wideRows  = 256
	// The codes of a chunk have failed if they leave more than one in failedShare rows. Gathering these takes as long
	// as a plain scan of all.
	failedShare = 4
	// maxDeferred bounds firstPass.deferred.
	maxDeferred = 16 * ChunkRows
)

// isWide reports whether codes pay off in a scan for depth matches, among rows of which a filter keeps selected.
func isWide(rows, selected, depth int) bool {
	return selected >= rows/wideShare && min(rows, selected)/wideRows >= depth && CodesSupported()
}

// firstPass is a scanner's state for scanning codes.
type firstPass struct {
	// wide: the scanner uses codes. rows is the number of the search's rows, and seen that of the scanner's so far.
	wide       bool
	rows, seen int
	// deferred are rows of the scanner's scope that may reach the floor, but probably don't. They are compared last,
	// when the floor has risen above most of them.
	deferred []C.snip_survivor
	// The next skip chunks are scanned without codes. That number doubles with each of the failures in a row, so
	// vectors that the codes can't tell apart cost little more than a plain scan.
	skip, failures int
	// expected is the last result of expectedFloor, and expectedAt what seen was then. keys is its scratch space.
	expected   float64
	expectedAt int
	keys       []float64
}

// scanCodes scans a whole chunk, which begins at a row, with its codes. If it returns false, it has scanned nothing.
func (sc *scanner) scanCodes(c *Chunk, first Row) bool {
	if c.capacity() < minCodedRows {
		return false
	}
	sc.scope.set.scanned.Add(int64(c.capacity()))
	sc.seen += c.capacity()
	codes := c.codes.Load()
	if codes == nil {
		return false
	}
	if sc.skip > 0 {
		sc.skip--
		return false
	}
	if len(sc.deferred)+c.capacity() > maxDeferred {
		sc.addDeferred()
	}
	sc.gather() // the queued rows may raise the floor
	params := sc.params()
	floor := codesFloor(&params)
	if math.IsInf(float64(floor), -1) {
		return false
	}
	before := len(sc.deferred)
	sc.deferred = c.appendSurvivors(sc.deferred, codes, first, sc.search.Query, &params)
	survivors := sc.deferred[before:]
	sc.deferred = sc.deferred[:before]
	if sc.tooMany(survivors, c.capacity()/failedShare) {
		sc.skip = 1<<sc.failures - 1
		sc.failures++
		return false
	}
	sc.failures = 0
	for _, survivor := range survivors {
		if survivor.estimate >= floor {
			sc.addIfPassing(Row(survivor.row))
		} else {
			sc.deferred = append(sc.deferred, survivor)
		}
	}
	return true
}

// tooMany reports whether more than most survivors will probably have to be compared.
func (sc *scanner) tooMany(survivors []C.snip_survivor, most int) bool {
	if len(survivors) <= most || !sc.best.full() {
		return len(survivors) > most
	}
	// The floor is low early in a scan, and the survivors only have to be compared if they reach the last one.
	params := sc.paramsFor(sc.expectedFloor())
	floor := codesFloor(&params)
	for _, survivor := range survivors {
		if survivor.ceiling >= floor {
			most--
		}
	}
	return most < 0
}

// expectedFloor returns the floor at the end of the search, if the other rows are like those that the scanner has seen.
// The scanner has all its matches.
func (sc *scanner) expectedFloor() float64 {
	if sc.seen < 2*sc.expectedAt { // it changes too little to sort the matches for each chunk
		return sc.expected
	}
	sc.keys = sc.keys[:0]
	for i := range sc.best.matches {
		sc.keys = append(sc.keys, sc.best.key(&sc.best.matches[i]))
	}
	slices.Sort(sc.keys)
	remain := 1 + len(sc.keys)*sc.seen/sc.rows // so many of the matches will still be among the best
	sc.expected = sc.keys[max(len(sc.keys)-1-remain, 0)]
	sc.expectedAt = sc.seen
	return sc.expected
}

// codesFloor returns the ceiling below which a scan with some parameters drops a row.
func codesFloor(params *C.snip_query) C.float { return C.snip_codes_floor(params) }

// appendSurvivors appends the rows of a chunk that its codes don't rule out. first is the chunk's first row.
func (c *Chunk) appendSurvivors(
	list []C.snip_survivor, codes *Codes, first Row, q *Query, params *C.snip_query,
) []C.snip_survivor {
	end := len(list)
	list = slices.Grow(list, c.capacity())[:end+c.capacity()]
	found := C.snip_codes_scan((*C.snip_codes)(codes), C.int(c.capacity()), C.int(c.dim),
		(*C.int16_t)(&q.quantized[0]), params, C.uint32_t(first), &list[end])
	return list[:end+int(found)]
}

// addDeferred queues the deferred rows that may still reach the floor.
func (sc *scanner) addDeferred() {
	sc.addSurvivors(sc.deferred)
	sc.deferred = sc.deferred[:0]
}

// addSurvivors queues the rows of the scanner's scope that may still reach the floor.
func (sc *scanner) addSurvivors(survivors []C.snip_survivor) {
	for batch := range slices.Chunk(survivors, ChunkRows) {
		params := sc.params()
		floor := codesFloor(&params)
		for _, survivor := range batch {
			if survivor.ceiling >= floor {
				sc.addIfPassing(Row(survivor.row))
			}
		}
	}
}

func (sc *scanner) addIfPassing(row Row) {
	if !sc.search.filtered() || sc.search.passes(sc.scope.number(row)) {
		sc.add(row)
	}
}
