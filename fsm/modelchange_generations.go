package fsm

import (
	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file changes the vectors of a snippet, and keeps the counters of both generations right.

// editVectors removes a snippet's retired vector, calls edit, and updates the vector counters. edit may change the
// snippet's vectors or its number. The result is the snippet's growth in bytes, as a quota counts them. The caller must
// store m.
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
	// A snippet numbered LateFrom or higher was written during this change. Its serving vector is therefore stored as
	// its first vector, which is the one that m.ByEmbedder describes.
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
		// Avoid c.snippetMeta: its work limit could refuse a deletion in a prepared transaction, which must never fail
		// (invariant X3).
		m, err := c.b.SnippetMeta(c.coll.ID, d, i)
		if err != nil {
			return err
		}
		if m != nil { // ignore a missing row here, because DeleteDocument reports it
			c.countVectors(&unused, m, -1)
		}
	}
	return nil
}

// isWaitingVector reports whether the vector in a write belongs to the waiting generation. m is the stored snippet if
// its text stays the same, and otherwise nil.
func (c *change) isWaitingVector(in *command.SnippetInput, m *storage.SnippetMeta) bool {
	waiting, known := c.coll.Identify(snippet.Vector(in.GetVector()).Dimension(), in.GetModel())
	if known {
		return waiting
	}
	if c.sys.level >= command.UnidentifiedServesLevel {
		// The vector fits both generations, and the serving one is the safer choice. The embedder can always make the
		// waiting vector, whereas a client's vector would be lost for good if it waited and the change were cancelled.
		return false
	}
	// At lower levels the vector joins the waiting generation, unless the client is only writing back a vector that it
	// has read.
	isServing := in.GetByEmbedder() || m != nil && xxhash.Sum64(in.GetVector()) == m.AsServed(c.coll).VectorDigest
	return !isServing
}

// keepUnnamedVector rescues a client's vector that is about to be removed with a cancelled generation. Below
// command.UnidentifiedServesLevel, a vector that named no model joined the waiting generation. If it is the snippet's
// only vector, it moves to the serving generation, where the current level would have put it.
func (c *change) keepUnnamedVector(d *snippet.Document, m *storage.SnippetMeta) {
	cancelled := c.coll.Retiring() && m.Second.Space == c.coll.Retired.Space
	if !cancelled || m.Embedded || c.sys.level < command.UnidentifiedServesLevel {
		return
	}
	unnamed := !m.Second.ByEmbedder && m.Second.Model == ""
	// A change is also cancelled by a reembed that drops all vectors (StaleBelow > 0). Rescue nothing then, because the
	// vector would be mixed with the new model's vectors.
	fits := c.coll.Retired.Dimension == c.coll.Dimension && c.coll.StaleBelow == 0
	if !unnamed || !fits {
		return
	}
	if v := c.b.SecondVector(d, m); v != nil {
		c.b.PutVector(c.coll.ID, d, m, "", v)
	}
}

// secondOf returns the model and origin to store with an input's vector if it joins the waiting generation.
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
	docs := newEmbeddedDocuments()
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

// checkWaitingVector is checkVector for a vector that the embedder has made for the waiting generation. The
// generation's first vector overrides the model and dimension with which the change began, because the node that began
// the change may be configured differently from the leader, which makes the vectors.
func (c *change) checkWaitingVector(vector []byte, in *command.SetVectors) error {
	next := &c.coll.Next
	dimension := snippet.Vector(vector).Dimension()
	if next.Embedded == 0 && dimension != next.Dimension {
		// Don't change the dimension while a transaction is prepared. It may have vectors of the current dimension, and
		// its Finish must not fail (invariant X3).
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

// rewriteVectors is editVectors for the commands of embedders. If the snippet has changed, it also updates the usage
// for quotas and stores the snippet.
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

// dropRetired removes the next batch of retired vectors, from the highest snippet number down. Unlike dropVectors it
// changes no setting of the collection, so only locks on the documents that it visits can block it.
func (c *change) dropRetired() (*command.Result, error) {
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	if !c.coll.Retiring() {
		return r, nil // a retry of the last command
	}
	docs := newEmbeddedDocuments()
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
