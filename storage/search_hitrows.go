package storage

import (
	"cmp"
	"context"
	"encoding/binary"

	"github.com/snipdb/snipdb/storage/snippet"
)

// How searches read the rows of their hits: through the row cache, which they fill ahead for small owners.

// cached reads a row through the row cache. Commits must invalidate the rows of its family.
func (s *searchView) cached(cf int, key []byte) ([]byte, error) {
	cache := s.v.db.hitRows
	if row := cache.Get(cf, key, s.Index(), s.scratch.value); row != nil {
		s.keep(row)
		return row, nil
	}
	row, err := s.get(cf, key)
	if row == nil {
		return nil, err
	}
	// A row that the cache doesn't take is missed every time, so counting it would repeat the prefetch forever.
	if stored := cache.Put(cf, key, row, s.Index()); stored {
		s.misses[cf]++
	}
	return row, nil
}

// numbersKey returns the row cache's key for a document's snippet numbers. It is the key of any of the document's meta
// rows, without the snippet index at the end.
func numbersKey(metaKey []byte) []byte { return metaKey[:len(metaKey)-4] }

// SnippetNumbers implements search.View. Once a search has asked for all numbers of a document, the row cache has them
// as one row, with 8 bytes for each.
func (s *searchView) SnippetNumbers(
	ctx context.Context, coll uint32, d *snippet.Document, from, to int,
) ([]uint64, error) {
	cache := s.v.db.hitRows
	// The key is built anew for each use, because any read overwrites the buffer that s.key returns.
	key := func() []byte { return numbersKey(appendSnippetKey(s.key(), coll, d, 0)) }
	numbers := make([]uint64, 0, to-from)
	if row := cache.Get(cfSnippetMeta, key(), s.Index(), s.scratch.value); len(row) == 8*d.SnippetCount {
		for i := from; i < to; i++ {
			numbers = append(numbers, binary.LittleEndian.Uint64(row[8*i:]))
		}
		return numbers, nil
	}
	numbers, err := s.appendSnippetNumbers(ctx, numbers, coll, d, from, to)
	if err != nil || len(numbers) < d.SnippetCount {
		return numbers, err
	}
	row := make([]byte, 0, 8*len(numbers))
	for _, number := range numbers {
		row = binary.LittleEndian.AppendUint64(row, number)
	}
	cache.Put(cfSnippetMeta, key(), row, s.Index())
	return numbers, nil
}

// A read between the other work of a search misses the CPU's caches all the way through RocksDB, and takes several
// times as long as one in a loop over neighbouring keys. So when the searches of a small owner have missed
// 1/prefetchShare of its texts or of its vectors, the rest is read at once. As in the ski rental problem, that costs
// about as much as these misses did.
const (
	prefetchShare = 3
	// These keep a few searches from causing a prefetch, however many rows each of them misses. Otherwise, with more
	// owners than the cache holds, each search would prefetch rows that are evicted before the owner's next one.
	minPrefetchMisses   = 64
	minPrefetchSearches = 4
	// These bound the delay of the search that prefetches, to a few milliseconds. maxPrefetchBytes is for texts and
	// documents. Vectors need no such bound: all have one size, so they are prefetched only if the cache takes them.
	maxPrefetchSnippets = 512
	maxPrefetchBytes    = 2 << 20
)

// Prefetch is called at the end of a search within one owner; snippets is how many the owner has. It adds the search's
// misses to the owner's count, and fills the row cache with the owner's rows if that has reached the threshold.
func (s *searchView) Prefetch(ctx context.Context, coll uint32, owner snippet.Owner, snippets int64) error {
	if snippets > maxPrefetchSnippets {
		return nil
	}
	threshold := max(int(snippets)/prefetchShare, minPrefetchMisses)
	due := func(cf int) bool {
		group := snippet.AppendOwner(appendCollectionPrefix(s.key(), coll), owner)
		misses := min(s.misses[cf], threshold/minPrefetchSearches+1)
		return misses > 0 && s.v.db.hitRows.CountMisses(cf, group, misses, threshold)
	}
	if due(cfText) {
		if err := s.prefetchTexts(ctx, coll, owner); err != nil {
			return err
		}
	}
	if due(cfVectors) {
		return s.prefetchVectors(ctx, coll, owner)
	}
	return nil
}

// prefetchTexts reads the texts and the documents of an owner into the row cache.
func (s *searchView) prefetchTexts(ctx context.Context, coll uint32, owner snippet.Owner) error {
	numbers, err := s.ownedNumbers(ctx, coll, owner)
	if err != nil {
		return err
	}
	readBytes := 0
	for _, number := range numbers {
		t, ok, err := s.Text(coll, number)
		var document []byte
		if ok {
			document, err = s.cached(cfDocs, appendDocumentKey(s.key(), coll, string(t.DocumentID)))
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		readBytes += len(t.Content) + len(document)
		if readBytes > maxPrefetchBytes {
			break
		}
	}
	return nil
}

// prefetchVectors reads the vectors of an owner into the row cache.
func (s *searchView) prefetchVectors(ctx context.Context, coll uint32, owner snippet.Owner) (err error) {
	space, err := s.servingSpace(coll)
	if err != nil {
		return err
	}
	r := vectorRange(space, &owner)
	for key, row := range s.rows(ctx, cfVectors, r.lo, r.hi, scanPast, &err) {
		s.v.db.hitRows.Put(cfVectors, key, row, s.Index())
	}
	return err
}
