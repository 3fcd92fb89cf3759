package storage

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// sentence returns a short text. It has a word of its own, and others that are each in one of ten.
func sentence(doc int) []string {
	r := rand.New(rand.NewPCG(1, uint64(doc)))
	words := []string{fmt.Sprint("own", doc)}
	for range 14 {
		n := r.IntN(150)
		words = append(words, fmt.Sprintf("%c%c%c", 'a'+n%5, 'f'+n/5%6, 'l'+n/30))
	}
	return words
}

// BenchmarkWords searches a collection by text. It can store it for the next run, which takes a minute for a million.
//
//	DOCUMENTS 100,000 unless given
//	DIRECTORY a temporary one unless given
func BenchmarkWords(b *testing.B) {
	docs, err := strconv.Atoi(cmp.Or(os.Getenv("DOCUMENTS"), "100000"))
	must(b, err)
	db := openDB(b, cmp.Or(os.Getenv("DIRECTORY"), b.TempDir()), Options{VectorBytes: 1 << 30})
	v, err := db.View()
	must(b, err)
	c, err := v.Collection("c")
	v.Close()
	must(b, err)
	if c == nil {
		commit(b, db, func(batch *Batch) { c = newCollection(b, batch, "c") })
	}
	for c.NextSnippet < uint64(docs) {
		commit(b, db, func(batch *Batch) {
			for range min(1000, docs-int(c.NextSnippet)) {
				text := strings.Join(sentence(int(c.NextSnippet)), " ")
				c.LastOrdinal++
				d := &snippet.Document{ID: fmt.Sprintf("doc-%08d", c.NextSnippet), Owner: owner(int(c.NextSnippet) / 10),
					Ordinal: c.LastOrdinal, SnippetCount: 1}
				s := snippet.Snippet{Number: c.NextSnippet, Content: text, ContentHash: snippet.HashContent(text)}
				c.NextSnippet++
				must(b, batch.PutSnippet(c.ID, d, &s, true))
				must(b, batch.PutDocument(c.ID, d, nil))
			}
			must(b, batch.PutCollection(c))
		})
	}
	must(b, db.Flush())
	for segments := uint64(0); segments != db.words.Stats().WordSegments; time.Sleep(2 * time.Second) {
		segments = db.words.Stats().WordSegments
	}
	for _, row := range []struct {
		name string
		text func(words []string) string
	}{
		{"rare word", func(words []string) string { return "+" + words[0] }},
		{"3 common words", func(words []string) string { return strings.Join(words[2:5], " ") }},
		{"3 required words", func(words []string) string { return "+" + strings.Join(words[2:5], " +") }},
		{"12 common words", func(words []string) string { return strings.Join(words[2:14], " ") }},
		{"phrase", func(words []string) string { return `"` + strings.Join(words[2:4], " ") + `"` }},
	} {
		b.Run(row.name, func(b *testing.B) {
			before := processorTime(b)
			for i := 0; b.Loop(); i++ {
				q := snippet.Search{Text: row.text(sentence(i * 7919 % docs))}
				if len(mustSearch(b, db, "c", q).Hits) == 0 {
					b.Fatalf("%q finds nothing", q.Text)
				}
			}
			b.ReportMetric(float64((processorTime(b)-before).Microseconds())/1000/float64(b.N), "cpu-ms/op")
		})
	}
}
