package storage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file handles the rows of a collection that is changing its embedding model, and so has two generations of
// vectors. Readers use the serving generation. The other generation is either waiting (being filled) or retired (being
// deleted). Each generation has a space: the number with which the keys of its vectors begin. A collection's first
// space is its id. cluster/embedder/DESIGN.md has the states and invariants.

// SecondVector describes the vector that a snippet has from the new model during a change of model. It is the zero
// value if the snippet has no such vector.
type SecondVector struct {
	Space uint32
	// Refused means that there is no vector, because the model has refused the text. The fields below are zero then.
	Refused bool
	// These are as in SnippetMeta.
	Model                string
	ByEmbedder, Composed bool
	Digest               uint64
}

func (s *SecondVector) isStored() bool { return s.Space != 0 && !s.Refused }

// firstSpace returns the space of the snippet's first vector.
func (m *SnippetMeta) firstSpace(coll uint32) uint32 { return cmp.Or(m.Space, coll) }

// vectorIn returns the digest of the snippet's vector in a space, if it has one there.
func (m *SnippetMeta) vectorIn(coll, space uint32) (digest uint64, ok bool) {
	if m.Second.Space == space {
		return m.Second.Digest, !m.Second.Refused
	}
	return m.VectorDigest, m.Embedded && m.firstSpace(coll) == space
}

// Serves reports whether the snippet has a vector of the serving generation, which is the one that readers use.
func (m *SnippetMeta) Serves(c *snippet.Collection) bool {
	_, ok := m.vectorIn(c.ID, c.VectorSpace())
	return ok
}

// ChargedVectorBytes returns how many bytes the snippet's vectors add to snippet.Usage. Only vectors that a client has
// supplied count, and of two such vectors only the larger. If both counted, an owner who has reached its quota couldn't
// supply the vectors of a new model.
func (m *SnippetMeta) ChargedVectorBytes(c *snippet.Collection) int {
	bytes := m.ClientVectorBytes(dimensionOf(c, m.firstSpace(c.ID)))
	if m.Second.isStored() && !m.Second.ByEmbedder {
		bytes = max(bytes, 4*dimensionOf(c, m.Second.Space))
	}
	return bytes
}

func dimensionOf(c *snippet.Collection, space uint32) int {
	switch space {
	case c.Next.Space:
		return c.Next.Dimension
	case c.Retired.Space:
		return c.Retired.Dimension
	}
	return c.Dimension
}

// promote makes the second vector the first one.
func (m *SnippetMeta) promote() {
	second := m.Second
	m.Second = SecondVector{}
	m.clearVector()
	if second.isStored() {
		m.Embedded = true
		m.Space = second.Space
		m.Model = second.Model
		m.ByEmbedder = second.ByEmbedder
		m.Composed = second.Composed
		m.VectorDigest = second.Digest
	}
}

// AsServed returns the meta row as readers should see it: the fields of the first vector describe the vector of the
// serving generation. It returns m itself if that is already so, and otherwise a copy.
func (m *SnippetMeta) AsServed(c *snippet.Collection) *SnippetMeta {
	return m.servedFrom(c.ID, c.VectorSpace())
}

func (m *SnippetMeta) servedFrom(coll, space uint32) *SnippetMeta {
	hasRetiredFirst := m.Embedded && m.firstSpace(coll) != space
	if m.Second.Space != space && !hasRetiredFirst {
		return m
	}
	served := *m
	served.clearVector()
	if m.Second.Space == space {
		served.promote()
	}
	return &served
}

// asServed is AsServed for a caller that has only the collection's id. It replaces the elements of metas.
func (s session) asServed(coll uint32, metas []*SnippetMeta) (space uint32, err error) {
	space, err = s.servingSpace(coll)
	for i, m := range metas {
		metas[i] = m.servedFrom(coll, space)
	}
	return space, err
}

// servingSpace returns the same as readServingSpace. It usually needs no read, because the caller has just read the
// collection, which is therefore cached.
func (s session) servingSpace(coll uint32) (uint32, error) {
	if state := s.v.settled; state != nil {
		if c := state.collection.Load(); c != nil && c.ID == coll {
			return c.VectorSpace(), nil
		}
	}
	return readServingSpace(s, coll)
}

