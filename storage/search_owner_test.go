package storage

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// countedLoads counts how often the texts of an owner are read.
type countedLoads struct {
	textindex.Database
	loads *atomic.Int64
}

func (c countedLoads) View() (textindex.View, error) {
	v, err := c.Database.View()
	return countedLoadsView{v, c.loads}, err
}

type countedLoadsView struct {
	textindex.View
	loads *atomic.Int64
}

func (v countedLoadsView) OwnedTexts(
	ctx context.Context, coll uint32, o snippet.Owner, failed *error,
) iter.Seq[*textindex.Text] {
	v.loads.Add(1)
	return v.View.OwnedTexts(ctx, coll, o, failed)
}

// Two databases get the same commits. Only one has room for the indexes of small owners, which it loads while the
// owners write and search.
func TestSmallOwnersFindTheSameWithTheirOwnIndex(t *testing.T) {
	var loads atomic.Int64
	dbs := []*DB{searched(t, t.TempDir()), searched(t, t.TempDir())}
	reopenWords(t, dbs[0], wordsDB{dbs[0]}, textindex.Options{SegmentSnippets: 10})
	reopenWords(t, dbs[1], countedLoads{wordsDB{dbs[1]}, &loads},
		textindex.Options{SegmentSnippets: 10, CacheBytes: 64 << 20})
	owners := []snippet.Owner{owner(1), owner(10), owner(2)} // one id is a prefix of another
	for turn := range 60 {
		var results [2]*snippet.SearchResult
		for i, db := range dbs {
			commit(t, db, func(b *Batch) {
				c, err := b.Collection("c")
				if must(t, err); c == nil {
					c = newCollection(t, b, "c")
				}
				if turn%5 == 4 {
					d, err := b.Document(c.ID, fmt.Sprint("d", turn/2))
					must(t, err)
					must(t, b.DeleteDocument(c.ID, d))
				}
				put(t, b, c, fmt.Sprint("d", turn), owners[turn%3], 1+turn%4, 0)
			})
			if turn < 20 {
				continue
			}
			q := snippet.Search{Text: fmt.Sprintf("titles snipept 2 d%d", turn-2), Typos: true, Highlight: true,
				Limit: 100, Owners: []snippet.Owner{owners[turn/2%3]}}
			must(t, q.Normalize())
			var err error
			results[i], _, err = db.search(t.Context(), "c", &q)
			must(t, err)
		}
		if !reflect.DeepEqual(results[1], results[0]) || turn >= 20 && len(results[0].Corrections) != 1 {
			t.Fatalf("turn %d:\n got %+v\nwant %+v, with a correction", turn, results[1], results[0])
		}
		if turn == 40 {
			eventually(t, "the owners are loaded", func() bool {
				for _, o := range owners {
					mustSearch(t, dbs[1], "c", snippet.Search{Text: "snippet", Owners: []snippet.Owner{o}})
				}
				return loads.Load() == int64(len(owners))
			})
			must(t, dbs[1].words.Purge(t.Context())) // runs after the last load, and drops tombstones
		}
	}
	if loads.Load() != int64(len(owners)) {
		t.Errorf("%d owners were loaded %d times", len(owners), loads.Load())
	}
}

// Scores use only the statistics of the searched owners, so other owners' snippets must not change any score.
func TestATinyOwnerOfALargeCollectionReadsOnlyItsOwnRows(t *testing.T) {
	var results [2][]string
	for i, others := range []int{0, 100} {
		db := openDB(t, t.TempDir(), small())
		db.largeDocumentBytes = 1
		// Without a cache, each search that uses the segments loads the vocabulary of the collection.
		reopenWords(t, db, wordsDB{db}, textindex.Options{})
		commit(t, db, func(b *Batch) {
			c := newCollection(t, b, "c")
			c.Snippets = uint64(3 + 200*others)
			put(t, b, c, "a", owner(1), 2, 0)
			put(t, b, c, "b", owner(1), 1, 0)
			for n := range others {
				put(t, b, c, fmt.Sprint("other", n), owner(2), 200, 0)
			}
		})
		if others > 0 {
			must(t, db.Flush()) // the collection's size is judged by its files, not by the memtables
		}
		filter := parseFilter(t, `{"missing": {"$exists": false}}`)
		q := snippet.Search{Text: "titles snipept 1", Typos: true, Owners: []snippet.Owner{owner(1)}, Filter: filter}
		for _, hit := range mustSearch(t, db, "c", q).Hits {
			results[i] = append(results[i], fmt.Sprint(hit.Document.ID, hit.Score))
		}
		usedWords := db.words.Stats().VocabularyBytes > 0
		usedFilters := db.filters.Stats().Misses > 0
		if want := others == 0; usedWords != want || usedFilters != want {
			t.Errorf("beside %d documents: used the text index: %v, the filter index: %v",
				others, usedWords, usedFilters)
		}
	}
	if len(results[0]) != 3 || !reflect.DeepEqual(results[0], results[1]) {
		t.Errorf("alone: %v; among others: %v", results[0], results[1])
	}
}
