package storage

import (
	"context"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/internal/rowcache"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// What the text index gets of the database: the rows of its own family, to read and write, and the texts that it is
// made from.

// openWords opens the text index.
func (db *DB) openWords() (*textindex.Indexes, error) {
	v, err := db.View()
	if err != nil {
		return nil, err
	}
	level, err := v.Level()
	v.Close()
	if err != nil {
		return nil, err
	}
	return textindex.Open(wordsDB{db}, textindex.Options{
		Log:                db.log.With("component", "storage"),
		SegmentSnippets:    db.opts.SegmentSnippets,
		LargeOwnerSnippets: db.opts.LargeOwnerSnippets,
		CacheBytes:         db.opts.postingsBytes(),
		DeltaBytes:         int(db.opts.deltaBytes()),
		ReindexesTitles:    level >= TitlesLevel,
		HasRoom:            db.Reclaimer.HasRoomForSegment,
	})
}

// Indexing returns the progress of rebuilding a collection's text index on this node, or nil if it
// is complete.
func (v *View) Indexing(c *snippet.Collection) *snippet.Indexing {
	if v.db.words == nil {
		return nil
	}
	return v.db.words.Indexing(c)
}

// wordsDB is a database as the text index sees it.
type wordsDB struct{ db *DB }

func (w wordsDB) View() (textindex.View, error) {
	v, err := w.db.View()
	if err != nil {
		return nil, err
	}
	s, err := v.begin()
	if err != nil {
		v.Close()
		return nil, err
	}
	return wordsView{wordsReader{s}}, nil
}

func (w wordsDB) Get(key []byte) ([]byte, error) { return w.db.rocks.Get(cfWords, nil, key, nil) }

func (w wordsDB) Content(coll uint32, number uint64) (string, error) {
	row, err := w.db.rocks.Get(cfText, nil, appendTextKey(nil, coll, number), nil)
	return string(cutText(row).content), err
}

func (w wordsDB) NewRows() textindex.Rows { return &wordRows{db: w.db, rep: new(newRep(nil))} }

func (w wordsDB) Hold() (at uint64, release func()) {
	w.db.commits.Lock()
	return w.db.Position().Index, w.db.commits.Unlock
}

// wordRows are changes of rows of the text index.
type wordRows struct {
	db  *DB
	rep *rep
	// dropped are the ranges that rep deletes.
	dropped []rocks.Range
}

func (w *wordRows) family() uint32 { return w.db.rocks.FamilyID(cfWords) }

func (w *wordRows) Put(key, head, tail []byte) { w.rep.putTwo(w.family(), key, head, tail) }
func (w *wordRows) Len() int                   { return len(w.rep.b) }

func (w *wordRows) Delete(key []byte) {
	w.rep.delete(w.family(), key)
	w.rep.deletions.Add(cfWords, key)
}

func (w *wordRows) DeleteRange(lo, hi []byte) {
	w.rep.deleteRange(w.family(), lo, hi)
	w.rep.deletions.Ranges[cfWords]++
	w.dropped = append(w.dropped, rocks.Range{Start: slices.Clone(lo), Limit: slices.Clone(hi)})
}

func (w *wordRows) Write() error {
	if w.rep.count == 0 {
		return nil
	}
	err := w.db.rocks.WriteRep(w.rep.bytes())
	w.db.Reclaimer.Suspects.Deleted(&w.rep.deletions)
	w.db.Reclaimer.Suspects.Dropped(w.dropped)
	w.dropped = nil
	*w.rep = newRep(w.rep.b)
	return err
}

// commitWordRows are the wordRows of the commit with the log index at. They invalidate the row cache (C1), as
// Batch.writeRows does for the other families.
type commitWordRows struct {
	wordRows
	cache *rowcache.Cache
	at    uint64
}

func (w *commitWordRows) Put(key, head, tail []byte) {
	w.cache.Invalidate(cfWords, key, w.at)
	w.wordRows.Put(key, head, tail)
}

func (w *commitWordRows) Delete(key []byte) {
	w.cache.Invalidate(cfWords, key, w.at)
	w.wordRows.Delete(key)
}

// searchWords is the wordsReader of a search, which also has the row cache.
type searchWords struct {
	wordsReader
	view *searchView
}

var (
	_ textindex.CachingReader = searchWords{}
	_ textindex.OwnerReader   = searchWords{}
)

func (r searchWords) Index() uint64 { return r.view.Index() }

func (r searchWords) GetCached(key []byte) ([]byte, error) { return r.view.cached(cfWords, key) }

// wordsReader reads the rows of the text index in a view.
type wordsReader struct{ session }

func (r wordsReader) Get(key []byte) ([]byte, error) { return r.get(cfWords, key) }

func (r wordsReader) Few(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, row []byte) bool) {
		sc := r.v.db.rocks.NewScan(cfWords, r.v.snap, lo, hi, 0, r.scratch.value)
		sc.Fill = 1 // don't read ahead: the caller may need only one row
		defer func() {
			r.scratch.value = sc.Buf
			sc.Close()
		}()
		for {
			key, row, ok := sc.Next()
			if !ok {
				*failed = sc.Failure()
				return
			}
			if !yield(key, row) {
				return
			}
		}
	}
}

