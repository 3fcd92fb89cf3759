package text

import "slices"

// List has the postings of a word in one part of an index, in the order of their numbers. It is made for the ranking:
// a posting takes 4 bytes, and what postings add to a score is computed once for all of a page that have the same count
// and length. Nobody changes a list.
type PostingList struct {
	blocks   []block
	postings []packed
	impacts  []impact
}

// A page has the postings of pageSize successive numbers: so few that their scores stay in the processor's cache.
const (
	blockBits = 14
	blockSize = 1 << blockBits
)

type block struct {
	number uint64 // those of its snippets, divided by pageSize
	// Its postings and kinds begin here, and end where those of the next page begin.
	postings, impacts uint32
}

// packed is a posting: the snippet's place in the page, and the index of the kind among those of the page.
type packed struct{ at, impact uint16 }

// kind is the count and the length of postings. A page may have the same kind twice.
type impact struct{ count, length uint32 }

// Len returns the number of postings.
func (l *PostingList) Len() int { return len(l.postings) }

// Bytes returns the memory of the postings.
func (l *PostingList) Bytes() int { return 16*len(l.blocks) + 4*len(l.postings) + 8*len(l.impacts) }

// Clone returns a copy that doesn't belong to a Memory.
func (l *PostingList) Clone() PostingList {
	return PostingList{slices.Clone(l.blocks), slices.Clone(l.postings), slices.Clone(l.impacts)}
}

// page returns the page with an index.
func (l *PostingList) block(i int) ([]packed, []impact) {
	first, postings, kinds := l.blocks[i], len(l.postings), len(l.impacts)
	if i+1 < len(l.blocks) {
		postings, kinds = int(l.blocks[i+1].postings), int(l.blocks[i+1].impacts)
	}
	return l.postings[first.postings:postings], l.impacts[first.impacts:kinds]
}

// between returns a copy of the pages with numbers in [first, last).
func (l *PostingList) between(first, last uint64) PostingList {
	part := PostingList{}
	for i := range l.blocks {
		if number := l.blocks[i].number; number >= first && number < last {
			postings, kinds := l.block(i)
			part.blocks = append(part.blocks, block{number, uint32(len(part.postings)), uint32(len(part.impacts))})
			part.postings, part.impacts = append(part.postings, postings...), append(part.impacts, kinds...)
		}
	}
	return part
}

// appendTo appends the postings to all.
func (l *PostingList) appendTo(all []Posting) []Posting {
	all = slices.Grow(all, len(l.postings))
	for i := range l.blocks {
		from := l.blocks[i].number * blockSize
		postings, kinds := l.block(i)
		for _, p := range postings {
			k := kinds[p.impact]
			all = append(all, Posting{Number: from + uint64(p.at), Count: k.count, Length: k.length})
		}
	}
	return all
}

// both keeps the sorted postings of snippets that are also in the list, with the lower of the two counts.
func (l *PostingList) intersect(some []Posting) []Posting {
	kept := some[:0]
	var postings []packed
	var kinds []impact
	next, number := 0, uint64(0) // number is that of the page before next
	for _, p := range some {
		for next < len(l.blocks) && (next == 0 || number < p.Number/blockSize) {
			number = l.blocks[next].number
			postings, kinds = l.block(next)
			next++
		}
		if number != p.Number/blockSize {
			continue
		}
		at := uint16(p.Number % blockSize)
		if postings = postings[seek(postings, at):]; len(postings) > 0 && postings[0].at == at {
			p.Count = min(p.Count, kinds[postings[0].impact].count)
			kept = append(kept, p)
		}
	}
	return kept
}

// seek returns the index of the first posting at a place or behind it. That should be near.
func seek(list []packed, at uint16) int {
	end := 1
	for end < len(list) && list[end].at < at {
		end *= 2
	}
	low, high := end/2, min(end, len(list))
	for low < high {
		if middle := (low + high) / 2; list[middle].at < at {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// Memory has the lists that one search makes.
type Arena struct {
	// Postings are for those who decode postings and then make a list of them.
	Scratch []Posting

	made PostingList
	// recent has the index of a kind that was added lately, by a hash.
	recent [1 << 10]uint16
}

// List makes a list of sorted postings.
func (m *Arena) List(postings []Posting) PostingList {
	before := m.size()
	for i := range postings {
		m.add(before, postings[i])
	}
	return m.since(before)
}

// add adds a posting to the list that began at from. The numbers must ascend.
func (m *Arena) add(from listSize, p Posting) {
	l := &m.made
	if n := len(l.blocks); n == from.blocks || l.blocks[n-1].number != p.Number/blockSize {
		l.blocks = append(l.blocks, block{number: p.Number / blockSize, postings: uint32(len(l.postings) - from.postings),
			impacts: uint32(len(l.impacts) - from.impacts)})
	}
	kinds := l.impacts[from.impacts+int(l.blocks[len(l.blocks)-1].impacts):]
	k := impact{p.Count, p.Length}
	recent := &m.recent[(k.length<<2+k.count)%uint32(len(m.recent))]
	if int(*recent) >= len(kinds) || kinds[*recent] != k {
		*recent = uint16(len(kinds))
		l.impacts = append(l.impacts, k)
	}
	l.postings = append(l.postings, packed{uint16(p.Number % blockSize), *recent})
}

// listSize is the length of the slices of a list.
type listSize struct{ blocks, postings, impacts int }

func (m *Arena) size() listSize {
	return listSize{len(m.made.blocks), len(m.made.postings), len(m.made.impacts)}
}

// since returns the list that was made since a size.
func (m *Arena) since(s listSize) PostingList {
	return PostingList{slices.Clip(m.made.blocks[s.blocks:]), slices.Clip(m.made.postings[s.postings:]),
		slices.Clip(m.made.impacts[s.impacts:])}
}

// forget frees the memory of the lists that were made since a size.
func (m *Arena) truncate(s listSize) {
	m.made.blocks, m.made.postings, m.made.impacts = m.made.blocks[:s.blocks], m.made.postings[:s.postings],
		m.made.impacts[:s.impacts]
}
