package storage

import (
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Document returns a document, or nil.
func (b *Batch) Document(coll uint32, id string) (*snippet.Document, error) {
	return readDocument(b, coll, id)
}

// PutDocument writes a document's record and its listing rows. before is the stored document,
// or nil if it is new. Id, owner, ordinal and origin must not change.
func (b *Batch) PutDocument(coll uint32, d, before *snippet.Document) error {
	if err := b.usable(); err != nil {
		return err
	}
	b.documentRecord.set(d)
	row, err := marshalRecord(b.rowBuf[:0], "document", &b.documentRecord)
	if err != nil {
		return err
	}
	b.rowBuf = row
	b.indexed.documents.Put(coll, d, before)
	if d.SnippetCount > 1 && !slices.Contains(b.indexed.SeveralSnippets, coll) {
		b.indexed.SeveralSnippets = append(b.indexed.SeveralSnippets, coll)
	}
	if before != nil {
		if before.Title != d.Title {
			b.indexed.Retitled = append(b.indexed.Retitled, coll)
		}
		b.put(cfDocs, appendDocumentKey(b.key(), coll, d.ID), row)
		b.putFields(coll, d, before.Metadata, d.Metadata)
		if before.CreatedMs != d.CreatedMs {
			b.deleteTime(coll, before, listCreated, listOwnerCreated, before.CreatedMs)
			b.putTime(coll, d, listCreated, listOwnerCreated, d.CreatedMs)
		}
		b.moveUpdateRows(coll, d, before)
		if before.RenewedMs != d.RenewedMs {
			b.deleteRenewal(coll, before)
			b.putRenewal(coll, d)
		}
		if before.Change != d.Change {
			changeRows.delete(b, coll, d.Owner, before.Change, d.ID)
			changeRows.put(b, coll, d.Owner, d.Change, d.ID)
		}
		if before.ExpiresMs != d.ExpiresMs {
			b.deleteExpiry(coll, before)
			b.putExpiry(coll, d)
		}
		return b.usable()
	}
	putNew(b, cfDocs, appendDocumentKey(b.key(), coll, d.ID), row)
	b.putFields(coll, d, nil, d.Metadata)
	changeRows.put(b, coll, d.Owner, d.Change, d.ID)
	b.putTime(coll, d, listCreated, listOwnerCreated, d.CreatedMs)
	b.moveUpdateRows(coll, d, nil)
	b.putRenewal(coll, d)
	b.putExpiry(coll, d)
	if !d.Owner.IsZero() {
		putNew(b, cfListing, appendOwnerIDKey(b.key(), coll, d.Owner, d.ID), "")
	}
	return b.usable()
}

// putTime writes a document's rows in the listings by time: the one of all documents and the
// one of its owner.
func (b *Batch) putTime(coll uint32, d *snippet.Document, all, owned byte, ms int64) {
	putNew(b, cfListing, endTimeKey(appendTimeKey(b.key(), coll, all, ms, d.FirstOrdinal()), d), d.ID)
	if !d.Owner.IsZero() {
		key := appendOwnerTimeKey(b.key(), coll, owned, d.Owner, ms, d.FirstOrdinal())
		putNew(b, cfListing, endTimeKey(key, d), d.ID)
	}
}

// deleteTime deletes what putTime wrote.
func (b *Batch) deleteTime(coll uint32, d *snippet.Document, all, owned byte, ms int64) {
	b.deleteKnown(cfListing, endTimeKey(appendTimeKey(b.key(), coll, all, ms, d.FirstOrdinal()), d), d.ID)
	if !d.Owner.IsZero() {
		key := appendOwnerTimeKey(b.key(), coll, owned, d.Owner, ms, d.FirstOrdinal())
		b.deleteKnown(cfListing, endTimeKey(key, d), d.ID)
	}
}

// putRenewal writes a document's rows in the listings by the time at which it was renewed.
func (b *Batch) putRenewal(coll uint32, d *snippet.Document) {
	if d.RenewedMs != 0 {
		b.putTime(coll, d, listRenewed, listOwnerRenewed, d.RenewedMs)
	}
}

// deleteRenewal deletes what putRenewal wrote.
func (b *Batch) deleteRenewal(coll uint32, d *snippet.Document) {
	if d.RenewedMs != 0 {
		b.deleteTime(coll, d, listRenewed, listOwnerRenewed, d.RenewedMs)
	}
}

// putExpiry writes a document's row in the listing by the time at which it expires.
func (b *Batch) putExpiry(coll uint32, d *snippet.Document) {
	if d.ExpiresMs != 0 {
		putNew(b, cfListing, appendTimeKey(b.key(), coll, listExpires, d.ExpiresMs, d.Ordinal), d.ID)
	}
}

// deleteExpiry deletes what putExpiry wrote.
func (b *Batch) deleteExpiry(coll uint32, d *snippet.Document) {
	if d.ExpiresMs != 0 {
		b.deleteKnown(cfListing, appendTimeKey(b.key(), coll, listExpires, d.ExpiresMs, d.Ordinal), d.ID)
	}
}

// maxPointDeletes is the number of snippets up to which a document's meta rows are deleted one
// by one. Larger documents use a range deletion, which is a single row but slows down reads
// near it.
const maxPointDeletes = 256

// DeleteDocument deletes a document with its listing rows and snippets. d must be the stored
// document.
func (b *Batch) DeleteDocument(coll uint32, d *snippet.Document) error {
	if err := b.usable(); err != nil {
		return err
	}
	b.delete(cfDocs, appendDocumentKey(b.key(), coll, d.ID))
	b.putFields(coll, d, d.Metadata, nil)
	changeRows.delete(b, coll, d.Owner, d.Change, d.ID)
	b.deleteTime(coll, d, listCreated, listOwnerCreated, d.CreatedMs)
	b.moveUpdateRows(coll, nil, d)
	b.deleteRenewal(coll, d)
	b.deleteExpiry(coll, d)
	if !d.Owner.IsZero() {
		b.deleteKnown(cfListing, appendOwnerIDKey(b.key(), coll, d.Owner, d.ID), "")
	}
	if !b.accounts.off {
		b.change(cfSnippetMeta, appendSnippetKey(b.key(), coll, d, 0), snippet.Sum{}, d.SnippetsSum)
	}
	for i := range d.SnippetCount {
		m, err := b.SnippetMeta(coll, d, i)
		if err != nil {
			return err
		}
		if m == nil {
			return missingSnippet(d, i)
		}
		if d.SnippetCount <= maxPointDeletes {
			b.deleteCounted(cfSnippetMeta, appendSnippetKey(b.key(), coll, d, i))
		}
		b.DeleteContent(coll, d, m)
	}
	if d.SnippetCount > maxPointDeletes {
		lo := appendDocumentPrefix(nil, coll, d)
		b.deleteRange(cfSnippetMeta, lo, prefixEnd(lo))
	}
	b.indexed.documents.Delete(coll, d)
	return b.usable()
}

// SnippetMeta returns a snippet without its text and vector, or nil.
func (b *Batch) SnippetMeta(coll uint32, d *snippet.Document, index int) (*SnippetMeta, error) {
	return readSnippetMeta(b, coll, d, index)
}

// Snippet returns a snippet, or nil.
func (b *Batch) Snippet(coll uint32, d *snippet.Document, index int, withVector bool) (*snippet.Snippet, error) {
	return readSnippet(b, coll, d, index, withVector)
}

// PutSnippet writes a snippet with its text and, if it has one, its vector. s.Number must be
// new. It doesn't delete the text and vector of a snippet that it replaces; use DeleteContent,
// or PutSnippetMeta to move them.
func (b *Batch) PutSnippet(coll uint32, d *snippet.Document, s *snippet.Snippet, created bool) error {
	if err := b.usable(); err != nil {
		return err
	}
	m := metaOf(s)
	b.putText(coll, d, s.Number, s.Index, s.Content)
	if s.Vector != nil {
		b.putFirstVector(coll, d, m, s.Vector)
		b.indexed.countsEmbedded(coll, d.Owner, 1)
	}
	return b.PutSnippetMeta(coll, d, s.Index, m, created)
}

// putText writes a text under a new number.
func (b *Batch) putText(coll uint32, d *snippet.Document, number uint64, index int, content string) {
	b.rowBuf = appendText(b.rowBuf[:0], d.ID, index, content)
	putNew(b, cfText, appendTextKey(b.key(), coll, number), b.rowBuf)
	if b.isLarge && b.failed == nil {
		b.indexed.stored = append(b.indexed.stored, storedContent{
			added: len(b.indexed.Added), off: len(b.values) - len(content), len: len(content),
		})
		content = "" // see lendTexts
	}
	b.indexed.Added = append(b.indexed.Added, textindex.Text{Collection: coll, Owner: d.Owner, Number: number,
		Title: d.Title, Content: content})
	b.indexed.documents.AddSnippet(coll, d, number)
}

// RenewText moves a snippet's text and vectors to a new snippet number. A change of the document's title requires this,
// because the title is indexed and embedded together with the text. RenewText updates m, and the caller must then store
// m as the snippet at index.
func (b *Batch) RenewText(coll uint32, d *snippet.Document, index int, m *SnippetMeta, number uint64) {
	row, err := b.get(cfText, appendTextKey(b.key(), coll, m.Number))
	t := cutText(row)
	if err == nil && t.content == nil {
		err = fmt.Errorf("storage: text %d of document %s is missing: %w",
			m.Number, d.Key(), ErrCorrupt)
	}
	if err != nil {
		b.fail(err)
		return
	}
	content := string(t.content)
	copyVector := func(space uint32) {
		// If the read fails, b.get has already marked the batch as failed.
		if v, err := b.get(cfVectors, appendVectorKey(b.key(), space, d.Owner, m.Number)); err == nil {
			b.writeVector(space, d.Owner, number, v)
		}
	}
	if m.Embedded {
		copyVector(m.firstSpace(coll))
		b.indexed.countsEmbedded(coll, d.Owner, 1)
	}
	if m.Second.isStored() {
		copyVector(m.Second.Space)
	}
	b.DeleteContent(coll, d, m)
	b.putText(coll, d, number, index, content)
	m.Number = number
}

// TextPlace returns the document of a text and the index of its snippet when it was written. id
// is "" if there is no such text.
func (b *Batch) TextPlace(coll uint32, number uint64) (id string, index int, err error) {
	row, err := b.get(cfText, appendTextKey(b.key(), coll, number))
	if err != nil {
		return "", 0, err
	}
	t := cutText(row)
	return string(t.id), t.index, nil
}

// PutVector gives a stored text its vector of the serving generation. It updates m, which the caller must then store.
// The snippet must have no vector of a retired generation (see Retire).
func (b *Batch) PutVector(coll uint32, d *snippet.Document, m *SnippetMeta, model string, v snippet.Vector) {
	if b.usable() != nil {
		return // writing m returns the error
	}
	b.putFirstVector(coll, d, m, v)
	if !m.Embedded {
		b.indexed.countsEmbedded(coll, d.Owner, 1)
	}
	m.setVector(model, v)
}

// putFirstVector writes a snippet's vector into the serving space, and records the space in m.
func (b *Batch) putFirstVector(coll uint32, d *snippet.Document, m *SnippetMeta, v snippet.Vector) {
	space, err := b.servingSpace(coll)
	if err != nil {
		b.fail(err)
		return
	}
	if space != coll {
		m.Space = space
	}
	b.writeVector(space, d.Owner, m.Number, v)
}

// writeVector writes the row of a vector, and records it for the vector cache.
func (b *Batch) writeVector(space uint32, o snippet.Owner, number uint64, v snippet.Vector) {
	// putNew is right even if a vector is replaced, because the state hash doesn't include the rows of vectors.
	putNew(b, cfVectors, appendVectorKey(b.key(), space, o, number), []byte(v))
	b.indexed.vectors = append(b.indexed.vectors, vectorChange{space, o, number, len(b.values) - len(v), len(v)})
}

// eraseVector undoes writeVector.
func (b *Batch) eraseVector(space uint32, o snippet.Owner, number uint64) {
	b.deleteCounted(cfVectors, appendVectorKey(b.key(), space, o, number))
	b.indexed.vectors = append(b.indexed.vectors, vectorChange{space: space, owner: o, number: number})
}

// PutSnippetMeta makes the text and vector stored under m.Number the snippet at index. created
// means that there is none at that index yet.
//
// Like all changes of snippets it changes d.SnippetsSum, so d must be written afterwards with
// PutDocument.
func (b *Batch) PutSnippetMeta(coll uint32, d *snippet.Document, index int, m *SnippetMeta, created bool) error {
	if err := b.usable(); err != nil {
		return err
	}
	b.snippetRecord.set(m)
	row, err := marshalRecord(b.rowBuf[:0], "snippet", &b.snippetRecord)
	if err != nil {
		return err
	}
	b.rowBuf = row
	before := b.accounts.total
	if key := appendSnippetKey(b.key(), coll, d, index); created {
		putNew(b, cfSnippetMeta, key, row)
	} else {
		b.put(cfSnippetMeta, key, row)
	}
	d.SnippetsSum = d.SnippetsSum.Add(b.accounts.total.Sub(before))
	return b.usable()
}

// DeleteSnippetMeta deletes only the meta row at an index. See PutSnippetMeta for d.
func (b *Batch) DeleteSnippetMeta(coll uint32, d *snippet.Document, index int) error {
	if err := b.usable(); err != nil {
		return err
	}
	before := b.accounts.total
	b.delete(cfSnippetMeta, appendSnippetKey(b.key(), coll, d, index))
	d.SnippetsSum = d.SnippetsSum.Add(b.accounts.total.Sub(before))
	return b.usable()
}

// DeleteContent deletes the text and the vectors of a deleted snippet.
func (b *Batch) DeleteContent(coll uint32, d *snippet.Document, m *SnippetMeta) {
	if b.failed != nil {
		return
	}
	b.indexed.Removed = append(b.indexed.Removed, textindex.Text{Collection: coll, Owner: d.Owner, Number: m.Number})
	b.indexed.documents.RemoveSnippet(coll, d, m.Number)
	b.deleteCounted(cfText, appendTextKey(b.key(), coll, m.Number))
	if m.Embedded {
		b.deleteVector(coll, d, m)
	}
	if m.Second.isStored() {
		b.eraseVector(m.Second.Space, d.Owner, m.Number)
	}
}

// DropVector deletes the first vector of a snippet. It updates m, which the caller must then store.
func (b *Batch) DropVector(coll uint32, d *snippet.Document, m *SnippetMeta) {
	b.deleteVector(coll, d, m)
	m.clearVector()
}

func (b *Batch) deleteVector(coll uint32, d *snippet.Document, m *SnippetMeta) {
	b.eraseVector(m.firstSpace(coll), d.Owner, m.Number)
	b.indexed.countsEmbedded(coll, d.Owner, -1)
}

// OwnerDocuments returns the ids of up to limit documents of an owner, sorted, and whether
// there are more.
func (b *Batch) OwnerDocuments(coll uint32, o snippet.Owner, limit int) (ids []string, more bool, err error) {
	lo := snippet.AppendOwner(appendListingPrefix(nil, coll, listOwnerID), o)
	err = b.scanMerged(cfListing, lo, prefixEnd(lo), func(key, _ []byte) (bool, error) {
		if len(ids) == limit {
			more = true
			return false, nil
		}
		ids = append(ids, string(key[len(lo):]))
		return true, nil
	})
	return ids, more, err
}
