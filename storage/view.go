package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/snippet"
)

// View reads the state of a database as it was when the view was made. Its methods may be
// called from any goroutine; results are Go-owned copies. A view keeps old data on disk,
// so use it for one request and close it.
//
// Invariant S4: all reads of a view, and its position, are those of one RocksDB snapshot.
type View struct {
	db       *DB
	snap     *rocks.Snapshot
	position Position
	// settled is nil if the view was made during a commit.
	settled *settledState
	closed  atomic.Bool
	// after is called when the view is closed, for the store's own pin.
	after func()
	// listedFor has the owners of the last listing; nil: there was none. listedRows counts the rows that listings have
	// read, with their documents' snippets. See list_turns.go.
	listedFor  atomic.Pointer[[]snippet.Owner]
	listedRows atomic.Int64
	// mu keeps Close from freeing the snapshot during a call. Commits don't take it.
	mu sync.RWMutex
}

// View makes a view of the newest state. It doesn't block commits.
func (db *DB) View() (*View, error) {
	if err := db.enter("view"); err != nil {
		return nil, err
	}
	v := &View{db: db}
	v.snap, v.settled = db.newSnapshot()
	if v.settled != nil {
		v.position = v.settled.position
		return v, nil
	}
	row, err := db.rocks.Get(cfMeta, v.snap, keyPosition, nil)
	if err == nil {
		v.position, err = parsePosition(row)
	}
	if err != nil {
		v.Close()
		return nil, fmt.Errorf("storage: view: %w", err)
	}
	return v, nil
}

// Position returns the position of the last commit that the view sees.
func (v *View) Position() Position { return v.position }

// Close frees the view. It waits for running calls, and may be called again.
func (v *View) Close() {
	if v == nil || v.closed.Swap(true) {
		return
	}
	v.mu.Lock()
	v.db.rocks.ReleaseSnapshot(v.snap)
	v.snap = nil
	v.mu.Unlock()
	v.db.pins.release()
	if v.after != nil {
		v.after()
	}
}

// session is one call on a view, with its scratch memory.
type session struct {
	v       *View
	scratch *scratch
}

// scratch is memory for a key, and for a value that is decoded before the next read.
type scratch struct{ key, value []byte }

var scratches = sync.Pool{New: func() any {
	return &scratch{
		key:   make([]byte, 0, keyBytes),
		value: make([]byte, 4096),
	}
}}

// begin starts a call. The caller must end the session.
func (v *View) begin() (session, error) {
	v.mu.RLock()
	if v.snap == nil {
		v.mu.RUnlock()
		return session{}, fmt.Errorf("storage: read view: %w", ErrClosed)
	}
	return session{v: v, scratch: scratches.Get().(*scratch)}, nil
}

func (s session) end() {
	if cap(s.scratch.value) <= maxKeptValue {
		scratches.Put(s.scratch)
	}
	s.v.mu.RUnlock()
}

func (s session) key() []byte { return s.scratch.key[:0] }

func (s session) get(cf int, key []byte) ([]byte, error) {
	value, err := s.v.db.rocks.Get(cf, s.v.snap, key, s.scratch.value)
	if err != nil {
		return nil, fmt.Errorf("storage: read %s: %w", rocks.FamilyName(cf), err)
	}
	s.keep(value)
	return value, nil
}

// keep makes a value that didn't fit into the scratch memory the scratch memory of the next reads.
func (s session) keep(value []byte) {
	if cap(value) > cap(s.scratch.value) {
		s.scratch.value = value
	}
}

// scan opens a scan of the view's state.
func (s session) scan(cf int, lo, hi []byte, flags int) *rocks.Scan {
	return s.v.db.rocks.NewScan(cf, s.v.snap, lo, hi, flags, nil)
}

// rows yields the rows of a column family with keys in [lo, hi). Key and value are valid until the
// next one. At the end, failed is set if not all rows were read.
func (s session) rows(
	ctx context.Context, cf int, lo, hi []byte, flags int, failed *error,
) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		sc := s.scan(cf, lo, hi, flags)
		defer sc.Close()
		for n := 0; ; n++ {
			if n%checkEvery == 0 && ctx.Err() != nil {
				*failed = fmt.Errorf("storage: scan %s: %w", rocks.FamilyName(cf), ctx.Err())
				return
			}
			key, value, ok := sc.Next()
			if !ok {
				*failed = sc.Failure()
				return
			}
			if !yield(key, value) {
				return
			}
		}
	}
}

