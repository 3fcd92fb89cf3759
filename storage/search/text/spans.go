package text

import (
	"encoding/binary"
	"math"
	"sort"
)

// OwnerSpan is a piece of a term's encoded posting list in a segment, for searches within owners. It has all postings
// of the owners in [First, Last], and may have some postings of the owners next to them.
type OwnerSpan struct {
	First, Last uint32
	// Chunks are the values of consecutive chunks, concatenated.
	Chunks []byte
	// skips is a skip list, sorted by owner. It is nil until AddSkips.
	skips []skip
}

// skip says at which offset the postings of an owner begin.
type skip struct{ owner, offset uint32 }

// skipInterval is the number of owners between two skips.
const skipInterval = 16

// cutOwner splits the first owner and its encoded postings off a chunk. ok is false if the chunk is damaged.
func cutOwner(chunk []byte) (owner uint32, body, rest []byte, ok bool) {
	// The postings follow two uvarints: the owner's number and their size. A search passes many owners to find one, so
	// the usual cases are decoded inline: a number of one, two or three bytes, and a size of one byte.
	var number, size uint64
	var n int // the length of both uvarints
	switch {
	case len(chunk) > 1 && chunk[0]|chunk[1] < 0x80:
		number = uint64(chunk[0])
		size = uint64(chunk[1])
		n = 2
	case len(chunk) > 2 && chunk[0] >= 0x80 && chunk[1]|chunk[2] < 0x80:
		number = uint64(chunk[0]&0x7f) | uint64(chunk[1])<<7
		size = uint64(chunk[2])
		n = 3
	case len(chunk) > 3 && chunk[0]&chunk[1] >= 0x80 && chunk[2]|chunk[3] < 0x80:
		number = uint64(chunk[0]&0x7f) | uint64(chunk[1]&0x7f)<<7 | uint64(chunk[2])<<14
		size = uint64(chunk[3])
		n = 4
	default:
		number, n = binary.Uvarint(chunk)
		if n <= 0 || number > math.MaxUint32 {
			return 0, nil, nil, false
		}
		var m int
		size, m = binary.Uvarint(chunk[n:])
		if m <= 0 {
			return 0, nil, nil, false
		}
		n += m
	}
	if size > uint64(len(chunk)-n) {
		return 0, nil, nil, false
	}
	return uint32(number), chunk[n : n+int(size)], chunk[n+int(size):], true
}

// FirstOwner returns the first owner in a chunk.
func FirstOwner(chunk []byte) (uint32, error) {
	owner, _, _, ok := cutOwner(chunk)
	if !ok {
		return 0, errPostings
	}
	return owner, nil
}

// NeedsSkips reports whether AddSkips would speed up AppendPostings.
func (s *OwnerSpan) NeedsSkips() bool {
	const leastBytes = 5 * skipInterval // an owner takes about 5 bytes at least
	return s.skips == nil && len(s.Chunks) > leastBytes
}

// AddSkips builds the skip list, so that AppendPostings needn't scan the span from its start.
func (s *OwnerSpan) AddSkips() error {
	var buffer [256]skip
	skips := buffer[:0]
	var previous uint32 // the last owner
	var since int       // the owners since the last skip
	for rest := s.Chunks; len(rest) > 0; since++ {
		owner, _, next, ok := cutOwner(rest)
		if !ok {
			return errPostings
		}
		// Add a skip entry only where a new owner begins. An owner's postings may continue from the previous chunk, and
		// skipping to the continuation would miss the earlier postings.
		if since >= skipInterval && owner != previous {
			skips = append(skips, skip{owner, uint32(len(s.Chunks) - len(rest))})
			since = 0
		}
		previous = owner
		rest = next
	}
	s.skips = append([]skip{}, skips...) // not nil even if it is empty, so that NeedsSkips turns false
	return nil
}

// AppendPostings decodes the postings of some owners, which must be sorted and in [First, Last]. The result is sorted
// by owner, and then by number.
func (s *OwnerSpan) AppendPostings(list []Posting, owners []uint32) ([]Posting, error) {
	rest := s.Chunks
	for _, wanted := range owners {
		// Jump to the last skip at or before the owner, unless the scan is already past it.
		if i := sort.Search(len(s.skips), func(i int) bool { return s.skips[i].owner > wanted }); i > 0 {
			if ahead := s.Chunks[s.skips[i-1].offset:]; len(ahead) < len(rest) {
				rest = ahead
			}
		}
		for len(rest) > 0 {
			owner, body, next, ok := cutOwner(rest)
			if !ok {
				return nil, errPostings
			}
			if owner > wanted {
				break
			}
			rest = next
			if owner == wanted {
				var err error
				if list, err = decodePostings(body, list); err != nil {
					return nil, err
				}
			}
		}
	}
	return list, nil
}

// Bytes returns the memory that the span's slices take.
func (s *OwnerSpan) Bytes() int { return cap(s.Chunks) + 8*cap(s.skips) }
