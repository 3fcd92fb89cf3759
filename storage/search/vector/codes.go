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

// A scan is limited by memory bandwidth, so it is quicker with a first pass over 4-bit codes, which are half the size
// of the rows. The codes give each row an upper bound, its ceiling. A row survives the first pass if its ceiling
// reaches the floor, which is the least that a row needs to be among the best matches so far. The codes only rule out
// rows that the scan would drop anyway, so a chunk may gain or lose its codes at any time.

// Codes are the 4-bit codes of a full chunk. They never change.
type Codes C.snip_codes

// minCodedRows is the fewest rows for which a chunk gets codes. In a smaller chunk, preparing the query costs as much
// time as the codes save.
const minCodedRows = 128

// ScannedRows returns how many rows searches have scanned since ResetScannedRows. It counts only the scans that codes
// would speed up, whether or not the set has codes.
func (s *Set) ScannedRows() int64 { return s.scanned.Load() }

// ResetScannedRows sets ScannedRows to 0.
func (s *Set) ResetScannedRows() { s.scanned.Store(0) }

// CodeBytes returns the memory of the codes, which Bytes leaves out.
func (s *Set) CodeBytes() int64 { return s.codeBytes }

// NextUncoded returns the next chunk to encode, and the memory that its codes will take. It returns nil if no full
// chunk is left to encode, or if the set has spilled rows.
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

// AddCodes attaches the result of Encode to the chunk that NextUncoded currently returns.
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
	// Only wide scans use codes. A scan is wide if its filter keeps at least 1/wideShare of the rows, and at least
	// wideRows rows for each requested match. With a stricter filter, it is quicker to fetch the passing rows one by
	// one. With more requested matches, the codes rule out too few rows.
	wideShare = 3
	wideRows  = 256
	// The first pass over a chunk has failed if more than 1/failedShare of the rows survive it. Fetching that many rows
	// one by one takes as long as a plain scan of the chunk.
	failedShare = 4
	// maxDeferred bounds firstPass.deferred.
	maxDeferred = 16 * ChunkRows
)

// isWide reports whether codes pay off in a scan. rows is the number of all rows, selected is how many of them the
// filter keeps, and depth is the number of requested matches.
func isWide(rows, selected, depth int) bool {
	return selected >= rows/wideShare && min(rows, selected)/wideRows >= depth && CodesSupported()
}

// firstPass is a scanner's state for scanning codes.
type firstPass struct {
	// wide is set if the scanner uses codes. rows is the number of rows in the whole search, and seen is how many of
	// them this scanner has seen so far.
	wide       bool
	rows, seen int
	// deferred are rows of the scanner's scope that may reach the floor, but probably don't. They are compared last,
	// when the floor has risen above most of them.
	deferred []C.snip_survivor
	// skip is the number of chunks to scan without codes before trying codes again. failures counts the consecutive
	// failed first passes, each of which about doubles skip. With this backoff, vectors that the codes can't tell apart
	// cost little more than a plain scan.
	skip, failures int
	// expected caches the result of expectedFloor, and expectedAt is the value of seen when it was computed. keys is
	// scratch space for expectedFloor.
	expected   float64
	expectedAt int
	keys       []float64
}

// scanCodes scans a whole chunk with the help of its codes. first is the chunk's first row. If scanCodes returns false,
// the caller must scan the chunk without codes.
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

// tooMany reports whether the number of survivors that have to be compared with the query will probably exceed most.
func (sc *scanner) tooMany(survivors []C.snip_survivor, most int) bool {
	if len(survivors) <= most || !sc.best.full() {
		return len(survivors) > most
	}
	// Early in a scan the floor is low, so many rows survive. Count only those that reach the expected final floor,
	// because the others are deferred and will probably never be compared.
	params := sc.paramsFor(sc.expectedFloor())
	floor := codesFloor(&params)
	for _, survivor := range survivors {
		if survivor.ceiling >= floor {
			most--
		}
	}
	return most < 0
}

// expectedFloor estimates the floor at the end of the search, assuming that the remaining rows resemble the rows seen
// so far. sc.best must be full.
func (sc *scanner) expectedFloor() float64 {
	// The estimate changes slowly and needs a sort, so it is recomputed only when seen has doubled.
	if sc.seen < 2*sc.expectedAt {
		return sc.expected
	}
	sc.keys = sc.keys[:0]
	for i := range sc.best.matches {
		sc.keys = append(sc.keys, sc.best.key(&sc.best.matches[i]))
	}
	slices.Sort(sc.keys)
	remain := 1 + len(sc.keys)*sc.seen/sc.rows // how many of the current matches should stay among the best
	sc.expected = sc.keys[max(len(sc.keys)-1-remain, 0)]
	sc.expectedAt = sc.seen
	return sc.expected
}

// codesFloor returns the floor of a scan with these parameters. A row whose ceiling is below it can be dropped.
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
