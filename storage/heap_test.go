package storage

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// unexplainedHeap returns the live heap that the database's figures of its caches and indexes don't account for.
func unexplainedHeap(t *testing.T, db *DB) int64 {
	t.Helper()
	runtime.GC()
	runtime.GC() // pools keep their contents for one cycle
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	s, err := db.Stats()
	must(t, err)
	explained := s.WordDeltaBytes + s.WordCacheBytes + s.VocabularyBytes + s.VectorBytes + s.Filters.Bytes
	return int64(memory.HeapAlloc) - int64(explained)
}

// randomProse returns words from a vocabulary of 2,000.
func randomProse(random *rand.Rand, words int) string {
	var prose strings.Builder
	for range words {
		n := random.IntN(2000)
		fmt.Fprintf(&prose, "w%c%c%cing ", 'a'+n%26, 'a'+n/26%26, 'a'+n/676)
	}
	return prose.String()
}

// Memory that no figure counts is in no budget either, so with enough collections it takes a node past its limit.
func TestTheStatisticsExplainTheHeapOfManyCollections(t *testing.T) {
	testenv.Long(t)
	const (
		collections        = 300
		bytesPerCollection = 6 << 10
		deltaBytes         = 1 << 20
	)
	db := openDB(t, t.TempDir(), small())
	reopenWords(t, db, wordsDB{db}, textindex.Options{DeltaBytes: deltaBytes, CacheBytes: 4 << 20})
	random := rand.New(rand.NewPCG(1, 1))
	fill := func(prefix string, count int) {
		for i := range count {
			name := fmt.Sprint(prefix, i)
			commit(t, db, func(b *Batch) {
				id, err := b.NewCollectionID()
				must(t, err)
				c := &snippet.Collection{
					Name: name, ID: id, Metric: snippet.Cosine, Dimension: 8, LastOrdinal: 1, NextSnippet: 1,
					Analyzer: "english", // it caches stems
				}
				content := randomProse(random, 1200)
				d := &snippet.Document{ID: "d", Ordinal: 1, SnippetCount: 1, EmbeddedCount: 1}
				s := &snippet.Snippet{
					Content: content, ContentHash: snippet.HashContent(content),
					Embedded: true, Vector: testVector(c.Dimension, i),
				}
				must(t, b.PutCollection(c))
				must(t, b.PutSnippet(c.ID, d, s, true))
				must(t, b.PutDocument(c.ID, d, nil))
			})
		}
		// A purge waits for the background goroutine, which flushes the excess deltas first.
		must(t, db.words.Purge(t.Context()))
	}
	fill("first", 50) // these fill the caches and buffers that exist only once
	before := unexplainedHeap(t, db)
	fill("more", collections)
	each := (unexplainedHeap(t, db) - before) / collections
	if flushed := db.words.Stats().WordSegments; flushed < collections {
		t.Fatalf("only %d collections were flushed", flushed)
	}
	t.Logf("%d bytes for each collection", each)
	if each > bytesPerCollection {
		t.Errorf("each collection takes %d bytes that no figure counts, want at most %d", each, bytesPerCollection)
	}
}
