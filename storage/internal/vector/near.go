package vector

// #cgo noescape snip_sum
// #cgo nocallback snip_sum
// #cgo noescape snip_signs
// #cgo nocallback snip_signs
// #cgo noescape snip_near
// #cgo nocallback snip_near
// #include "near.h"
import "C"

import (
	"context"
	"math"
	"slices"
	"sync"
	"unsafe"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Near finds the vectors that are probably the nearest for the metric cosine. It knows the direction of each from the
// centre of all by 256 signs, whatever the dimension. Each sign that differs from the query's costs as much as the
// query's value there is large. The first half of the signs chooses the vectors whose other half is worth a look: so a
// search reads a fortieth of what a Scanner reads with 768 numbers. A Near belongs to one goroutine.
type Near struct {
	chunks []*Chunk
	// signs are those of the scanned chunks, if these are full. Searches for the same query share the list.
	signs []*chunkSigns
	want  int
	// costs are those of each four signs, by their values.
	costs [BytesOfSigns][2][16]uint8
	// counts are those of the found rows by how far they are. within is their sum up to limit.
	counts [maxFar + 1]uint32
	limit  int
	within int
	// expected: limit began with what some of the rows say.
	expected bool
	found    []farRow
	others   []farRow // of chunks that aren't full
	buf      [LargeChunk]C.snip_far
}

const (
	// BytesOfSigns is the memory that the signs of a vector take, once a Near needs them.
	BytesOfSigns = C.SNIP_SIGNS / 8
	// firstBytes are those of the signs that choose firstShare times as many vectors as wanted.
	firstBytes = C.SNIP_FIRST / 8
	otherBytes = BytesOfSigns - firstBytes
	firstShare = 6
	// maxFar is the most that the costs of the first signs are together, and the most of the others.
	maxFar = math.MaxUint8
)

// farRow is a row and how far it is from the query.
type farRow struct{ chunk, row, far int32 }

// NewNear returns a search for about the want nearest vectors of a set's chunks.
func NewNear(q *Query, chunks []*Chunk, want int) *Near {
	n := &Near{chunks: chunks, signs: make([]*chunkSigns, len(chunks)), want: want, limit: maxFar}
	if len(chunks) > 0 {
		values := make([]float32, len(q.values))
		for i, x := range q.values {
			values[i] = float32(x)
		}
		row := newChunk(1, chunks[0].dim, chunks[0].centre)
		row.centre.find(chunks)
		bytes := row.Read(nil)
		row.rows[0] = round(bytes, snippet.VectorOf(values))
		row.used.Store(1)
		mixed := make([]float32, C.SNIP_SIGNS)
		row.sum(bytes, mixed)
		for i, x := range row.centre.values {
			mixed[i] -= x
		}
		n.setCosts(mixed)
		n.expect()
	}
	return n
}

// sampledChunks is how many chunks say in advance how far the nearest vectors will be.
const sampledChunks = 512

// expect sets the limit to what will be needed. Otherwise a search would find ten times as many vectors before it
// knows.
func (n *Near) expect() {
	rows := 0
	if len(n.chunks) < 2*sampledChunks {
		return
	}
	for i := range sampledChunks {
		if c := n.chunks[i*len(n.chunks)/sampledChunks]; c.Len() == LargeChunk {
			if signs := c.allSigns(); signs != nil {
				rows += n.scan(signs, C.SNIP_BLOCK, signs)
			}
		}
	}
	within := 0
	for far, count := range n.counts {
		within += int(count)
		if within*len(n.chunks)*LargeChunk > 2*firstShare*n.want*rows {
			n.limit, n.expected = far, true
			break
		}
	}
	clear(n.counts[:])
}

// scan writes those of the first rows that are within the limit to buf, and returns how many there are. The signs of
// next are scanned soon.
func (n *Near) scan(signs *chunkSigns, rows int, next *chunkSigns) int {
	return int(C.snip_near(C.int(level), (*C.uint8_t)(&signs.first[0]), C.int(rows), (*C.uint8_t)(&next.first[0]),
		(*C.uint8_t)(&n.costs[0][0][0]), C.int(n.limit), (*C.uint32_t)(&n.counts[0]), &n.buf[0]))
}

// Fork returns another search for the same vectors, before the first call of Scan.
func (n *Near) Fork() *Near {
	other := *n
	return &other
}

// Again reports whether all chunks must be scanned again, because too few vectors were as near as expected.
func (n *Near) Again() bool {
	if !n.expected || n.within >= firstShare*n.want {
		return false
	}
	*n = Near{chunks: n.chunks, signs: n.signs, want: n.want, costs: n.costs, limit: maxFar}
	return true
}

// setCosts makes the costs for a query's mixed values.
func (n *Near) setCosts(mixed []float32) {
	var sums [2]float64
	for i, x := range mixed {
		sums[i/C.SNIP_FIRST] += math.Abs(float64(x))
	}
	if sums[0]+sums[1] == 0 {
		return
	}
	scale := (maxFar - C.SNIP_FIRST/4/2) / max(sums[0], sums[1]) // the rest is for rounding
	for i := range C.SNIP_SIGNS / 4 {
		costs := &n.costs[i/2][i%2]
		for signs := range costs {
			cost := 0.0
			for j, x := range mixed[4*i : 4*i+4] {
				if below := signs>>j&1 == 1; below != (x < 0) {
					cost += math.Abs(float64(x))
				}
			}
			costs[signs] = uint8(cost*scale + 0.5)
		}
	}
}

// centre is the middle of a set's vectors. Those of some models are all on one side of the origin, so
// their signs say little before it is subtracted.
type centre struct {
	once   sync.Once
	values []float32
}

// centreChunks is how many chunks the centre is made of.
const centreChunks = 64

// find makes the centre at the first call.
func (c *centre) find(chunks []*Chunk) {
	c.once.Do(func() {
		c.values = make([]float32, C.SNIP_SIGNS)
		count := 0
		for i := 0; i < len(chunks); i += 1 + len(chunks)/centreChunks {
			if n := chunks[i].Len(); n > 0 {
				if bytes := chunks[i].Read(nil); bytes != nil {
					chunks[i].sum(bytes, c.values)
					count += n
				}
			}
		}
		for i := range c.values {
			c.values[i] /= float32(max(count, 1))
		}
	})
}

// sum adds the mixed values of all rows, which have these bytes.
func (c *Chunk) sum(bytes []int8, values []float32) {
	C.snip_sum((*C.int8_t)(&bytes[0]), &c.rows[0], C.int(c.Len()), C.int(c.dim), (*C.float)(&values[0]))
}

// ScanChunks is how many chunks a call of Scan should have.
const ScanChunks = 16

// Scan looks at all vectors of some chunks by their places. The signs are made when a chunk is full: until then, its
// vectors are all taken for near.
func (n *Near) Scan(from, to int) {
	if n.found == nil {
		n.found = make([]farRow, 0, 3*firstShare*n.want+LargeChunk)
	}
	var full []int
	for i, c := range n.chunks[from:to] { // a loop of its own, in which the processor fetches many at a time
		rows := c.Len()
		if rows == len(c.rows) {
			n.signs[from+i] = c.allSigns()
		}
		if n.signs[from+i] != nil {
			full = append(full, from+i)
			continue
		}
		for row := range rows {
			n.others = append(n.others, farRow{chunk: int32(from + i), row: int32(row)})
		}
	}
	for i, chunk := range full {
		next := full[min(i+1, len(full)-1)]
		found := n.scan(n.signs[chunk], len(n.chunks[chunk].rows), n.signs[next])
		if len(n.found)+found > cap(n.found) {
			n.found = slices.DeleteFunc(n.found, func(r farRow) bool { return int(r.far) > n.limit })
		}
		for _, r := range n.buf[:found] {
			n.found = append(n.found, farRow{int32(chunk), int32(r.row), int32(r.far)})
		}
		n.within += found
		n.narrow()
	}
}

// narrow lowers the limit as long as enough vectors are within it.
func (n *Near) narrow() {
	for n.limit > 0 && n.within-int(n.counts[n.limit]) >= firstShare*n.want {
		n.within -= int(n.counts[n.limit])
		n.limit--
	}
}

// Join adds what another search for the same query has found in other chunks.
func (n *Near) Join(other *Near) {
	n.others = append(n.others, other.others...)
	n.limit = min(n.limit, other.limit)
	n.within = 0
	for i, count := range other.counts {
		n.counts[i] += count
		if i <= n.limit {
			n.within += int(n.counts[i])
		}
	}
	n.narrow()
	n.found = append(n.found, other.found...)
}

// Rows calls fn for each of the nearest vectors, and returns how many there are. They may be more than wanted, if the last
// ones are equally far. Their number doesn't depend on the order of the scans.
func (n *Near) Rows(fn func(chunk, row int)) int {
	found := slices.DeleteFunc(n.found, func(r farRow) bool { return int(r.far) > n.limit })
	half := 0
	if len(found) > manyFound {
		half = len(found) / 2
	}
	var counts, more [2*maxFar + 1]int
	var wait sync.WaitGroup
	wait.Go(func() { n.weigh(found[:half], &more) })
	n.weigh(found[half:], &counts)
	wait.Wait()
	for far := range more {
		counts[far] += more[far]
	}
	limit, within := 0, counts[0]
	for limit < len(counts)-1 && within < n.want {
		limit++
		within += counts[limit]
	}
	for _, r := range found {
		if int(r.far) <= limit {
			fn(int(r.chunk), int(r.row))
		}
	}
	for _, r := range n.others {
		fn(int(r.chunk), int(r.row))
	}
	return within + len(n.others)
}

// manyFound is the number of vectors from which two processors look at their other signs. Fewer take less than 1 ms.
const manyFound = 10_000

// weigh adds what the other signs cost to some found rows, and counts the rows by the sum.
func (n *Near) weigh(found []farRow, counts *[2*maxFar + 1]int) {
	costs := [otherBytes][2][16]uint8(n.costs[firstBytes:])
	var signs [64][otherBytes]uint8
	for some := range slices.Chunk(found, len(signs)) {
		for i, r := range some { // only a copy, so that the processor fetches many at a time
			signs[i] = [otherBytes]uint8(n.signs[r.chunk].others[r.row*otherBytes:])
		}
		for i := range some {
			far := some[i].far
			for j, eight := range &signs[i] {
				far += int32(costs[j][0][eight&15]) + int32(costs[j][1][eight>>4])
			}
			some[i].far = far
			counts[far]++
		}
	}
}

// Sign makes the signs of all full chunks. Otherwise the first search does.
func (s *Set) Sign(ctx context.Context) {
	chunks := s.Chunks()
	s.centre.find(chunks)
	for _, c := range chunks {
		if ctx.Err() == nil && c.Len() == len(c.rows) {
			c.allSigns()
		}
	}
}

// chunkSigns are the signs of all rows of a chunk: first those that a search reads in any case.
type chunkSigns struct{ first, others []uint8 }

// allSigns returns the signs of a full chunk, or nil if it is in a damaged file. The centre is known.
func (c *Chunk) allSigns() *chunkSigns {
	if signs := c.signs.Load(); signs != nil {
		return signs
	}
	bytes := c.Read(nil)
	if bytes == nil {
		return nil
	}
	inBlocks := (len(c.rows) + C.SNIP_BLOCK - 1) / C.SNIP_BLOCK * C.SNIP_BLOCK
	signs := &chunkSigns{make([]uint8, inBlocks*firstBytes), make([]uint8, len(c.rows)*otherBytes)}
	if len(c.rows) == LargeChunk {
		C.snip_huge_pages(unsafe.Pointer(&signs.first[0]), C.size_t(len(signs.first)))
	}
	C.snip_signs((*C.int8_t)(&bytes[0]), &c.rows[0], C.int(len(c.rows)), C.int(c.dim), (*C.float)(&c.centre.values[0]),
		(*C.uint8_t)(&signs.first[0]), (*C.uint8_t)(&signs.others[0]))
	c.signs.Store(signs)
	return signs
}
