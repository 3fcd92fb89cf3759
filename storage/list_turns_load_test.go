package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// heldLoads is a database whose filter indexes are loaded only once a channel is closed.
type heldLoads struct {
	filterDB
	released <-chan struct{}
}

func (h heldLoads) View() (filterindex.View, error) {
	<-h.released
	return h.filterDB.View()
}

// watchedQueue is a SearchQueue that admits all, and calls a function for each permit.
type watchedQueue func()

func (q watchedQueue) Acquire(context.Context, []snippet.Owner) (string, error) {
	q()
	return "", nil
}

func (watchedQueue) Release(string) {}

func TestScansYieldToTheLoadOfTheFilterIndexAndEndWithIt(t *testing.T) {
	const documents, matches, turnsOfAScan = 12 * rowsPerTurn, 3, 12
	st := openStore(t, t.TempDir(), small())
	db, release := st.DB()
	defer release()
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range documents {
			d := snippet.Document{ID: fmt.Sprintf("%05d", i), Owner: owner(min(i/10, 1)), Metadata: []byte(`{"n":1}`)}
			if i == 0 || i == documents/2 || i == documents-1 {
				d.Metadata = []byte(`{}`)
			}
			c.Embedded++
			putNote(t, b, c, d, "note", testVector(4, i))
		}
		must(t, b.PutCollection(c))
	})
	ctx := t.Context()
	filter := parseFilter(t, `{"n":{"$exists":false}}`) // no stored index narrows this down
	search := func(q snippet.Search) func() (int, error) {
		q.Filter = filter
		must(t, q.Normalize())
		return func() (int, error) {
			result, _, err := st.Search(ctx, "c", &q)
			if err != nil {
				return 0, err
			}
			return len(result.Hits), nil
		}
	}
	searchShard := func() (int, error) {
		q := snippet.Search{Text: "note", Filter: filter}
		must(t, q.Normalize())
		part, err := st.Part(ctx, "c", &q)
		must(t, err)
		defer part.Close()
		result, err := part.Search(ctx)
		if err != nil {
			return 0, err
		}
		return len(result.Hits), nil
	}
	inView := func(read func(*View) (int, error)) func() (int, error) {
		return func() (int, error) {
			v, err := db.View()
			must(t, err)
			defer v.Close()
			return read(v)
		}
	}
	list := func(q snippet.ListQuery) func() (int, error) {
		q.Filter = filter
		return inView(func(v *View) (int, error) {
			page, err := v.Documents(ctx, c.ID, q)
			if err != nil {
				return 0, err
			}
			return len(page.Documents), nil
		})
	}
	countByOwner := inView(func(v *View) (int, error) {
		count, err := v.Count(ctx, c.ID, snippet.ListQuery{Largest: 1}, snippet.GroupByOwner)
		if err != nil {
			return 0, err
		}
		return count.Documents, nil
	})
	small, large := []snippet.Owner{owner(0)}, []snippet.Owner{owner(1)}
	for _, row := range []struct {
		name    string
		read    func() (int, error)
		want    int
		isSmall bool
		// takesNewView: the read uses the index even if that is newer than its first view.
		takesNewView bool
		// isList: the read queues again and again even after the load.
		isList bool
	}{
		{name: "a search by text", read: search(snippet.Search{Text: "note"}), want: matches, takesNewView: true},
		{name: "a search by vector", read: search(snippet.Search{Vector: testVector(4, 1)}), want: matches,
			takesNewView: true},
		{name: "a large owner's search", read: search(snippet.Search{Text: "note", Owners: large}), want: matches - 1,
			takesNewView: true},
		{name: "the search of a shard", read: searchShard, want: matches},
		{name: "a listing", read: list(snippet.ListQuery{}), want: matches, isList: true},
		{name: "a sorted listing", read: list(snippet.ListQuery{Order: "metadata.n"}), want: matches, isList: true},
		{name: "a count by owner", read: countByOwner, want: documents},
		{name: "a small owner's search", read: search(snippet.Search{Text: "note", Owners: small}), want: 1,
			isSmall: true},
		{name: "a small owner's listing", read: list(snippet.ListQuery{Owners: small}), want: 1, isSmall: true},
	} {
		for _, writes := range []bool{false, true} {
			released := make(chan struct{})
			db.filters.Close()
			var askedAgain atomic.Bool // the indexes read the clock whenever a read asks for one
			now := func() time.Time {
				askedAgain.Store(true)
				return time.Now()
			}
			db.filters = filterindex.New(heldLoads{filterDB{db}, released},
				filterindex.Options{LimitBytes: 64 * mib, Log: db.log, Now: now})
			turns, yields := 0, 0
			db.searchPermits = watchedQueue(func() { turns++ })
			db.scansDuringLoads = watchedQueue(func() {
				yields++
				if yields != 3 {
					return
				}
				if writes {
					commit(t, db, func(*Batch) {})
				}
				load, _ := db.filters.Loading(c.ID, db.Position().Index)
				close(released)
				<-load.Done()
				askedAgain.Store(false)
			})
			got, err := row.read()
			if yields < 3 {
				close(released)
			}
			name := fmt.Sprintf("%s, with writes: %t", row.name, writes)
			if got != row.want || err != nil {
				t.Errorf("%s: found %d, want %d; error %v", name, got, row.want, err)
			}
			if row.isSmall && yields != 0 || !row.isSmall && yields != 3 {
				t.Errorf("%s: yielded %d times", name, yields)
			}
			usesIndex := !writes || row.takesNewView
			if !row.isSmall && usesIndex != askedAgain.Load() {
				t.Errorf("%s: asked for the loaded index: %t", name, !usesIndex)
			}
			if queuesOften := row.isList && !usesIndex; queuesOften != (turns >= turnsOfAScan) {
				t.Errorf("%s: took %d turns, and a whole scan takes %d", name, turns, turnsOfAScan)
			}
		}
	}
}

