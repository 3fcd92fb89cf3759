package text

import (
	"iter"
	"math/bits"
	"slices"
	"unsafe"
)

// PostingList is the decoded posting list of a term in one part of an index, sorted by snippet number. It is immutable.
//
// The list is divided into blocks of consecutive numbers. A posting takes 4 bytes: its offset in the block, and the
// index of its impact. Postings share impacts, so the ranking computes a score once for each impact, not for each
// posting.
type PostingList struct {
	blocks   []block
	postings []packed
	impacts  []impact
}

// A block covers blockSize consecutive snippet numbers: few enough that their score accumulators fit in the CPU cache.
const (
	blockBits = 14
	blockSize = 1 << blockBits
)

type block struct {
	number uint64 // the numbers of its snippets, divided by blockSize
	// The block's postings and impacts begin at these indexes, and end where those of the next block begin.
	postings, impacts uint32
	// dense is nil if the block has fewer than densePostings postings.
	dense *denseBlock
}

// packed is a posting: the snippet's offset in the block, and an index into the block's impacts.
type packed struct{ at, impact uint16 }

// impact is all that a posting's score depends on (as in Lucene): the term frequency and the length of the snippet. A
// block may list the same impact twice.
type impact struct{ count, length uint32 }

// densePostings is the number of postings from which a block is dense. A denseBlock then takes about as much memory as
// the postings themselves, or less.
const densePostings = 512

// denseBlock lets the ranking look up single snippets in a long block, and bound its scores, without scanning it.
type denseBlock struct {
	// bits has a bit for each snippet with a posting. ranks[i] is the number of bits set before bits[i].
	bits  blockBitmap
	ranks [blockSize / 64]uint16
	// peaks dominate all impacts of the block. They have the shortest length for the term frequencies 1, 2 and 3, and
	// the shortest length and highest frequency among the remaining impacts.
	peaks [4]impact
}

// blockBitmap has a bit for each snippet number of a block.
type blockBitmap [blockSize / 64]uint64

func newDenseBlock(postings []packed, impacts []impact) *denseBlock {
	return denseBlock{}.with(postings, impacts)
}

// with returns a copy that also has some further postings.
func (d denseBlock) with(postings []packed, impacts []impact) *denseBlock {
	for _, p := range postings {
		d.bits[p.at%blockSize/64] |= 1 << (p.at % 64)
	}
	for i := 1; i < len(d.ranks); i++ {
		d.ranks[i] = d.ranks[i-1] + uint16(bits.OnesCount64(d.bits[i-1]))
	}
	for _, k := range impacts {
		peak := &d.peaks[min(k.count-1, uint32(len(d.peaks)-1))]
		if peak.count == 0 {
			*peak = k
		}
		*peak = impact{max(peak.count, k.count), min(peak.length, k.length)}
	}
	return &d
}

// find returns the index of the posting at an offset, if there is one.
func (d *denseBlock) find(at uint16) (index int, found bool) {
	i := at % blockSize / 64
	// This is a rank query. The shift drops the bits of later offsets, and makes the bit of at the sign bit.
	upTo := d.bits[i] << (63 - at%64)
	return int(d.ranks[i]) + bits.OnesCount64(upTo) - 1, int64(upTo) < 0
}

// blockPostings is one block of a posting list.
type blockPostings struct {
	postings []packed
	impacts  []impact
	dense    *denseBlock
}

// find returns the impact of the posting at an offset, if there is one.
func (p *blockPostings) find(at uint16) (impact, bool) {
	var i int
	var found bool
	if p.dense != nil {
		i, found = p.dense.find(at)
	} else {
		for end := len(p.postings); i < end; {
			if middle := (i + end) / 2; p.postings[middle].at < at {
				i = middle + 1
			} else {
				end = middle
			}
		}
		found = i < len(p.postings) && p.postings[i].at == at
	}
	if !found {
		return impact{}, false
	}
	return p.impacts[p.postings[i].impact], true
}

// Len returns the number of postings.
func (l *PostingList) Len() int { return len(l.postings) }

// Bytes returns the memory that the list takes.
func (l *PostingList) Bytes() int {
	n := int(unsafe.Sizeof(block{}))*len(l.blocks) + 4*len(l.postings) + 8*len(l.impacts)
	for i := range l.blocks {
		if l.blocks[i].dense != nil {
			n += int(unsafe.Sizeof(denseBlock{}))
		}
	}
	return n
}

// Clone returns a copy that doesn't belong to an Arena.
func (l *PostingList) Clone() PostingList {
	if l.Len() == 0 {
		return PostingList{} // an empty slice of the arena would keep the arena alive
	}
	return PostingList{slices.Clone(l.blocks), slices.Clone(l.postings), slices.Clone(l.impacts)}
}

// block returns the list's i-th block.
func (l *PostingList) block(i int) blockPostings {
	first := &l.blocks[i]
	// The block ends where the next one begins, or with the list.
	postings := len(l.postings)
	impacts := len(l.impacts)
	if i+1 < len(l.blocks) {
		postings = int(l.blocks[i+1].postings)
		impacts = int(l.blocks[i+1].impacts)
	}
	return blockPostings{l.postings[first.postings:postings], l.impacts[first.impacts:impacts], first.dense}
}

