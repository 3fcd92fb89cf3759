package search

import "github.com/snipdb/snipdb/storage/search/rank"

// Places must find the hits that belong to certain documents. A hit's text row names its document, but texts are stored
// in order of arrival, so each text costs a disk read. The meta rows, which list a document's snippet numbers, are
// stored together for each owner. So Places first lists the documents' snippets from the meta rows, and then reads the
// texts of only those hits.
const (
	// minSnippetsForListing is the smallest number of searched snippets for which reading the meta rows pays off. With
	// fewer snippets, all texts are soon cached anyway.
	minSnippetsForListing = 256
	// maxListedSnippets bounds the meta rows that a search reads.
	maxListedSnippets = 2048
)

// Places implements rank.Source. It reads as little as it can, because hybrid searches call it by default. Only
// snippets in a document with several snippets have neighbours, so Places reads nothing if the collection has no such
// document. Otherwise it reads hits[:few] and the other hits in the same documents. It needs their texts to see whether
// they begin a section.
func (r ranked) Places(hits []rank.Scored, few int) ([]rank.Place, error) {
	if r.x.textIndex.OneSnippetEach(r.x.view.Index()) {
		return nil, nil
	}
	docs := map[string]*foundDocument{} // the documents of hits[:few] that have several snippets
	for _, hit := range hits[:few] {
		d, err := r.x.documentOf(hit)
		if err != nil {
			return nil, err
		}
		if d.SnippetCount > 1 {
			docs[d.ID] = d
		}
	}
	if len(docs) == 0 {
		return nil, nil
	}
	inDocs, err := r.x.listSnippets(docs)
	if err != nil {
		return nil, err
	}
	places := make([]rank.Place, len(hits))
	for i, hit := range hits {
		if !inDocs.passes(hit.Number) {
			continue
		}
		t, err := r.x.text(hit.Number)
		if err != nil {
			return nil, err
		}
		if d := docs[string(t.DocumentID)]; d != nil {
			places[i].Document = d.ID
			if places[i].BeginsNamedSection, err = r.x.beginsNamedSection(hit.Number, t); err != nil {
				return nil, err
			}
			if places[i].Index, err = r.x.currentIndex(d, hit.Number, t.Index); err != nil {
				return nil, err
			}
		}
	}
	return places, nil
}

// listSnippets returns a filter that passes the snippets of some documents. It returns nil, which passes all snippets,
// if reading the meta rows would cost more than it saves.
func (x *searcher) listSnippets(docs map[string]*foundDocument) (*numberFilter, error) {
	var snippets int64
	for _, d := range docs {
		snippets += int64(d.SnippetCount)
	}
	passesMost := 2*snippets > x.counts.Snippets
	if passesMost || snippets > maxListedSnippets || x.counts.Snippets < minSnippetsForListing {
		return nil, nil
	}
	filter := new(numberFilter)
	for _, d := range docs {
		numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, 0, d.SnippetCount)
		if err != nil {
			return nil, err
		}
		for _, number := range numbers {
			filter.add(number)
		}
	}
	return filter, nil
}

// numberFilter is a Bloom filter of snippet numbers, whose only hash function is a number's low bits. It is much
// quicker to fill than a map, and a false positive only costs a read.
type numberFilter [filterBytes]byte

const filterBytes = maxListedSnippets

func (f *numberFilter) add(number uint64) { f[number/8%filterBytes] |= 1 << (number % 8) }

func (f *numberFilter) passes(number uint64) bool {
	return f == nil || f[number/8%filterBytes]&(1<<(number%8)) != 0
}