// unfinishedLoads is a database whose loads read all documents, and then go on only once a channel is closed.
type unfinishedLoads struct {
	heldLoads
	finished <-chan struct{}
}

type unfinishedView struct {
	filterindex.View
	finished <-chan struct{}
}

func (u unfinishedLoads) View() (filterindex.View, error) {
	v, err := u.heldLoads.View()
	return unfinishedView{v, u.finished}, err
}

func (v unfinishedView) SnippetNumbers(ctx context.Context, coll uint32, failed *error) iter.Seq2[uint64, []uint64] {
	<-v.finished
	return v.View.SnippetNumbers(ctx, coll, failed)
}

func TestAFullScanThatFallsBehindTheLoadWaitsForIt(t *testing.T) {
	const documents = manyDocuments + 4*rowsPerTurn
	db := openDB(t, t.TempDir(), small())
	c := embed(t, db, "c", documents, 1, 2)
	released, finished := make(chan struct{}), make(chan struct{})
	defer close(finished)
	db.filters.Close()
	db.filters = filterindex.New(unfinishedLoads{heldLoads{filterDB{db}, released}, finished},
		filterindex.Options{LimitBytes: 64 * mib, Log: db.log})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	yields := 0
	db.scansDuringLoads = watchedQueue(func() {
		yields++
		if yields != 1 {
			return
		}
		close(released)
		eventually(t, "the load has read all documents", func() bool {
			_, read := db.filters.Loading(c.ID, db.Position().Index)
			return read == documents
		})
		time.AfterFunc(100*time.Millisecond, cancel) // this only ends the wait, which would last for ever
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	_, err = v.Documents(ctx, c.ID, snippet.ListQuery{Order: "metadata.n"})
	if !errors.Is(err, context.Canceled) || yields != 1 {
		t.Errorf("the listing ends with %v after %d turns", err, yields)
	}
}
