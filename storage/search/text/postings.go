package text

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
	"sync"
)

// Posting is an entry of a posting list: it says that a term occurs in a snippet.
type Posting struct {
	Number uint64 // of the snippet
	Count  uint32 // the term frequency
	Length uint32 // the number of the snippet's plain tokens
}

// Group has the postings of one owner, in order.
type Group struct {
	Owner    uint32
	Postings []Posting
}

// In a segment, the posting list of a term is grouped by owner, delta-encoded, and stored in chunks:
//
//	for each owner, ascending:
//	  uvarint  owner
//	  uvarint  length of the owner's postings in bytes, to skip them
//	  for each snippet, ascending:
//	    uvarint  2 · (number − previous number), plus 1 if the count is 1
//	    uvarint  count, if it is not 1
//	    uvarint  length
//
// The postings of the owner at the end of a chunk may continue in the next chunk. The key of the row has the chunk's
// last owner and number, so one seek finds the first chunk for an owner.

// chunkBytes is the size at which a chunk ends. Even for a very common term, a search for one owner
// reads only one or two chunks.
const chunkBytes = 16 << 10

// Chunk is one piece of a term's postings.
type Chunk struct {
	LastOwner  uint32
	LastNumber uint64
	Value      []byte
}

// EncodeChunks calls fn for the chunks of a term, in order. The groups must be sorted by owner. fn
// must not keep the value.
func EncodeChunks(groups []Group, fn func(Chunk)) {
	buffer := chunkBuffers.Get().(*[chunkBytes + 64]byte)
	defer chunkBuffers.Put(buffer)
	value := buffer[:0]
	var last Chunk
	for _, g := range groups {
		for rest := g.Postings; len(rest) > 0; {
			room := chunkBytes - len(value)
			// Reserve one byte for the length of the postings, which is known only once they are encoded. One byte is
			// nearly always enough.
			value = append(binary.AppendUvarint(value, uint64(g.Owner)), 0)
			start := len(value)
			var before uint64
			for ; len(rest) > 0 && len(value)-start < room; rest = rest[1:] {
				value = appendPosting(value, rest[0], before)
				before = rest[0].Number
			}
			if length := len(value) - start; length < 0x80 {
				value[start-1] = byte(length)
			} else {
				var encoded [binary.MaxVarintLen32]byte
				value = slices.Replace(value, start-1, start, binary.AppendUvarint(encoded[:0], uint64(length))...)
			}
			last.LastOwner = g.Owner
			last.LastNumber = before
			if len(value) >= chunkBytes {
				last.Value = value
				fn(last)
				value = value[:0]
			}
		}
	}
	if len(value) > 0 {
		last.Value = value
		fn(last)
	}
}

// chunkBuffers have room for a chunk plus the posting that overflows it. They are pooled because a segment may have a
// million terms.
var chunkBuffers = sync.Pool{New: func() any { return new([chunkBytes + 64]byte) }}

func appendPosting(b []byte, p Posting, before uint64) []byte {
	if p.Count == 1 {
		b = binary.AppendUvarint(b, (p.Number-before)<<1|1)
	} else {
		b = binary.AppendUvarint(b, (p.Number-before)<<1)
		b = binary.AppendUvarint(b, uint64(p.Count))
	}
	return binary.AppendUvarint(b, uint64(p.Length))
}

var errPostings = errors.New("text: a chunk of postings is damaged")

// DecodeChunk appends the postings of all owners in a chunk to list.
func DecodeChunk(value []byte, list []Posting) ([]Posting, error) {
	err := EachOwner(value, func(_ uint32, body []byte) (err error) {
		list, err = decodePostings(body, list)
		return err
	})
	return list, err
}

// EachOwner calls fn for each owner in a chunk, with its encoded postings.
func EachOwner(value []byte, fn func(owner uint32, body []byte) error) error {
	for len(value) > 0 {
		owner, body, rest, ok := cutOwner(value)
		if !ok {
			return errPostings
		}
		if err := fn(owner, body); err != nil {
			return err
		}
		value = rest
	}
	return nil
}