// readServingSpace is Collection.VectorSpace for a caller that has only the collection's id.
func readServingSpace(r reader, coll uint32) (uint32, error) {
	return readMappedID(r, metaServing, coll)
}

// readCollectionOfSpace returns the id of the collection to which a space belongs.
func readCollectionOfSpace(r reader, space uint32) (uint32, error) {
	return readMappedID(r, metaSpace, space)
}

// readMappedID reads a row that maps one id to another. If there is no such row, it returns id unchanged.
func readMappedID(r reader, kind byte, id uint32) (uint32, error) {
	row, err := r.get(cfMeta, appendMappingKey(r.key(), kind, id))
	switch {
	case err != nil:
		return 0, err
	case row == nil:
		return id, nil
	case len(row) != 4:
		return 0, fmt.Errorf("storage: read the space of vectors: %d bytes: %w", len(row), ErrCorrupt)
	}
	return binary.BigEndian.Uint32(row), nil
}

func appendMappingKey(dst []byte, kind byte, id uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, kind), id)
}

// servingSpace remembers the serving space of the collection that a batch has seen last, which saves a read for each
// written vector.
type servingSpace struct{ coll, space uint32 }

// servingSpace is readServingSpace, but usually needs no read.
func (b *Batch) servingSpace(coll uint32) (uint32, error) {
	if b.serving.coll != coll {
		space, err := readServingSpace(b, coll)
		if err != nil {
			return 0, err
		}
		b.serving = servingSpace{coll, space}
	}
	return b.serving.space, nil
}

// spacesOf returns the spaces in which a collection may have vectors.
func spacesOf(c *snippet.Collection) []uint32 {
	all := []uint32{c.VectorSpace(), c.Next.Space, c.Retired.Space}
	return slices.DeleteFunc(all, func(space uint32) bool { return space == 0 })
}

// MoveSpaces updates the rows that map a collection to its spaces and back, after its generations have changed. A space
// that is in before but not in after must hold no vectors. The caller must store the collection itself.
func (b *Batch) MoveSpaces(before, after *snippet.Collection) error {
	if err := b.usable(); err != nil {
		return err
	}
	had, has := spacesOf(before), spacesOf(after)
	for _, space := range has {
		if !slices.Contains(had, space) {
			b.put(cfMeta, appendMappingKey(b.key(), metaSpace, space), appendCollectionPrefix(nil, after.ID))
		}
	}
	for _, space := range had {
		if !slices.Contains(has, space) {
			b.dropSpace(space)
		}
	}
	if after.Space != before.Space {
		b.put(cfMeta, appendMappingKey(b.key(), metaServing, after.ID), appendCollectionPrefix(nil, after.Space))
		b.serving = servingSpace{}
	}
	if after.Retiring() && after.Retired.Space != before.Retired.Space {
		b.indexed.retiredSpaces = append(b.indexed.retiredSpaces, after.Retired.Space)
	}
	return b.usable()
}

// dropSpace forgets a space whose vectors are deleted.
func (b *Batch) dropSpace(space uint32) {
	b.deleteMapping(metaSpace, space)
	b.indexed.droppedSpaces = append(b.indexed.droppedSpaces, space)
}

// deleteMapping deletes a mapping row if it exists. Most collections have none, and a blind deletion would leave a
// needless tombstone.
func (b *Batch) deleteMapping(kind byte, id uint32) {
	if mapped, err := readMappedID(b, kind, id); err != nil {
		b.fail(err)
	} else if mapped != id {
		b.delete(cfMeta, appendMappingKey(b.key(), kind, id))
	}
}

// PutSecondVector writes a snippet's vector of the waiting generation. It updates m, which the caller must then store.
// It computes second.Digest itself. If second.Refused is set, v is nil. The snippet must have no vector of a retired
// generation (see Retire).
func (b *Batch) PutSecondVector(d *snippet.Document, m *SnippetMeta, second SecondVector, v snippet.Vector) {
	if b.usable() != nil {
		return // the caller gets the error when it stores m
	}
	if second.Refused {
		b.DropSecondVector(d, m)
	} else {
		second.Digest = xxhash.Sum64(v)
		b.writeVector(second.Space, d.Owner, m.Number, v)
	}
	m.Second = second
}