// between returns a copy of the blocks with numbers in [first, end).
func (l *PostingList) between(first, end uint64) PostingList {
	part := PostingList{}
	for i := range l.blocks {
		if number := l.blocks[i].number; number >= first && number < end {
			p := l.block(i)
			part.blocks = append(part.blocks,
				block{number, uint32(len(part.postings)), uint32(len(part.impacts)), p.dense})
			part.postings = append(part.postings, p.postings...)
			part.impacts = append(part.impacts, p.impacts...)
		}
	}
	return part
}

// appendTo appends the postings to all.
func (l *PostingList) appendTo(all []Posting) []Posting {
	all = slices.Grow(all, len(l.postings))
	for i := range l.blocks {
		from := l.blocks[i].number * blockSize
		block := l.block(i)
		for _, p := range block.postings {
			k := block.impacts[p.impact]
			all = append(all, Posting{Number: from + uint64(p.at), Count: k.count, Length: k.length})
		}
	}
	return all
}

// numbers yields the numbers of the list's snippets in ascending order.
func (l *PostingList) numbers() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range l.blocks {
			from := l.blocks[i].number * blockSize
			for _, p := range l.block(i).postings {
				if !yield(from + uint64(p.at)) {
					return
				}
			}
		}
	}
}

// among yields those of some sorted numbers that the list has.
func (l *PostingList) among(sorted []uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range l.blocks {
			from := l.blocks[i].number * blockSize
			first, _ := slices.BinarySearch(sorted, from)
			end, _ := slices.BinarySearch(sorted, from+blockSize)
			block := l.block(i)
			for _, number := range sorted[first:end] {
				if _, found := block.find(uint16(number - from)); found && !yield(number) {
					return
				}
			}
		}
	}
}

// intersect filters sorted postings in place. It keeps those whose snippets are also in the list, each with the lower
// of the two term frequencies.
func (l *PostingList) intersect(postings []Posting) []Posting {
	kept := postings[:0]
	for i := range l.blocks {
		number := l.blocks[i].number
		block := l.block(i)
		// The loop also passes the postings of earlier blocks, which the list doesn't have. Their offsets may match by
		// chance, so the block number is compared too.
		for ; len(postings) > 0 && postings[0].Number/blockSize <= number; postings = postings[1:] {
			p := postings[0]
			if k, found := block.find(uint16(p.Number % blockSize)); found && p.Number/blockSize == number {
				p.Count = min(p.Count, k.count)
				kept = append(kept, p)
			}
		}
	}
	return kept
}

// Arena holds the posting lists that one search decodes. It is reused by later searches.
type Arena struct {
	// Scratch is a buffer for postings on their way to List.
	Scratch []Posting
	// merged is the other buffer of Read.
	merged []Posting

	// made has the lists, one after the other.
	made PostingList
	// recent is a direct-mapped cache that deduplicates impacts: it maps the hash of an impact to its index in the
	// current block. Its entries may be stale, so they are verified.
	recent [1 << 10]uint16
}

// List builds a posting list in the arena, from postings that are sorted by number.
func (m *Arena) List(postings []Posting) PostingList {
	if len(postings) == 0 {
		return PostingList{}
	}
	l := &m.made
	before := m.size()
	l.postings = slices.Grow(l.postings, len(postings))
	for len(postings) > 0 {
		// Each round packs the postings of one block, straight into the capacity that Grow has reserved.
		number := postings[0].Number / blockSize
		first := len(l.postings)
		firstImpact := len(l.impacts)
		out := l.postings[first : first+len(postings)]
		n := 0
		for ; n < len(postings) && postings[n].Number/blockSize == number; n++ {
			k := impact{postings[n].Count, postings[n].Length}
			recent := &m.recent[(k.length<<2+k.count)%uint32(len(m.recent))]
			if i := firstImpact + int(*recent); i >= len(l.impacts) || l.impacts[i] != k {
				*recent = uint16(len(l.impacts) - firstImpact)
				l.impacts = append(l.impacts, k)
			}
			out[n] = packed{uint16(postings[n].Number % blockSize), *recent}
		}
		l.postings = l.postings[:first+n]
		postings = postings[n:]
		// A block's indexes count from the start of its own list, not from that of the arena.
		next := block{number, uint32(first - before.postings), uint32(firstImpact - before.impacts), nil}
		if n >= densePostings {
			next.dense = newDenseBlock(out[:n], l.impacts[firstImpact:])
		}
		l.blocks = append(l.blocks, next)
	}
	return m.since(before)
}

// since returns the list that was built since the arena had the given size.
func (m *Arena) since(before listSize) PostingList {
	l := &m.made
	return PostingList{slices.Clip(l.blocks[before.blocks:]), slices.Clip(l.postings[before.postings:]),
		slices.Clip(l.impacts[before.impacts:])}
}

// listSize has the lengths of the slices of a PostingList.
type listSize struct{ blocks, postings, impacts int }

func (m *Arena) size() listSize {
	return listSize{len(m.made.blocks), len(m.made.postings), len(m.made.impacts)}
}

// truncate frees the lists that were built since the arena had the given size.
func (m *Arena) truncate(s listSize) {
	l := &m.made
	clear(l.blocks[s.blocks:]) // so that their dense blocks can be collected
	l.blocks = l.blocks[:s.blocks]
	l.postings = l.postings[:s.postings]
	l.impacts = l.impacts[:s.impacts]
}