// decodePostings appends the postings of one owner. Searches for common terms spend most of their
// time here.
func decodePostings(b []byte, list []Posting) ([]Posting, error) {
	list = slices.Grow(list, len(b)/2) // each has two bytes at least
	n := len(list)
	list = list[:cap(list)]
	var number uint64
	for i := 0; i+1 < len(b); n++ {
		p := &list[n]
		if b[i]&0x81 == 1 && b[i+1] < 0x80 { // the most frequent case: a count of 1 and two small numbers
			number += uint64(b[i] >> 1)
			*p = Posting{Number: number, Count: 1, Length: uint32(b[i+1])}
			i += 2
			continue
		}
		if i+2 < len(b) && b[i]&0x81 == 0x81 && b[i+1] < 0x80 && b[i+2] < 0x80 { // the first number has two bytes
			number += uint64(b[i]&0x7f>>1) | uint64(b[i+1])<<6
			*p = Posting{Number: number, Count: 1, Length: uint32(b[i+2])}
			i += 3
			continue
		}
		delta, size := uvarint(b[i:])
		if size <= 0 {
			return nil, errPostings
		}
		i += size
		count := uint64(1)
		if delta&1 == 0 {
			count, size = uvarint(b[i:])
			if size <= 0 {
				return nil, errPostings
			}
			i += size
		}
		length, size := uvarint(b[i:])
		if size <= 0 {
			return nil, errPostings
		}
		i += size
		number += delta >> 1
		*p = Posting{Number: number, Count: uint32(count), Length: uint32(length)}
		if i+1 == len(b) {
			return nil, errPostings
		}
	}
	if len(b) == 1 {
		return nil, errPostings
	}
	return list[:n], nil
}

// Sorted sorts the postings of snippets with numbers in [from, to). The result may be list, or a copy.
func Sorted(list []Posting, from, to uint64) []Posting {
	if ascending(list) {
		return list
	}
	if uint64(len(list)) < (to-from)/64 {
		slices.SortFunc(list, compare)
		return list
	}
	// A large segment may have half a million postings, so sort in linear time. Numbers are distinct, so the index of a
	// posting in the result is the rank of its number in a bitmap of all the numbers.
	sorted := make([]Posting, len(list))
	set, lower := make([]uint64, (to-from+63)/64), make([]int, (to-from+63)/64+1)
	for i := range list {
		at := list[i].Number - from
		set[at/64] |= 1 << (at % 64)
	}
	for i := range set {
		lower[i+1] = lower[i] + bits.OnesCount64(set[i])
	}
	for i := range list {
		at := list[i].Number - from
		sorted[lower[at/64]+bits.OnesCount64(set[at/64]&(1<<(at%64)-1))] = list[i]
	}
	return sorted
}

func ascending(list []Posting) bool {
	for i := 1; i < len(list); i++ {
		if list[i].Number < list[i-1].Number {
			return false
		}
	}
	return true
}

func compare(a, b Posting) int { return cmp.Compare(a.Number, b.Number) }

// uvarint is binary.Uvarint with an inlined fast path for one byte.
func uvarint(b []byte) (uint64, int) {
	if len(b) > 0 && b[0] < 0x80 {
		return uint64(b[0]), 1
	}
	return binary.Uvarint(b)
}

// Owners is a set of owners' numbers. nil has all owners.
type Owners struct{ list []uint32 }

// NewOwners returns a set.
func NewOwners(list []uint32) *Owners {
	sorted := slices.Clone(list)
	slices.Sort(sorted)
	return &Owners{slices.Compact(sorted)}
}

// List returns the members in order.
func (o *Owners) List() []uint32 { return o.list }

// Has reports whether an owner is in the set.
func (o *Owners) Has(owner uint32) bool {
	if o == nil {
		return true
	}
	if len(o.list) == 1 {
		return o.list[0] == owner
	}
	return o.search(owner)
}

// search is the slow path of Has. It is separate so that Has can be inlined.
//
//go:noinline
func (o *Owners) search(owner uint32) bool {
	_, found := slices.BinarySearch(o.list, owner)
	return found
}