// SecondVector returns a snippet's second vector, or nil if it has none. A failed read fails the batch.
func (b *Batch) SecondVector(d *snippet.Document, m *SnippetMeta) snippet.Vector {
	if !m.Second.isStored() || b.usable() != nil {
		return nil
	}
	row, err := b.get(cfVectors, appendVectorKey(b.key(), m.Second.Space, d.Owner, m.Number))
	if err != nil {
		b.fail(err)
	}
	return bytes.Clone(row)
}

// DropSecondVector deletes a snippet's second vector, if any. It updates m, which the caller must then store.
func (b *Batch) DropSecondVector(d *snippet.Document, m *SnippetMeta) {
	if m.Second.isStored() {
		b.eraseVector(m.Second.Space, d.Owner, m.Number)
	}
	m.Second = SecondVector{}
}

// Retire deletes a snippet's vector of the retired generation. If the snippet's second vector belongs to the serving
// generation, that vector becomes the first. Retire updates m, and the caller must store m if it has changed.
func (b *Batch) Retire(c *snippet.Collection, d *snippet.Document, m *SnippetMeta) {
	if !c.Retiring() || b.usable() != nil {
		return
	}
	if m.Embedded && m.firstSpace(c.ID) == c.Retired.Space {
		b.DropVector(c.ID, d, m)
	}
	switch m.Second.Space {
	case c.Retired.Space: // the change of model was cancelled, so the new model's vector is the retired one
		b.DropSecondVector(d, m)
	case c.VectorSpace():
		m.promote()
		if m.Embedded {
			b.indexed.countsEmbedded(c.ID, d.Owner, 1)
		}
	}
}

// WaitingVector returns a snippet's vector of the waiting generation. The vector is nil if there is none.
func (v *View) WaitingVector(
	c *snippet.Collection, d *snippet.Document, index int,
) (vector snippet.Vector, about SecondVector, err error) {
	vector, err = read(v, func(s session) (snippet.Vector, error) {
		m, err := readSnippetMeta(s, c.ID, d, index)
		if err != nil || m == nil || m.Second.Space != c.Next.Space || !m.Second.isStored() {
			return nil, err
		}
		about = m.Second
		row, err := s.get(cfVectors, appendVectorKey(s.key(), c.Next.Space, d.Owner, m.Number))
		return bytes.Clone(row), err
	})
	return vector, about, err
}

// WithWaitingVector calls found for each text whose number is in [from, to), and for which an embedder has made a
// vector of the waiting generation.
func (v *View) WithWaitingVector(
	ctx context.Context, c *snippet.Collection, from, to uint64, found func(snippet.NumberedText, snippet.Vector),
) error {
	var docs []snippet.Document
	var snippets []*snippet.Snippet
	all := func(string, []byte) bool { return true }
	err := v.FindSnippets(ctx, c.ID, from, to, all, func(d *snippet.Document, s *snippet.Snippet) {
		docs = append(docs, *d)
		snippets = append(snippets, s)
	})
	if err != nil {
		return err
	}
	for i, s := range snippets {
		vector, about, err := v.WaitingVector(c, &docs[i], s.Index)
		if err != nil {
			return err
		}
		if vector != nil && about.ByEmbedder {
			found(snippet.NumberedText{Number: s.Number, Title: docs[i].Title, Content: s.Content}, vector)
		}
	}
	return nil
}

// WithoutVector returns the texts without a vector in c.VectorSpace() whose numbers are in [from, to). To find those
// that the waiting generation lacks, pass the result of Collection.Waiting.
//
// The state has no list of them, because that would cost a row for every snippet, also in collections whose clients
// send the vectors. The collection's counters tell whether there are any.
func (v *View) WithoutVector(
	ctx context.Context, c *snippet.Collection, from, to uint64,
) ([]snippet.NumberedText, error) {
	return read(v, func(s session) ([]snippet.NumberedText, error) {
		return s.unembedded(ctx, c.ID, c.VectorSpace(), c.CountsLag(), from, to)
	})
}
