package storage

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Soon after texts are stored, most of those without a phrase are no longer read for it. Nothing else changes, also for
// texts that come and go later.
func TestPhrasesAreFoundWithSignatures(t *testing.T) {
	db := searched(t, t.TempDir())
	contents := []string{"one two three", "two one", "one, one two", "three two one", "one three two"}
	const documents, apart = 1200, 30 // between their numbers
	var c *snippet.Collection
	store := func(b *Batch, i int) {
		c.LastOrdinal++
		d := &snippet.Document{ID: fmt.Sprintf("d%04d", i), Owner: owner(i), Ordinal: c.LastOrdinal, SnippetCount: 1}
		content := contents[i%len(contents)]
		must(t, b.PutSnippet(c.ID, d, &snippet.Snippet{Number: c.NextSnippet, Content: content,
			ContentHash: snippet.HashContent(content)}, true))
		must(t, b.PutDocument(c.ID, d, nil))
		c.NextSnippet += apart
	}
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range documents {
			store(b, i)
		}
		must(t, b.PutCollection(c))
	})
	signatures := func() bool { return db.words.Stats().WordCacheBytes > 2*4*textindex.SignatureBlockSize }
	eventually(t, "two signature blocks", signatures)
	phrase := snippet.Search{Text: `+"one two"`, Syntax: snippet.Operators, Limit: 1000}
	before := find(t, db, phrase)
	if want := documents / len(contents) * 2; len(before) != want {
		t.Fatalf("%d documents have the phrase, want %d", len(before), want)
	}
	commit(t, db, func(b *Batch) {
		d, err := b.Document(c.ID, before[0])
		must(t, err)
		must(t, b.DeleteDocument(c.ID, d))
		store(b, documents)
		must(t, b.PutCollection(c))
	})
	check := func() {
		t.Helper()
		got := find(t, db, phrase)
		if want := append(before[1:], fmt.Sprintf("d%04d", documents)); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%d documents have the phrase, want %d", len(got), len(want))
		}
	}
	check()
	reopenWords(t, db, wordsDB{db}, textindex.Options{CacheBytes: 1 << 20})
	db.words.BuildSignatures()
	eventually(t, "two signature blocks after a start", signatures)
	check()
}

// Long texts don't take more memory than there is for signatures. Those without one are read.
func TestSignaturesOfLongTextsStayBelowTheirLimit(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	const documents, limit = 600, 50_000
	reopenWords(t, db, wordsDB{db}, textindex.Options{CacheBytes: 4 * limit, SegmentSnippets: documents})
	others := strings.Repeat(" three", 400)
	contents := []string{"one two" + others, "two one" + others}
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		for i := range documents {
			c.LastOrdinal++
			d := &snippet.Document{ID: fmt.Sprint("d", i), Ordinal: c.LastOrdinal, SnippetCount: 1}
			content := contents[i%2]
			must(t, b.PutSnippet(c.ID, d, &snippet.Snippet{Number: uint64(i), Content: content,
				ContentHash: snippet.HashContent(content)}, true))
			must(t, b.PutDocument(c.ID, d, nil))
		}
		c.NextSnippet = textindex.SignatureBlockSize
		must(t, b.PutCollection(c))
	})
	held := uint64(0)
	eventually(t, "a signature block", func() bool {
		phrase := snippet.Search{Text: `+"one two"`, Syntax: snippet.Operators, Limit: 1000}
		if got := find(t, db, phrase); len(got) != documents/2 {
			t.Fatalf("%d documents have the phrase, want %d", len(got), documents/2)
		}
		held = db.words.Stats().WordCacheBytes
		return held > limit/2
	})
	if held > limit+20_000 { // with some postings, and the last text
		t.Errorf("the signatures have %d bytes, and may have %d", held, limit)
	}
}