func (r wordsReader) All(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return r.rows(ctx, cfWords, lo, hi, scanPast, failed)
}

func (r wordsReader) Scan(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return r.rows(ctx, cfWords, lo, hi, 0, failed)
}

// wordsView is a view as the text index sees it.
type wordsView struct{ wordsReader }

func (v wordsView) Close() {
	v.end()
	v.v.Close()
}

func (v wordsView) Index() uint64 { return v.v.position.Index }

func (v wordsView) Collections() ([]snippet.Collection, error) { return v.v.Collections("", 0) }

func (v wordsView) Collection(name string) (*snippet.Collection, error) { return v.v.Collection(name) }

func (v wordsView) Texts(
	ctx context.Context, coll uint32, from, to uint64, failed *error,
) iter.Seq[*textindex.Text] {
	return func(yield func(*textindex.Text) bool) {
		for d, t := range v.texts(ctx, coll, from, to, scanPast, failed) {
			if !yield(&textindex.Text{Collection: coll, Owner: d.Owner, Number: t.number, Title: d.Title,
				Content: string(t.content)}) {
				return
			}
		}
	}
}

func (v wordsView) OwnedTexts(
	ctx context.Context, coll uint32, o snippet.Owner, failed *error,
) iter.Seq[*textindex.Text] {
	return v.ownedTexts(ctx, coll, o, v.get, failed)
}

// OwnedTexts reads through the row cache, so the texts are already cached when the search fetches its hits.
func (r searchWords) OwnedTexts(
	ctx context.Context, coll uint32, o snippet.Owner, failed *error,
) iter.Seq[*textindex.Text] {
	return r.ownedTexts(ctx, coll, o, r.view.cached, failed)
}

// ownedTexts yields the texts of an owner, whose rows it reads with get.
func (s session) ownedTexts(
	ctx context.Context, coll uint32, o snippet.Owner, get func(cf int, key []byte) ([]byte, error), failed *error,
) iter.Seq[*textindex.Text] {
	return func(yield func(*textindex.Text) bool) {
		numbers, err := s.ownedNumbers(ctx, coll, o)
		if err != nil {
			*failed = err
			return
		}
		var d *snippet.Document // kept, because texts of a document are usually adjacent
		for _, number := range numbers {
			row, err := get(cfText, appendTextKey(s.key(), coll, number))
			if err != nil {
				*failed = err
				return
			}
			if err := ctx.Err(); err != nil {
				*failed = err
				return
			}
			t := cutText(row)
			content := string(t.content) // the row is valid until the next one is read
			d, err = s.documentOfText(coll, t, d)
			if err != nil {
				*failed = err
				return
			}
			if !yield(&textindex.Text{Collection: coll, Owner: o, Number: number, Title: d.Title, Content: content}) {
				return
			}
		}
	}
}

// ownedNumbers returns the sorted numbers of an owner's snippets.
func (s session) ownedNumbers(ctx context.Context, coll uint32, o snippet.Owner) (numbers []uint64, err error) {
	prefix := snippet.AppendOwner(appendCollectionPrefix(nil, coll), o)
	for _, row := range s.rows(ctx, cfSnippetMeta, prefix, prefixEnd(prefix), scanPast, &err) {
		m, err := vectorsOf(row)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, m.Number)
	}
	slices.Sort(numbers)
	return numbers, err
}

func (v wordsView) Contents(
	ctx context.Context, coll uint32, from, to uint64, failed *error,
) iter.Seq2[uint64, string] {
	return func(yield func(uint64, string) bool) {
		lo, hi := appendTextKey(nil, coll, from), appendTextKey(nil, coll, to)
		for key, row := range v.rows(ctx, cfText, lo, hi, scanPast, failed) {
			if !yield(binary.BigEndian.Uint64(key[4:]), string(cutText(row).content)) {
				return
			}
		}
	}
}

func (v wordsView) HasSeveralSnippets(ctx context.Context, coll uint32) (_ bool, err error) {
	lo, hi := appendCollectionPrefix(nil, coll), appendCollectionPrefix(nil, coll+1)
	for key := range v.rows(ctx, cfSnippetMeta, lo, hi, scanPast|scanKeysOnly, &err) {
		// The key of a meta row ends with the snippet's index in its document.
		if index := binary.BigEndian.Uint32(key[len(key)-4:]); index > 0 {
			return true, nil
		}
	}
	return false, err
}

func (v wordsView) VectorOwners(ctx context.Context, coll uint32, failed *error) iter.Seq[snippet.Owner] {
	return func(yield func(snippet.Owner) bool) {
		lo, hi := appendCollectionPrefix(nil, coll), appendCollectionPrefix(nil, coll+1)
		for key, row := range v.rows(ctx, cfSnippetMeta, lo, hi, scanPast, failed) {
			m, err := vectorsOf(row)
			if err != nil {
				*failed = err
				return
			}
			if o, _, _ := snippet.CutOwner(key[4:]); m.Embedded && !yield(o) {
				return
			}
		}
	}
}
