package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// setVectors stores vectors that an embedder made. It doesn't change revisions and claims
// nothing (invariant F6), so that a client's condition doesn't fail because of a vector.
func (c *change) setVectors(in *command.SetVectors) (*command.Result, error) {
	if err := c.requireEmbedded(in.GetCollectionId()); err != nil {
		return nil, err
	}
	if err := snippet.ValidateModel("model", in.GetModel()); err != nil {
		return nil, invalid(err)
	}
	c.topics = append(c.topics, feed.Embedded(c.name))
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	switch cmp.Or(in.GetSpace(), c.coll.ID) {
	case c.coll.VectorSpace():
	case c.coll.Next.Space:
		return c.setWaitingVectors(in)
	default:
		return r, nil // the vectors are for a generation that has been retired meanwhile (invariant G3)
	}
	docs := newEmbeddedDocuments()
	for _, v := range in.GetVectors() {
		d, index, m, err := c.numbered(docs, v.GetNumber())
		if err != nil {
			return nil, err
		}
		if d == nil {
			continue // the text was deleted
		}
		if err := c.rewriteVectors(d, index, m, func() {}); err != nil { // removes a retired vector
			return nil, err
		}
		replacesOutdated := v.GetComposed() && m.ByEmbedder && !m.Composed
		if m.Embedded && !replacesOutdated {
			continue // a client, or an earlier attempt, has stored a vector meanwhile
		}
		if len(v.GetVector()) == 0 {
			return nil, refuse(command.Outcome_INVALID, "the vector for number %d is empty", v.GetNumber())
		}
		if err := c.checkVector(v.GetVector(), in.GetMetric()); err != nil {
			return nil, err
		}
		// checkVector accepts the dimension of either generation, but only the serving one is valid here.
		if snippet.Vector(v.GetVector()).Dimension() != c.coll.Dimension {
			return nil, refuse(command.Outcome_DIMENSION_MISMATCH,
				"the vector for number %d has the dimension of the waiting generation", v.GetNumber())
		}
		err = c.rewriteVectors(d, index, m, func() {
			c.b.PutVector(c.coll.ID, &d.Document, m, in.GetModel(), v.GetVector())
			m.ByEmbedder = c.sys.level >= storage.TitlesLevel
			m.Composed = v.GetComposed()
		})
		if err != nil {
			return nil, err
		}
		r.Updated++
	}
	if checked := min(in.GetCheckedBelow(), c.coll.NextSnippet); checked > c.coll.CheckedBelow {
		c.coll.CheckedBelow = checked
		if err := c.b.PutCollection(c.coll); err != nil {
			return nil, err
		}
	}
	if r.Updated == 0 && !c.coll.Retiring() {
		return r, nil
	}
	// While the old vectors are being dropped, a late batch may still come from the old model.
	if r.Updated > 0 && c.sys.level >= storage.ModelsLevel && c.coll.StaleBelow == 0 {
		c.coll.Model = in.GetModel()
	}
	return r, c.storeEmbedded(docs)
}

// dropVectors removes vectors of a collection that is to be embedded again, from the newest text down.
func (c *change) dropVectors(in *command.DropVectors) (*command.Result, error) {
	if err := c.requireEmbedded(in.GetCollectionId()); err != nil {
		return nil, err
	}
	if in.GetRetired() {
		return c.dropRetired()
	}
	if err := snippet.ValidateDimension("dimension", int(in.GetDimension())); err != nil {
		return nil, invalid(err)
	}
	if err := c.checkUnlocked(target{collection: c.name, all: true}); err != nil {
		c.sharding.blockedCollection = c.name
		return nil, err
	}
	c.unreserve(c.name)
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	if c.coll.StaleBelow == 0 {
		return r, nil // a retry of the last command
	}
	docs := newEmbeddedDocuments()
	err := c.walkDown(docs, &c.coll.StaleBelow, func(d *embeddedDocument, index int, m *storage.SnippetMeta) error {
		return c.rewriteVectors(d, index, m, func() {
			if m.Embedded {
				c.b.DropVector(c.coll.ID, &d.Document, m)
				r.Updated++
			}
		})
	})
	if err != nil {
		return nil, err
	}
	if c.coll.StaleBelow == 0 && c.coll.Dimension != int(in.GetDimension()) {
		if c.coll.Embedded > 0 {
			c.coll.StaleBelow = c.coll.NextSnippet // clients have stored more vectors of the old dimension
		} else {
			c.coll.Dimension = int(in.GetDimension())
		}
	}
	r.More = c.coll.StaleBelow > 0
	return r, c.storeEmbedded(docs)
}

