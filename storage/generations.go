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

// The rows of a collection that changes its model, and so has two generations of vectors. cluster/embedder/DESIGN.md
// has the states and invariants.

// SecondVector describes a snippet's vector of the newer of two generations. It is zero if there is none.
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

// Serves reports whether the snippet has a vector of the generation that serves.
func (m *SnippetMeta) Serves(c *snippet.Collection) bool {
	_, ok := m.vectorIn(c.ID, c.VectorSpace())
	return ok
}

// ChargedVectorBytes returns how much the snippet's vectors count in snippet.Usage: the size of the larger one that a
// client has supplied. With the sum, an owner at its quota couldn't supply the vectors of a new model.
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

// AsServed returns a meta row whose first vector is the one that readers get. It may be m itself.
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

// servingSpace is readServingSpace, but usually finds the collection in memory, because the caller has just read it.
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

// readMappedID reads a row that maps an id to another. Without a row, the id stands for itself.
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

// MoveSpaces records that a collection's generations have changed. A space that it gives up must be empty. The caller
// writes the collection.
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

// deleteMapping deletes a row that most collections don't have, and leaves no tombstone for these.
func (b *Batch) deleteMapping(kind byte, id uint32) {
	if mapped, err := readMappedID(b, kind, id); err != nil {
		b.fail(err)
	} else if mapped != id {
		b.delete(cfMeta, appendMappingKey(b.key(), kind, id))
	}
}

// PutSecondVector writes a snippet's vector of the waiting generation, and updates m, which the caller writes. second
// needs no digest. v is nil for a refusal. The snippet must have no retired vector.
func (b *Batch) PutSecondVector(d *snippet.Document, m *SnippetMeta, second SecondVector, v snippet.Vector) {
	if b.usable() != nil {
		return // writing m returns the error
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

// DropSecondVector deletes a snippet's second vector, if it has one, and updates m, which the caller writes.
func (b *Batch) DropSecondVector(d *snippet.Document, m *SnippetMeta) {
	if m.Second.isStored() {
		b.eraseVector(m.Second.Space, d.Owner, m.Number)
	}
	m.Second = SecondVector{}
}

// Retire deletes a snippet's vector of the retired generation, and makes the serving one its first. It updates m, which
// the caller writes if it has changed.
func (b *Batch) Retire(c *snippet.Collection, d *snippet.Document, m *SnippetMeta) {
	if !c.Retiring() || b.usable() != nil {
		return
	}
	if m.Embedded && m.firstSpace(c.ID) == c.Retired.Space {
		b.DropVector(c.ID, d, m)
	}
	switch m.Second.Space {
	case c.Retired.Space: // the change was cancelled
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

// WithoutVector is Unembedded for the generation that serves in c, which may be a result of Collection.Waiting. It is
// exact while the collection retires a generation, too.
func (v *View) WithoutVector(
	ctx context.Context, c *snippet.Collection, from, to uint64,
) ([]snippet.NumberedText, error) {
	return read(v, func(s session) ([]snippet.NumberedText, error) {
		return s.unembedded(ctx, c.ID, c.VectorSpace(), c.CountsLag(), from, to)
	})
}
