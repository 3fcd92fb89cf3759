package vectorcache

import (
	"maps"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ownedVectors is a set with the vectors of several owners. One goroutine at a time adds vectors. Searches get
// a Snapshot meanwhile, which doesn't change.
type ownedVectors struct {
	*vector.Set
	dimension int
	// owners are the owners by the number that they have in the set. One may be there twice.
	owners []snippet.Owner
	of     map[snippet.Owner]*ownerRows
	// last is the owner of the newest vector. The next one is often his, too.
	last ownerRowsOf
	// signed: approximate searches have made the signs of the vectors (vector.Near). signing: the background does.
	signed, signing bool
	// file has the first chunks (vectors_saved.go). waste is how many vectors were gone when they were read from there.
	file  savedFile
	waste int
}

type ownerRowsOf struct {
	owner snippet.Owner
	*ownerRows
}

// ownerRows are the vectors of one owner.
type ownerRows struct {
	number uint32
	done   []span // only grows
	last   span
}

// span is some consecutive rows of a chunk.
type span struct {
	chunk    int32
	from, to int16
}

// BytesPerOwner is about what an owner needs in memory, beside his vectors.
const BytesPerOwner = 250

func newOwnedVectors(dimension int) *ownedVectors {
	return &ownedVectors{Set: vector.NewSet(dimension), dimension: dimension, of: map[snippet.Owner]*ownerRows{}}
}

func (s *ownedVectors) memory() int64 {
	bytes := s.Bytes() + int64(len(s.owners)+1)*BytesPerOwner
	if s.signed {
		bytes += s.signBytes()
	}
	return bytes
}

func (s *ownedVectors) signBytes() int64 { return int64(s.Len()) * vector.BytesOfSigns }

func (s *ownedVectors) add(o snippet.Owner, number uint64, v snippet.Vector) {
	rows := s.rowsOf(o)
	rows.add(s.Add(number, rows.number, v))
}

func (s *ownedVectors) rowsOf(o snippet.Owner) *ownerRows {
	if s.last.ownerRows == nil || s.last.owner != o {
		rows := s.of[o]
		if rows == nil {
			rows = &ownerRows{number: uint32(len(s.owners))}
			s.owners = append(s.owners, o)
			s.of[o] = rows
		}
		s.last = ownerRowsOf{o, rows}
	}
	return s.last.ownerRows
}

func (r *ownerRows) add(at vector.Place) {
	if r.last.chunk == int32(at.Chunk) && r.last.to == int16(at.Row) && at.Row > 0 {
		r.last.to++
		return
	}
	r.end()
	r.last = span{int32(at.Chunk), int16(at.Row), int16(at.Row) + 1}
}

func (r *ownerRows) end() {
	if r.last.to > 0 {
		r.done = append(r.done, r.last)
	}
}

// join moves the vectors of another set to the end of this one.
func (s *ownedVectors) join(other *ownedVectors) {
	chunks, owners := int32(len(s.Chunks())), uint32(len(s.owners))
	s.Join(other.Set, owners)
	s.owners = append(s.owners, other.owners...)
	for o, rows := range maps.All(other.of) {
		for i := range rows.done {
			rows.done[i].chunk += chunks
		}
		rows.last.chunk += chunks
		had := s.of[o]
		if had == nil {
			rows.number += owners
			s.of[o] = rows
			continue
		}
		had.end()
		had.done = append(had.done, rows.done...)
		had.last = rows.last
	}
	s.last = ownerRowsOf{}
}

// Snapshot are those that a search compares. Taking them costs the same however many there are.
type Snapshot struct {
	owners []snippet.Owner // by the number in rank.Scored.List
	rows   []cachedRows
}

// cachedRows are all rows of some chunks, or those of one owner.
type cachedRows struct {
	chunks []*vector.Chunk
	// owner is the place of the rows' owner in Snapshot.owners, or -1 if each row says it.
	owner int32
	done  []span
	last  span
}

func (c *Snapshot) addOwner(s *ownedVectors, place int) {
	if rows := s.of[c.owners[place]]; rows != nil {
		c.rows = append(c.rows, cachedRows{s.Chunks(), int32(place), rows.done, rows.last})
	}
}

// Part is some consecutive rows of a chunk or, if Some is not nil, those rows.
type Part struct {
	*vector.Chunk
	from, to int
	owner    int32 // as in cachedRows
	Some     []int32
}

// Scan returns the rows whose score may be floor or more.
func (p *Part) Scan(s *vector.Scanner, floor float64) []vector.Candidate {
	if p.Some != nil {
		return s.ScanSome(p.Chunk, p.Some, floor)
	}
	return s.Scan(p.Chunk, p.from, p.to, floor)
}

// Parts returns all rows, and how many there are.
func (c *Snapshot) Parts() (parts []Part, count int) {
	add := func(p Part) {
		parts = append(parts, p)
		count += p.to - p.from
	}
	for _, r := range c.rows {
		if r.owner < 0 {
			for _, chunk := range r.chunks {
				add(Part{Chunk: chunk, to: chunk.Len(), owner: -1})
			}
			continue
		}
		for _, some := range r.done {
			add(Part{Chunk: r.chunks[some.chunk], from: int(some.from), to: int(some.to), owner: r.owner})
		}
		add(Part{Chunk: r.chunks[r.last.chunk], from: int(r.last.from), to: int(r.last.to), owner: r.owner})
	}
	return parts, count
}

// Owner returns the number of the snippet in a row, and its owner's number for Snapshot.Owner.
func (p *Part) Owner(row int) (number uint64, owner int32) {
	number, own := p.Snippet(row)
	if p.owner >= 0 {
		return number, p.owner
	}
	return number, int32(own)
}

// Owner returns an owner by number. ok is false if the owner's first vector is newer than the snapshot.
func (c *Snapshot) Owner(number int32) (o snippet.Owner, ok bool) {
	if int(number) >= len(c.owners) {
		return o, false
	}
	return c.owners[number], true
}

// Chunks returns the chunks of a snapshot of a whole collection.
func (c *Snapshot) Chunks() []*vector.Chunk { return c.rows[0].chunks }