// texts yields the texts of a collection with numbers in [from, to), with their documents, as rows does.
func (s session) texts(
	ctx context.Context, coll uint32, from, to uint64, flags int, failed *error,
) iter.Seq2[*snippet.Document, storedText] {
	return func(yield func(*snippet.Document, storedText) bool) {
		var d *snippet.Document // kept, because texts of a document are usually adjacent
		lo, hi := appendTextKey(nil, coll, from), appendTextKey(nil, coll, to)
		for key, row := range s.rows(ctx, cfText, lo, hi, flags, failed) {
			t := cutText(row)
			t.number = binary.BigEndian.Uint64(key[4:])
			var err error
			if d, err = s.documentOfText(coll, t, d); err != nil {
				*failed = err
				return
			}
			if !yield(d, t) {
				return
			}
		}
	}
}

// documentOfText returns the document of a text, which must exist. It needs no read if that is previous, which may be
// nil.
func (s session) documentOfText(coll uint32, t storedText, previous *snippet.Document) (*snippet.Document, error) {
	if previous != nil && previous.ID == string(t.id) {
		return previous, nil
	}
	id := string(t.id)
	d, err := readDocument(s, coll, id)
	if err == nil && d == nil {
		err = fmt.Errorf("storage: a text belongs to document %s, which does not exist: %w",
			snippet.QuoteDocument(id), ErrCorrupt)
	}
	return d, err
}

// read calls fn with a session on the view.
func read[T any](v *View, fn func(s session) (T, error)) (result T, err error) {
	s, err := v.begin()
	if err != nil {
		return result, err
	}
	defer s.end()
	return fn(s)
}

// Collection returns a collection by name, or nil.
func (v *View) Collection(name string) (*snippet.Collection, error) {
	return read(v, func(s session) (*snippet.Collection, error) { return s.collection(name) })
}

// Collections returns up to limit collections whose names sort after the given one;
// limit <= 0 means all.
func (v *View) Collections(after string, limit int) ([]snippet.Collection, error) {
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	lo := appendCollectionKey(nil, after)
	if after != "" {
		lo = append(lo, 0) // the next possible key
	}
	var list []snippet.Collection
	for key, value := range s.rows(context.Background(), cfMeta, lo, []byte{metaCollection + 1}, 0, &err) {
		c, err := decodeCollection(string(key[1:]), value)
		if err != nil {
			return nil, err
		}
		list = append(list, *c)
		if len(list) == limit {
			break
		}
	}
	return list, err
}

// Document returns a document, or nil.
func (v *View) Document(coll uint32, id string) (*snippet.Document, error) {
	return read(v, func(s session) (*snippet.Document, error) { return readDocument(s, coll, id) })
}

// System returns a system row, or nil.
func (v *View) System(key string) ([]byte, error) {
	return read(v, func(s session) ([]byte, error) { return readSystem(s, key) })
}

// SystemPrefix returns the system rows whose keys begin with prefix, in order.
func (v *View) SystemPrefix(prefix string) ([]KV, error) { return v.FirstSystemRows(prefix, "", -1) }

// FirstSystemRows is SystemPrefix for at most limit rows, from a key on. A negative limit means all.
func (v *View) FirstSystemRows(prefix, from string, limit int) ([]KV, error) {
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	lo, hi := appendSystemKey(nil, max(prefix, from)), prefixEnd(appendSystemKey(nil, prefix))
	var rows []KV
	for key, value := range s.rows(context.Background(), cfMeta, lo, hi, 0, &err) {
		if len(rows) == limit {
			break
		}
		rows = append(rows, KV{Key: string(key[1:]), Value: append([]byte{}, value...)})
	}
	return rows, err
}

// fewSnippets is the number of snippets up to which they are read by key: opening a scan
// costs as much as a few point reads.
const fewSnippets = 2

// checkEvery is the number of rows after which a long read checks its context.
const checkEvery = 256

// Snippets returns up to limit snippets of a document, starting at index from; limit <= 0
// means all. d must come from the same view.
func (v *View) Snippets(
	ctx context.Context, coll uint32, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	from = max(from, 0)
	to := d.SnippetCount
	if limit > 0 {
		to = min(to, from+limit)
	}
	if to <= from {
		return nil, nil
	}
	// The snippets of a page are most of the work of a listing that has them.
	if owners := v.listedFor.Load(); owners != nil {
		t := turn{Turn: &searchqueue.Turn{Permits: v.db.snippetPermits, Owners: *owners}, view: v}
		defer t.Release()
		if err := t.charge(ctx, to-from); err != nil {
			return nil, err
		}
	}
	metas, err := s.snippetMetas(ctx, coll, d, from, to)
	if err != nil {
		return nil, err
	}
	meter := snippet.MeterOf(ctx)
	textBytes := 0
	for _, m := range metas {
		textBytes += m.ContentLength
	}
	if err := meter.Charge(ctx, textBytes); err != nil {
		return nil, err
	}
	list := make([]snippet.Snippet, 0, len(metas))
	for len(metas) > 0 {
		n := consecutive(metas)
		if list, err = s.contents(ctx, coll, d, list, from, metas[:n], withVectors); err != nil {
			return nil, err
		}
		from, metas = from+n, metas[n:]
	}
	vectorBytes := 0 // the vectors are charged only now, because the meta rows don't record their size
	for i := range list {
		vectorBytes += len(list[i].Vector)
	}
	return list, meter.Charge(ctx, vectorBytes)
}

