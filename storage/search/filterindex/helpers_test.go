package filterindex

import (
	"context"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// stored is a document with the numbers of its snippets.
type stored struct {
	snippet.Document
	coll    uint32
	numbers []uint64
}

// state is the documents of all collections at one position, by id. It implements View.
type state struct {
	at        uint64
	documents map[string]stored
	// reading, if not nil, is called when a load has read the documents.
	reading func()
}

func (s state) Index() uint64 { return s.at }
func (s state) Close()        {}

func (s state) Documents(_ context.Context, coll uint32, _ *error) iter.Seq[*snippet.Document] {
	return func(yield func(*snippet.Document) bool) {
		for _, id := range slices.Sorted(maps.Keys(s.documents)) {
			if d := s.documents[id]; d.coll == coll && !yield(&d.Document) {
				return
			}
		}
		if s.reading != nil {
			s.reading()
		}
	}
}

func (s state) SnippetNumbers(_ context.Context, coll uint32, _ *error) iter.Seq2[uint64, []uint64] {
	return func(yield func(uint64, []uint64) bool) {
		for _, d := range s.documents {
			if d.coll == coll && len(d.numbers) > 0 && !yield(d.Ordinal, d.numbers) {
				return
			}
		}
	}
}

// database is a Database in memory, with its indexes and their clock.
type database struct {
	*Indexes
	elapsed atomic.Int64
	views   atomic.Int64 // counts the loads

	mu                  sync.Mutex // the commit lock; guards what follows
	state               state
	changes             Changes
	ordinal, nextNumber uint64
	gap                 uint64 // between the snippet numbers of successive versions
}

func newDatabase(tb testing.TB, limitBytes int64) *database {
	db := &database{state: state{documents: map[string]stored{}}}
	start := time.Now()
	db.Indexes = New(db, Options{
		LimitBytes: limitBytes,
		Log:        slog.New(slog.DiscardHandler),
		Now:        func() time.Time { return start.Add(time.Duration(db.elapsed.Load())) },
	})
	tb.Cleanup(db.Close)
	return db
}

func (db *database) View() (View, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.views.Add(1)
	return db.state, nil
}

// commit commits what fn does with put and remove, and returns the new state.
func (db *database) commit(fn func()) state {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.state.at, db.state.documents = db.state.at+1, maps.Clone(db.state.documents)
	db.changes.Truncate(Mark{})
	fn()
	db.Commit(&db.changes, nil, db.state.at)
	return db.state
}

// put stores a version of a document, which loses its first drop snippets and gets add new ones.
func (db *database) put(coll uint32, d snippet.Document, drop, add int) {
	old, exists := db.state.documents[d.ID]
	var before *snippet.Document
	if exists {
		before, d.Ordinal, d.Owner = &old.Document, old.Ordinal, old.Owner
	} else {
		db.ordinal++
		d.Ordinal = db.ordinal
	}
	drop = min(drop, len(old.numbers))
	for _, number := range old.numbers[:drop] {
		db.changes.RemoveSnippet(coll, &d, number)
	}
	numbers := slices.Clone(old.numbers[drop:])
	for range add {
		db.changes.AddSnippet(coll, &d, db.nextNumber)
		numbers = append(numbers, db.nextNumber)
		db.nextNumber++
	}
	db.nextNumber += db.gap
	db.changes.Put(coll, &d, before)
	db.state.documents[d.ID] = stored{d, coll, numbers}
}

func (db *database) remove(id string) {
	if d, ok := db.state.documents[id]; ok {
		db.changes.Delete(d.coll, &d.Document)
		delete(db.state.documents, id)
	}
}

// loaded asks for the index of a collection, waits for the load that this may start, and returns the snapshot of the
// newest state, or nil.
func (db *database) loaded(coll uint32) *Snapshot {
	db.Snapshot(coll, 0)
	db.loads.Wait()
	return db.Snapshot(coll, db.state.at)
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func parseFilter(tb testing.TB, text string) *snippet.Filter {
	tb.Helper()
	f, err := snippet.ParseFilter("filter", []byte(text))
	must(tb, err)
	return f
}
