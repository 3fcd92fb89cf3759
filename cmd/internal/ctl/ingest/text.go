package ingest

import (
	"context"
	"fmt"
	"hash/maphash"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The id of a renamed file's document changes, so only its text tells which document replaces which. Equal texts are
// found by their hashes, and edited ones by shingling: the share of one text's runs of words that the other contains.

const (
	// shingleWords is how many consecutive words make a shingle, and maxShingles how many are sampled from a text.
	shingleWords = 4
	maxShingles  = 32
	// A text counts as contained in another, perhaps edited, if that has one in similarShare of its shingles.
	similarShare = 3
)

// storedText is what a sync remembers of the text of a stored document.
type storedText struct {
	hash     string   // "" until readTexts has read it
	lead     string   // see leadHash
	shingles []uint64 // an even sample
}

// leadHash identifies the first paragraph of a text, which is a row without its further cells; "" if there is none.
func leadHash(texts []string) string {
	if len(texts) == 0 || texts[0] == "" {
		return ""
	}
	lead, _, _ := strings.Cut(texts[0], "\n\n")
	return store.TextHash([]string{lead})
}

var shingleSeed = maphash.MakeSeed()

// shingles yields, for each word, the hashes of the 1 to shingleWords words that end with it, the shortest first.
func shingles(texts []string) iter.Seq[[]uint64] {
	return func(yield func([]uint64) bool) {
		hashes := make([]uint64, 0, shingleWords)
		for word := range store.Words(texts) {
			hash := maphash.String(shingleSeed, word)
			hashes = hashes[:min(len(hashes)+1, shingleWords)]
			for i := len(hashes) - 1; i > 0; i-- { // each shingle that ended with the previous word grows by this one
				hashes[i] = hashes[i-1]*31 + hash
			}
			hashes[0] = hash
			if !yield(hashes) {
				return
			}
		}
	}
}

// sampleShingles returns some shingles of a text. A text with fewer than shingleWords words is one shingle.
func sampleShingles(texts []string) (sample []uint64) {
	var all []uint64
	for hashes := range shingles(texts) {
		all = append(all, hashes[len(hashes)-1])
	}
	if len(all) == 0 {
		return nil
	}
	all = all[min(len(all), shingleWords)-1:] // the first ones have too few words
	n := min(len(all), maxShingles)
	for i := range n {
		sample = append(sample, all[i*len(all)/n])
	}
	return sample
}

// readTexts reads the texts of those documents whose texts aren't known yet.
func (s *folderSync) readTexts(ctx context.Context, docs []*storedDocument) error {
	unread := map[string]*storedDocument{}
	for _, doc := range docs {
		if doc.text.hash == "" {
			unread[doc.key] = doc
		}
	}
	err := s.Read(ctx, slices.Collect(maps.Keys(unread)), true, func(key string, doc *wire.Document) {
		texts := store.StoredTexts(doc)
		unread[key].text = storedText{store.TextHash(texts), leadHash(texts), sampleShingles(texts)}
	})
	if err != nil {
		return fmt.Errorf("read the documents of an earlier import: %w", err)
	}
	return nil
}

// contentIndex finds stored documents by the hashes of their files or their texts, each document once.
type contentIndex struct {
	byHash   map[string][]*storedDocument
	taken    map[*storedDocument]bool
	hasTexts bool // addTexts has been called
}

func newContentIndex() *contentIndex {
	return &contentIndex{byHash: map[string][]*storedDocument{}, taken: map[*storedDocument]bool{}}
}

func (x *contentIndex) add(hash string, doc *storedDocument) {
	if hash != "" {
		x.byHash[hash] = append(x.byHash[hash], doc)
	}
}

func (x *contentIndex) addTexts(docs []*storedDocument) {
	x.hasTexts = true
	for _, doc := range docs {
		x.add(doc.text.hash, doc)
	}
}

// take returns the next document with a hash, or nil.
func (x *contentIndex) take(hash string) *storedDocument {
	for len(x.byHash[hash]) > 0 {
		doc := x.byHash[hash][0]
		x.byHash[hash] = x.byHash[hash][1:]
		if !x.taken[doc] { // a document is indexed under several hashes
			x.taken[doc] = true
			return doc
		}
	}
	return nil
}

// renames finds the documents that items had under another file name.
type renames struct {
	sync  *folderSync
	gone  []*storedDocument // documents whose files are gone or empty
	index *contentIndex
}

func (s *folderSync) newRenames() *renames {
	r := &renames{sync: s, index: newContentIndex()}
	for _, doc := range s.sorted() {
		if s.isGone(doc) || s.isEmptied(doc) {
			r.gone = append(r.gone, doc)
			r.index.add(doc.Hash, doc)
		}
	}
	return r
}

// former returns the document that had an item's content under another file name, or nil. It reads the stored texts
// only if the hash of the file doesn't tell.
func (r *renames) former(ctx context.Context, item *files.Item) (*storedDocument, error) {
	if doc := r.index.take(item.Hash); doc != nil || len(r.gone) == 0 {
		return doc, nil
	}
	if !r.index.hasTexts {
		if err := r.sync.readTexts(ctx, r.gone); err != nil {
			return nil, err
		}
		r.index.addTexts(r.gone)
	}
	return r.index.take(store.TextHash(store.TextsOf(&item.Doc))), nil
}

// similarTexts finds the stored documents that another text contains.
type similarTexts map[uint64][]*storedDocument

func newSimilarTexts(docs []*storedDocument) similarTexts {
	byShingle := similarTexts{}
	for _, doc := range docs {
		for _, shingle := range doc.text.shingles {
			byShingle[shingle] = append(byShingle[shingle], doc)
		}
	}
	return byShingle
}

// in returns the documents of whose sampled shingles one in similarShare occurs in texts.
func (byShingle similarTexts) in(texts []string) (docs []*storedDocument) {
	seen := map[uint64]bool{}
	found := map[*storedDocument]int{}
	for hashes := range shingles(texts) {
		for _, shingle := range hashes {
			if having := byShingle[shingle]; having != nil && !seen[shingle] {
				seen[shingle] = true
				for _, doc := range having {
					found[doc]++
				}
			}
		}
	}
	for doc, n := range found {
		if similarShare*n >= len(doc.text.shingles) {
			docs = append(docs, doc)
		}
	}
	return docs
}