func missingSnippet(d *snippet.Document, index int) error {
	return fmt.Errorf("storage: read document %s: snippet %d of %d is missing: %w",
		d.Key(), index, d.SnippetCount, ErrCorrupt)
}

// snippetMetas reads the meta rows of the indexes in [from, to).
func (s session) snippetMetas(
	ctx context.Context, coll uint32, d *snippet.Document, from, to int,
) ([]*SnippetMeta, error) {
	metas := make([]*SnippetMeta, 0, to-from)
	if to-from <= fewSnippets {
		for i := from; i < to; i++ {
			m, err := readSnippetMeta(s, coll, d, i)
			if err != nil {
				return nil, err
			}
			if m == nil {
				return nil, missingSnippet(d, i)
			}
			metas = append(metas, m)
		}
		return metas, nil
	}
	sc := s.scan(cfSnippetMeta, appendSnippetKey(nil, coll, d, from), appendSnippetKey(nil, coll, d, to), 0)
	defer sc.Close()
	for i := from; i < to; i++ {
		if i%checkEvery == 0 {
			if err := ctx.Err(); err != nil {
				return nil, fmt.Errorf("storage: read document %s: %w", d.Key(), err)
			}
		}
		row, ok := sc.At(appendSnippetKey(s.key(), coll, d, i))
		if !ok {
			return nil, cmp.Or(sc.Failure(), missingSnippet(d, i))
		}
		m, err := decodeSnippetMeta(row)
		if err != nil {
			return nil, err
		}
		metas = append(metas, m)
	}
	return metas, nil
}

// consecutive returns how many snippets, starting with the first, have consecutive
// numbers. It is all of them unless parts of the document were changed.
func consecutive(metas []*SnippetMeta) int {
	n := 1
	for n < len(metas) && metas[n].Number == metas[n-1].Number+1 {
		n++
	}
	return n
}

// contents appends the snippets of the given meta rows to list. The first one has the
// index from, and their numbers are consecutive.
func (s session) contents(
	ctx context.Context, coll uint32, d *snippet.Document,
	list []snippet.Snippet, from int, metas []*SnippetMeta, withVectors bool,
) ([]snippet.Snippet, error) {
	space, err := s.asServed(coll, metas)
	if err != nil {
		return nil, err
	}
	if len(metas) <= fewSnippets {
		for i, m := range metas {
			sn, err := readContent(s, coll, d, from+i, m, withVectors)
			if err != nil {
				return nil, err
			}
			list = append(list, *sn)
		}
		return list, nil
	}
	first, end := metas[0].Number, metas[len(metas)-1].Number+1
	texts := s.scan(cfText, appendTextKey(nil, coll, first), appendTextKey(nil, coll, end), 0)
	defer texts.Close()
	var vectors *rocks.Scan
	if withVectors && slices.ContainsFunc(metas, func(m *SnippetMeta) bool { return m.Embedded }) {
		vectors = s.scan(cfVectors, appendVectorKey(nil, space, d.Owner, first),
			appendVectorKey(nil, space, d.Owner, end), 0)
		defer vectors.Close()
	}
	for i, m := range metas {
		if i%checkEvery == 0 {
			if err := ctx.Err(); err != nil {
				return nil, fmt.Errorf("storage: read document %s: %w", d.Key(), err)
			}
		}
		text, ok := texts.At(appendTextKey(s.key(), coll, m.Number))
		if !ok && texts.Err != nil {
			return nil, texts.Failure()
		}
		var vector []byte
		if vectors != nil && m.Embedded {
			if vector, ok = vectors.At(appendVectorKey(s.key(), space, d.Owner, m.Number)); !ok && vectors.Err != nil {
				return nil, vectors.Failure()
			}
		}
		sn, err := joinSnippet(from+i, m, text, vector, withVectors)
		if err != nil {
			return nil, fmt.Errorf("storage: document %s: %w", d.Key(), err)
		}
		list = append(list, *sn)
	}
	return list, nil
}

// Dump calls fn for every row of the replicated state, ordered by family and key. It
// leaves out the position, the format and the text index, so two nodes with the same
// state give the same rows. fn must copy what it keeps.
func (v *View) Dump(ctx context.Context, fn func(cf, key, value []byte) error) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	for cf := range cfWords {
		name := []byte(rocks.FamilyName(cf))
		for key, value := range s.rows(ctx, cf, nil, nil, scanPast, &err) {
			if cf == cfMeta && (string(key) == string(keyPosition) || string(key) == string(keyFormat)) {
				continue
			}
			if err := fn(name, key, value); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