// walkDown visits snippets in descending order of their numbers, starting just under the cursor *below, which it lowers
// as it goes. It stops after MaxDropVectors numbers, or earlier if finding the snippets takes too many reads, or if
// their documents have too much metadata.
func (c *change) walkDown(
	docs *embeddedDocuments, below *uint64, visit func(d *embeddedDocument, index int, m *storage.SnippetMeta) error,
) error {
	visitable := c.work.visited + c.f.rules.maxVisited/4
	for n := 0; n < MaxDropVectors && *below > 0 && c.work.visited <= visitable && !docs.isFull(); n++ {
		*below--
		d, index, m, err := c.numbered(docs, *below)
		if err == nil && d != nil {
			err = visit(d, index, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// requireEmbedded refuses a command for another collection than the one that its sender saw, or
// with a condition: the commands of embedders change no revisions.
func (c *change) requireEmbedded(id uint32) error {
	if c.condition != nil {
		return refuse(command.Outcome_INVALID, "vectors by number take no condition")
	}
	if c.coll == nil || c.coll.ID != id {
		return refuse(command.Outcome_COLLECTION_NOT_FOUND, "collection %q, number %d, does not exist", c.name, id)
	}
	return nil
}

// embeddedDocuments are the documents whose vectors a command changes. Each is held and written with its metadata.
type embeddedDocuments struct {
	byID       map[string]*embeddedDocument
	largeBytes int // see snippet.Document.LargeBytes
}

func newEmbeddedDocuments() *embeddedDocuments {
	return &embeddedDocuments{byID: map[string]*embeddedDocument{}}
}

// isFull reports whether the command may read no further document. The state machine has to bound this itself, because
// the leader never refuses the commands of embedders for their cost.
func (docs *embeddedDocuments) isFull() bool { return docs.largeBytes >= snippet.LargePageBytes }

// numbered finds the snippet of a text. d is nil if the text was deleted. If docs is full, it refuses the command, and
// the embedder then sends one vector at a time.
func (c *change) numbered(docs *embeddedDocuments, number uint64) (
	d *embeddedDocument, index int, m *storage.SnippetMeta, err error,
) {
	if docs.isFull() {
		return nil, 0, nil, refuse(command.Outcome_LIMIT_EXCEEDED, "the documents of these vectors have too much metadata")
	}
	id, guess, err := c.b.TextPlace(c.coll.ID, number)
	if err != nil || id == "" {
		return nil, 0, nil, err
	}
	d = docs.byID[id]
	if d == nil {
		if d, err = c.embeddedDocument(id); err != nil {
			return nil, 0, nil, err
		}
		docs.byID[id] = d
		docs.largeBytes += d.LargeBytes()
	}
	index, m, err = c.findSnippet(d, number, guess)
	return d, index, m, err
}

// storeEmbedded writes the documents and the collection with their counters.
func (c *change) storeEmbedded(docs *embeddedDocuments) error {
	for _, id := range slices.Sorted(maps.Keys(docs.byID)) {
		d := docs.byID[id]
		if err := c.b.PutDocument(c.coll.ID, &d.Document, &d.stored); err != nil {
			return err
		}
	}
	return c.b.PutCollection(c.coll)
}

// embeddedDocument is a document whose vectors change.
type embeddedDocument struct {
	snippet.Document
	stored snippet.Document
	// byNumber maps the number of each of the document's snippets to its index. It is built only once a snippet isn't
	// at the expected index.
	byNumber map[uint64]int
}

func (c *change) embeddedDocument(id string) (*embeddedDocument, error) {
	if err := c.checkUnlocked(target{collection: c.name, id: id}); err != nil {
		return nil, err
	}
	d, err := c.b.Document(c.coll.ID, id)
	if err != nil {
		return nil, err
	}
	if d == nil {
		return nil, fmt.Errorf("fsm: F10 violated: a text of collection %q belongs to document %s, which does not exist",
			c.name, snippet.QuoteDocument(id))
	}
	return &embeddedDocument{Document: *d, stored: *d}, nil
}

// findSnippet finds a snippet by its number. It is at index guess unless it has moved.
func (c *change) findSnippet(d *embeddedDocument, number uint64, guess int) (int, *storage.SnippetMeta, error) {
	if guess < d.SnippetCount {
		m, err := c.snippetMeta(&d.Document, guess)
		if err != nil || m.Number == number {
			return guess, m, err
		}
	}
	if d.byNumber == nil {
		d.byNumber = make(map[uint64]int, d.SnippetCount)
		for i := range d.SnippetCount {
			m, err := c.snippetMeta(&d.Document, i)
			if err != nil {
				return 0, nil, err
			}
			d.byNumber[m.Number] = i
		}
	}
	index, ok := d.byNumber[number]
	if !ok {
		return 0, nil, fmt.Errorf("fsm: F10 violated: text %d of collection %q belongs to no snippet of document %s",
			number, c.name, d.Key())
	}
	m, err := c.snippetMeta(&d.Document, index)
	return index, m, err
}
