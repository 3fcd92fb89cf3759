package filterindex

import (
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Changes are what one commit does to documents, in order. The zero value has none.
type Changes struct {
	documents []documentChange
	snippets  []snippetChange
}

type documentChange struct {
	coll     uint32
	document snippet.Document
	deleted  bool
	// same means that the times and the metadata are those of the previous version.
	same bool
	// snippets is the number of snippetChanges that come before this change.
	snippets int
	// growth is how much the change adds to the collection's estimated index size (see weight). It may be negative.
	growth int64
}

// weight roughly estimates how many bytes a document takes in an index. It is 0 for nil.
func weight(d *snippet.Document) int64 {
	if d == nil {
		return 0
	}
	return bytesPerRow + int64(len(d.ID)+len(d.Metadata))
}

type snippetChange struct {
	documentKey
	number  uint64
	removed bool
}

type documentKey struct {
	coll    uint32
	ordinal uint64
}

// AddSnippet records a new snippet number of a document. Put or Delete must follow for the document.
func (c *Changes) AddSnippet(coll uint32, d *snippet.Document, number uint64) {
	c.snippets = append(c.snippets, snippetChange{documentKey{coll, d.Ordinal}, number, false})
}

// RemoveSnippet records that a document no longer has a snippet number. Put or Delete must follow for the document.
func (c *Changes) RemoveSnippet(coll uint32, d *snippet.Document, number uint64) {
	c.snippets = append(c.snippets, snippetChange{documentKey{coll, d.Ordinal}, number, true})
}

// Put records a new version of a document. before is the previous version, or nil. The bytes of d.Metadata must not
// change afterwards.
func (c *Changes) Put(coll uint32, d, before *snippet.Document) {
	same := before != nil && sameInIndex(before, d)
	c.documents = append(c.documents, documentChange{
		coll: coll, document: *d, same: same, snippets: len(c.snippets), growth: weight(d) - weight(before),
	})
}

// sameInIndex reports whether two versions of a document agree in all fields that the index has and that can change.
func sameInIndex(a, b *snippet.Document) bool {
	return a.CreatedMs == b.CreatedMs &&
		a.UpdatedMs == b.UpdatedMs &&
		a.RenewedMs == b.RenewedMs &&
		a.SavedMs() == b.SavedMs() &&
		a.ExpiresMs == b.ExpiresMs &&
		string(a.Metadata) == string(b.Metadata)
}

// Delete records the deletion of a document.
func (c *Changes) Delete(coll uint32, d *snippet.Document) {
	c.documents = append(c.documents, documentChange{
		coll: coll, document: *d, deleted: true, snippets: len(c.snippets), growth: -weight(d),
	})
}

// Mark is a length of Changes, for a savepoint.
type Mark struct{ documents, snippets int }

// Mark returns the current length.
func (c *Changes) Mark() Mark { return Mark{len(c.documents), len(c.snippets)} }

// Truncate drops the changes since a mark. The zero Mark drops all.
func (c *Changes) Truncate(m Mark) {
	clear(c.documents[m.documents:])
	c.documents = c.documents[:m.documents]
	c.snippets = c.snippets[:m.snippets]
}

// updates returns the updates of the collections for which wanted is true. It leaves out versions that differ in
// nothing that the index has, such as those in which only a vector was stored.
func (c *Changes) updates(wanted func(coll uint32) bool) map[uint32][]update {
	updates := map[uint32][]update{}
	type numbers struct{ added, removed []uint64 }
	// The snippet changes of a document wait in pending for its Put or Delete, because the changes of other documents
	// may come in between.
	pending := map[documentKey]numbers{}
	next := 0 // the first of c.snippets that hasn't been read
	for i := range c.documents {
		change := &c.documents[i]
		for ; next < change.snippets; next++ {
			s := &c.snippets[next]
			if !wanted(s.coll) {
				continue
			}
			n := pending[s.documentKey]
			if s.removed {
				n.removed = append(n.removed, s.number)
			} else {
				n.added = append(n.added, s.number)
			}
			pending[s.documentKey] = n
		}
		key := documentKey{change.coll, change.document.Ordinal}
		n, snippetsChanged := pending[key]
		delete(pending, key)
		affectsIndex := snippetsChanged || !change.same
		if wanted(change.coll) && affectsIndex {
			slices.Sort(n.added)
			slices.Sort(n.removed)
			updates[change.coll] = append(updates[change.coll], update{change.document, change.deleted, n.added, n.removed})
		}
	}
	return updates
}
