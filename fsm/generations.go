package fsm

import (
	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file changes the vectors of a snippet, and keeps the counters of both generations right.

// editVectors runs edit, which changes a snippet's vectors or its number, after removing its retired vector. It returns
// by how much the snippet has grown, as a quota counts it. The caller writes m.
func (c *change) editVectors(d *snippet.Document, m *storage.SnippetMeta, edit func()) (grown int) {
	before := m.ChargedVectorBytes(c.coll)
	c.countVectors(d, m, -1)
	c.keepUnnamedVector(d, m)
	c.b.Retire(c.coll, d, m)
	edit()
	c.countVectors(d, m, 1)
	return m.ChargedVectorBytes(c.coll) - before
}

// countVectors adds a snippet's vectors to the counters of its document and collection. A sign of -1 subtracts them.
func (c *change) countVectors(d *snippet.Document, m *storage.SnippetMeta, sign int) {
	count := func(counter *uint64, applies bool) {
		if applies {
			*counter += uint64(sign)
		}
	}
	if m.Embedded {
		d.EmbeddedCount += sign
	}
	serves := m.Serves(c.coll)
	count(&c.coll.Embedded, serves)
	if !c.coll.Changing() {
		return
	}
	next := &c.coll.Next
	tried := m.Second.Space == next.Space
	refused := tried && m.Second.Refused
	count(&next.Embedded, tried && !refused)
	count(&next.Refused, refused)
	count(&next.Paired, serves && tried && !refused)
	count(&next.Lost, serves && refused)
	// A snippet from LateFrom on was written during this change, so its serving vector is its first.
	count(&next.Late, serves && !tried && !m.ByEmbedder && m.Number >= next.LateFrom)
}

// uncountDocument subtracts the vectors of a document that is deleted from the counters of its collection.
func (c *change) uncountDocument(d *snippet.Document) error {
	if !c.coll.Changing() && !c.coll.Retiring() {
		c.coll.Embedded -= uint64(d.EmbeddedCount)
		return nil
	}
	unused := *d
	for i := range d.SnippetCount {
		// Not c.snippetMeta, because its limit could refuse a deletion that has been prepared (X3).
		m, err := c.b.SnippetMeta(c.coll.ID, d, i)
		if err != nil {
			return err
		}
		if m != nil { // DeleteDocument reports a missing row
			c.countVectors(&unused, m, -1)
		}
	}
	return nil
}

// unidentifiedServesLevel is the format level from which a vector serves if it could belong to either generation.
const unidentifiedServesLevel = 11

// isWaitingVector reports whether a written vector belongs to the waiting generation. m is the snippet if it has the
// text already, and otherwise nil.
func (c *change) isWaitingVector(in *command.SnippetInput, m *storage.SnippetMeta) bool {
	waiting, known := c.coll.Identify(snippet.Vector(in.GetVector()).Dimension(), in.GetModel())
	if known {
		return waiting
	}
	if c.sys.level >= unidentifiedServesLevel {
		// The embedder can make the new vector, but nobody could make the client's again after a cancellation.
		return false
	}
	// At lower levels the vector waits, unless the client only writes back what it has read.
	isServing := in.GetByEmbedder() || m != nil && xxhash.Sum64(in.GetVector()) == m.AsServed(c.coll).VectorDigest
	return !isServing
}

// keepUnnamedVector saves a client's vector from the removal of a cancelled generation. Below unidentifiedServesLevel,
// a vector without a model's name joined the waiting generation. If the snippet has no other vector, that vector now
// serves, as if it had been written at the present level.
func (c *change) keepUnnamedVector(d *snippet.Document, m *storage.SnippetMeta) {
	cancelled := c.coll.Retiring() && m.Second.Space == c.coll.Retired.Space
	if !cancelled || m.Embedded || c.sys.level < unidentifiedServesLevel {
		return
	}
	unnamed := !m.Second.ByEmbedder && m.Second.Model == ""
	// A reembed that drops all vectors first cancels the change too, and its new model must not inherit any.
	fits := c.coll.Retired.Dimension == c.coll.Dimension && c.coll.StaleBelow == 0
	if !unnamed || !fits {
		return
	}
	if v := c.b.SecondVector(d, m); v != nil {
		c.b.PutVector(c.coll.ID, d, m, "", v)
	}
}

// secondOf describes a written vector of the waiting generation.
func secondOf(in *command.SnippetInput) storage.SecondVector {
	return storage.SecondVector{Model: in.GetModel(), ByEmbedder: in.GetByEmbedder()}
}

// putWaiting stores a vector of the waiting generation. Call it within editVectors.
func (c *change) putWaiting(d *snippet.Document, m *storage.SnippetMeta, second storage.SecondVector, v []byte) {
	second.Space = c.coll.Next.Space
	c.b.PutSecondVector(d, m, second, v)
}

// addWaiting gives the snippet that was just written at index a vector of the waiting generation. It returns by how
// much the snippet has grown.
func (c *change) addWaiting(d *snippet.Document, index int, second storage.SecondVector, v []byte) (int, error) {
	m, err := c.b.SnippetMeta(c.coll.ID, d, index)
	if err != nil {
		return 0, err
	}
	grown := c.editVectors(d, m, func() { c.putWaiting(d, m, second, v) })
	return grown, c.b.PutSnippetMeta(c.coll.ID, d, index, m, false)
}

// putNewSnippet writes a snippet with a new number, and counts its vector.
func (c *change) putNewSnippet(d *snippet.Document, s *snippet.Snippet, created bool) error {
	if s.Vector != nil {
		m := storage.SnippetMeta{Number: s.Number, Embedded: true, ByEmbedder: s.ByEmbedder, Space: c.coll.Space}
		c.countVectors(d, &m, 1)
	}
	return c.b.PutSnippet(c.coll.ID, d, s, created)
}

// setWaitingVectors is setVectors for the waiting generation. An empty vector records that the model refuses the text.
func (c *change) setWaitingVectors(in *command.SetVectors) (*command.Result, error) {
	docs := embeddedDocuments{}
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	for _, v := range in.GetVectors() {
		d, index, m, err := c.numbered(docs, v.GetNumber())
		if err != nil {
			return nil, err
		}
		if d == nil || m.Second.Space == c.coll.Next.Space && !m.Second.Refused {
			continue // the text was deleted, or has got a vector meanwhile
		}
		second := storage.SecondVector{Refused: true}
		if len(v.GetVector()) > 0 {
			if err := c.checkWaitingVector(v.GetVector(), in); err != nil {
				return nil, err
			}
			second = storage.SecondVector{Model: in.GetModel(), ByEmbedder: true, Composed: v.GetComposed()}
			r.Updated++
		}
		put := func() { c.putWaiting(&d.Document, m, second, v.GetVector()) }
		if err := c.rewriteVectors(d, index, m, put); err != nil {
			return nil, err
		}
	}
	return r, c.storeEmbedded(docs)
}

// checkWaitingVector is checkVector for an embedder's vector of the waiting generation. The first one decides the model
// and the dimension, because the node that began the change may have had another configuration than the leader.
func (c *change) checkWaitingVector(vector []byte, in *command.SetVectors) error {
	next := &c.coll.Next
	dimension := snippet.Vector(vector).Dimension()
	if next.Embedded == 0 && dimension != next.Dimension {
		// A prepared write may have vectors of the present dimension (X3).
		if err := c.checkUnlocked(target{collection: c.name, all: true}); err != nil {
			return err
		}
		if err := snippet.ValidateDimension("vector dimension", dimension); err != nil {
			return invalid(err)
		}
		next.Dimension = dimension
	}
	if dimension != next.Dimension {
		return refuse(command.Outcome_DIMENSION_MISMATCH,
			"the new vectors of collection %q have %d values, this one has %d", c.name, next.Dimension, dimension)
	}
	if next.Embedded == 0 || next.Model == "" {
		next.Model = in.GetModel()
	}
	return c.checkVector(vector, in.GetMetric())
}

// rewriteVectors is editVectors for the commands of embedders. It also meters and writes the snippet.
func (c *change) rewriteVectors(d *embeddedDocument, index int, m *storage.SnippetMeta, edit func()) error {
	before := *m
	grown := c.editVectors(&d.Document, m, edit)
	if *m == before {
		return nil
	}
	if err := c.meter(&d.Document, 0, grown); err != nil {
		return err
	}
	return c.b.PutSnippetMeta(c.coll.ID, &d.Document, index, m, false)
}

// dropRetired removes vectors of the retired generation, from the newest text down. Unlike dropVectors it changes no
// setting, so it waits only for the locks of its own documents.
func (c *change) dropRetired() (*command.Result, error) {
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	if !c.coll.Retiring() {
		return r, nil // a retry of the last command
	}
	docs := embeddedDocuments{}
	err := c.walkDown(docs, &c.coll.Retired.Below, func(d *embeddedDocument, index int, m *storage.SnippetMeta) error {
		return c.rewriteVectors(d, index, m, func() {})
	})
	if err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.ModelRetire)
	r.More = c.coll.Retired.Below > 0
	if !r.More {
		before := *c.coll
		c.coll.Retired = snippet.RetiredGeneration{}
		if err := c.b.MoveSpaces(&before, c.coll); err != nil {
			return nil, err
		}
	}
	return r, c.storeEmbedded(docs)
}
