package storage

import (
	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// indexed collects a batch's changes for the search indexes. They are applied by the commit, so a
// rollback only shortens the lists.
type indexed struct {
	textindex.Changes
	// stored locates the texts of those elements of Added whose Content is still missing.
	stored    []storedContent
	vectors   []vectorChange
	documents filterindex.Changes
	// The vector cache can forget these spaces. The stored vectors of a dropped space are gone, whereas later commits
	// delete the vectors of a retired space.
	retiredSpaces, droppedSpaces []uint32
	// names are those of the written and deleted collections. A rollback leaves them, because a name too many is
	// harmless.
	names []string
	// objectLists are those of the written documents. A rollback leaves them too.
	objectLists []objectList
}

// indexedLen is the length of each list, for a savepoint.
type indexedLen struct {
	colls, added, removed, embedded, retitled, several, dropped, vectors int
	documents                                                            filterindex.Mark
	stored, retiredSpaces, droppedSpaces                                 int
}

// storedContent says that the text of Added[added] is at off and len in the batch's values.
type storedContent struct{ added, off, len int }

// vectorChange records that a vector was written or deleted. off and len locate a written vector in the batch's values.
// len is 0 for a deletion.
type vectorChange struct {
	space    uint32
	owner    snippet.Owner
	number   uint64
	off, len int
}

func (i *indexed) lengths() indexedLen {
	return indexedLen{len(i.Collections), len(i.Added), len(i.Removed), len(i.Embedded), len(i.Retitled),
		len(i.SeveralSnippets), len(i.Dropped), len(i.vectors), i.documents.Mark(), len(i.stored),
		len(i.retiredSpaces), len(i.droppedSpaces)}
}

func (i *indexed) cut(n indexedLen) {
	i.Collections = i.Collections[:n.colls]
	i.Added = i.Added[:n.added]
	i.Removed = i.Removed[:n.removed]
	i.Embedded = i.Embedded[:n.embedded]
	i.Retitled = i.Retitled[:n.retitled]
	i.SeveralSnippets = i.SeveralSnippets[:n.several]
	i.Dropped = i.Dropped[:n.dropped]
	i.stored = i.stored[:n.stored]
	i.vectors = i.vectors[:n.vectors]
	i.documents.Truncate(n.documents)
	i.retiredSpaces = i.retiredSpaces[:n.retiredSpaces]
	i.droppedSpaces = i.droppedSpaces[:n.droppedSpaces]
}

// reset empties the lists for the next batch. It clears those with strings, which would otherwise stay in memory.
func (i *indexed) reset() {
	clear(i.Collections)
	clear(i.Added)
	clear(i.Removed)
	clear(i.Embedded)
	clear(i.vectors)
	clear(i.names)
	i.cut(indexedLen{})
	i.names = i.names[:0]
	i.objectLists = nil
	i.ReindexesTitles = false
}

// sees records a collection and its analyzer.
func (i *indexed) sees(c *snippet.Collection) {
	seen := textindex.Collection{ID: c.ID, Name: c.Name, Analyzer: string(c.Analyzer)}
	if n := len(i.Collections); n == 0 || i.Collections[n-1] != seen {
		i.Collections = append(i.Collections, seen)
	}
}

// changes records that the row of a collection is written or deleted.
func (i *indexed) changes(name string) {
	if n := len(i.names); n == 0 || i.names[n-1] != name {
		i.names = append(i.names, name)
	}
}

// countsEmbedded records a change of the number of an owner's snippets that have a first vector.
func (i *indexed) countsEmbedded(coll uint32, o snippet.Owner, by int64) {
	i.Embedded = append(i.Embedded, textindex.Embedded{Collection: coll, Owner: o, By: by})
}
