package search

import (
	"bytes"
	"fmt"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxKeptMetadata limits the total bytes of document metadata that a search keeps in memory. A search may read
// thousands of documents, but needs their metadata only to evaluate a filter or to return a hit.
const maxKeptMetadata = 256 << 10

// foundDocument is a document and what a search knows about it.
type foundDocument struct {
	*snippet.Document
	// stripped says that Document lacks its metadata: see wholeDocument.
	stripped bool
	// isFact is snippet.IsFact of the whole document.
	isFact bool
	// shown is the document with its metadata. It is nil until a hit in this document is read for the response.
	shown *snippet.Document
	// largeBytes is the whole document's LargeBytes. charged says that chargeLarge has charged them in advance.
	largeBytes int
	charged    bool
	// indexes maps snippet numbers to indexes within the document. It is nil until currentIndex needs it.
	indexes map[uint64]int
	// opening caches the result of searcher.openingOf.
	opening *opening
	// paging and hasPlaces are valid once placeOf has set knowsPaging. The metadata may be large, so a search derives
	// them once for all hits and neighbours in the document.
	paging                 snippet.Paging
	hasPlaces, knowsPaging bool
}

// document returns the document of a snippet, or nil if the view has no such snippet.
func (x *searcher) document(number uint64) (*foundDocument, error) {
	if d := x.docsByNumber[number]; d != nil {
		return d, nil
	}
	t, ok, err := x.view.Text(x.coll.ID, number)
	if err != nil || !ok {
		return nil, err
	}
	d, err := x.documentByID(string(t.DocumentID))
	x.docsByNumber[number] = d
	return d, err
}

// documentByID returns a document, possibly without its metadata. The id comes from an index, so a missing document is
// reported as corruption.
func (x *searcher) documentByID(id string) (*foundDocument, error) {
	if d := x.docs[id]; d != nil {
		return d, nil
	}
	found, _, err := x.wholeDocument(id)
	return found, err
}

// wholeDocument is like documentByID, and also returns the document with its metadata.
func (x *searcher) wholeDocument(id string) (*foundDocument, *snippet.Document, error) {
	found := x.docs[id]
	if found != nil && !found.stripped {
		return found, found.Document, nil
	}
	if err := x.ctx.Err(); err != nil {
		return nil, nil, err
	}
	d, err := x.view.Document(x.coll.ID, id)
	if err != nil {
		return nil, nil, err
	}
	if d == nil {
		return nil, nil, fmt.Errorf("storage: search: document %s is in an index and does not exist: %w",
			snippet.QuoteDocument(id), snippet.ErrCorrupt)
	}
	if found == nil {
		found = x.keepDocument(d)
		found.largeBytes = d.LargeBytes()
		found.isFact = snippet.IsFact(d.Metadata)
		x.docs[id] = found
	}
	return found, d, nil
}

// shownDocument is like wholeDocument, for the document of a hit in the response. All hits in a document share one copy
// of its metadata, so the request's memory meter is charged for the metadata only once.
func (x *searcher) shownDocument(id string) (*foundDocument, *snippet.Document, error) {
	if found := x.docs[id]; found != nil && found.shown != nil {
		return found, found.shown, nil
	}
	found, whole, err := x.wholeDocument(id)
	if err != nil {
		return nil, nil, err
	}
	found.shown = whole
	if found.charged {
		return found, whole, nil
	}
	return found, whole, x.meter.Charge(x.ctx, len(whole.Metadata))
}

// forgetShown drops the documents that shownDocument has cached.
func (x *searcher) forgetShown() {
	for _, found := range x.docs {
		found.shown = nil
		found.charged = false
	}
}

// keepDocument returns the cache entry for a document. It leaves out metadata that would exceed maxKeptMetadata.
func (x *searcher) keepDocument(d *snippet.Document) *foundDocument {
	if x.metadataBytes+len(d.Metadata) <= maxKeptMetadata {
		x.metadataBytes += len(d.Metadata)
		return &foundDocument{Document: d}
	}
	stripped := *d
	stripped.Metadata = nil
	return &foundDocument{Document: &stripped, stripped: true}
}

// text returns the text of a snippet, which must exist. It is valid until the next read.
func (x *searcher) text(number uint64) (Text, error) {
	t, ok, err := x.view.Text(x.coll.ID, number)
	if err == nil && !ok {
		err = x.missing(number)
	}
	return t, err
}

func (x *searcher) missing(number uint64) error {
	return fmt.Errorf("storage: search: snippet %d of collection %q is in the index and has no text: %w",
		number, x.coll.Name, snippet.ErrCorrupt)
}

// documentOf returns the document of a hit, which must exist.
func (x *searcher) documentOf(hit rank.Scored) (*foundDocument, error) {
	d, err := x.document(hit.Number)
	if err == nil && d == nil {
		err = x.missing(hit.Number)
	}
	return d, err
}

// hit reads everything that a hit shows.
func (x *searcher) hit(hit rank.Scored) (*snippet.Hit, error) {
	shown := &snippet.Hit{}
	return shown, x.readHit(shown, hit)
}

// readHits reads everything that some hits show.
func (x *searcher) readHits(hits []rank.Scored) ([]snippet.Hit, error) {
	shown := make([]snippet.Hit, len(hits))
	charged := false
	for i, hit := range hits {
		if err := x.readHit(&shown[i], hit); err != nil {
			return nil, err
		}
		if !charged && shown[i].Document.LargeBytes() > 0 {
			charged = true
			if err := x.chargeLarge(hits[i+1:]); err != nil {
				return nil, err
			}
		}
	}
	return shown, nil
}

// chargeLarge charges the large metadata of hits in one piece, without keeping it. The meter then learns how much the
// search needs in all, and can refuse one that never fits. Otherwise the search would fill the memory, and wait for
// more until its deadline.
func (x *searcher) chargeLarge(hits []rank.Scored) error {
	bytes := 0
	for _, hit := range hits {
		d, err := x.documentOf(hit)
		if err != nil {
			return err
		}
		if d.largeBytes > 0 && d.shown == nil && !d.charged {
			d.charged = true
			bytes += d.largeBytes
		}
	}
	return x.meter.Charge(x.ctx, bytes)
}

// readHit is like hit, but fills in the caller's struct.
func (x *searcher) readHit(shown *snippet.Hit, hit rank.Scored) error {
	t, err := x.text(hit.Number)
	if err != nil {
		return err
	}
	content := string(t.Content) // the row is valid until the next one is read
	d, whole, err := x.shownDocument(string(t.DocumentID))
	if err != nil {
		return err
	}
	index, err := x.currentIndex(d, hit.Number, t.Index)
	if err != nil {
		return err
	}
	*shown = snippet.Hit{Document: *whole, Index: index, Content: content, Score: hit.Score}
	shown.Place, err = x.placeOf(d, index, content)
	if err != nil {
		return err
	}
	if x.q.Neighbors > 0 {
		if err := x.readNeighbors(shown, d); err != nil {
			return err
		}
	}
	if x.q.WithEmbeddings {
		v, err := x.view.Vector(x.coll.VectorSpace(), d.Owner, hit.Number)
		if err != nil {
			return err
		}
		shown.Vector = bytes.Clone(v)
	}
	if err := x.readScores(shown, hit.Number); err != nil {
		return err
	}
	if x.textQuery != nil {
		shown.TitleMatched = x.textQuery.In(x.index.Analyzer, d.Title)
	}
	if x.q.Highlight && x.textQuery != nil {
		shown.Highlights = text.Highlight(x.index.Analyzer, x.textQuery, content)
	}
	return x.meter.Charge(x.ctx, whole.MemoryBytes()-len(whole.Metadata)+len(content)+len(shown.Vector))
}

// readScores fills in a hit's similarity, text score and relevance.
func (x *searcher) readScores(shown *snippet.Hit, number uint64) error {
	similarity, hasSimilarity, err := x.similarity(number)
	if err != nil {
		return err
	}
	textScore, hasTextScore := x.textScores.of(number)
	relevance, err := x.relevance(number)
	if err != nil {
		return err
	}
	scores := &struct{ similarity, text, relevance float64 }{similarity, textScore, relevance} // one allocation
	shown.Relevance = &scores.relevance
	if hasSimilarity {
		shown.Similarity = &scores.similarity
	}
	if hasTextScore {
		shown.TextScore = &scores.text
	}
	return nil
}

// currentIndex returns the index of a snippet in its document. written is the index that is stored with its text, which
// is out of date if an edit of the document has moved the snippet since.
func (x *searcher) currentIndex(d *foundDocument, number uint64, written int) (int, error) {
	if !d.Moved {
		return written, nil
	}
	if d.indexes == nil {
		// Often only other snippets have moved. One read shows that, and saves reading the numbers of all.
		if written < d.SnippetCount {
			there, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, written, written+1)
			if err != nil {
				return 0, err
			}
			if there[0] == number {
				return written, nil
			}
		}
		numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, 0, d.SnippetCount)
		if err != nil {
			return 0, err
		}
		d.indexes = make(map[uint64]int, len(numbers))
		for i, number := range numbers {
			d.indexes[number] = i
		}
	}
	index, ok := d.indexes[number]
	if !ok {
		return 0, x.missing(number)
	}
	return index, nil
}
