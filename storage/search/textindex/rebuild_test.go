package textindex

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// unreadableDB is a Database whose views can't be opened.
type unreadableDB struct{ *memoryDB }

func (unreadableDB) View() (View, error) { return nil, errors.New("the disk has failed") }

func TestAFailedRebuildBacksOff(t *testing.T) {
	f := newFixture(t, Options{})
	f.Indexes.db = unreadableDB{f.db}
	f.MarkDamaged(f.coll.ID)
	c := f.colls[f.coll.ID]
	for _, minutes := range []time.Duration{1, 2, 4, 8, 16, 16} {
		c.rebuildAfter = time.Time{} // the pause is over
		if err := f.maintain(t.Context()); err == nil {
			t.Fatal("the rebuild wasn't tried after its pause")
		}
		if err := f.maintain(t.Context()); err != nil {
			t.Fatalf("the rebuild was repeated at once: %v", err)
		}
		if want := minutes * time.Minute; c.rebuildPause != want {
			t.Errorf("the pause is %v, want %v", c.rebuildPause, want)
		}
	}
	pausedUntil := c.rebuildAfter
	if err := f.purge(t.Context()); err == nil || !c.rebuildAfter.After(pausedUntil) {
		t.Errorf("a purge has skipped the rebuild: %v", err)
	}
}

// cachingView is a CachingReader that notes whether its cache was asked.
type cachingView struct {
	memoryView
	asked bool
}

func (v *cachingView) GetCached(key []byte) ([]byte, error) {
	v.asked = true
	return v.Get(key)
}

// A view from the middle of a rebuild has incomplete counts, and the same Raft index as one after its end.
func TestCountsAreNotCachedFromTheTimeOfARebuild(t *testing.T) {
	f := newFixture(t, Options{})
	f.add(1, ownText)
	owner, _ := ownText(0)
	usesCache := func() bool {
		v := &cachingView{db: f.db}
		_, err := f.Search(v, &f.coll, []snippet.Owner{owner})
		f.must(err)
		return v.asked
	}
	if !usesCache() {
		t.Error("the cache isn't used before the rebuild")
	}
	rebuild := &rebuildRun{Indexes: f.Indexes, x: f.index()}
	f.must(rebuild.finish())
	if usesCache() {
		t.Error("the cache is used at the position of the rebuild")
	}
	f.add(1, ownText)
	if !usesCache() {
		t.Error("the cache isn't used after the next commit")
	}
}

func TestOnlyTheRebuildOfALargeIndexDeletesARange(t *testing.T) {
	for owners, want := range map[int]int{3: 0, 2 * maxPointDeletes: 1} { // each owner has a row
		f := newFixture(t, Options{})
		f.add(owners, func(number uint64) (snippet.Owner, string) {
			return snippet.Owner{Type: "user", ID: fmt.Sprint(number)}, "a text"
		})
		f.db.collection = &f.coll
		c := f.colls[f.coll.ID]
		old := c.current
		f.must(f.rebuild(t.Context(), f.coll.ID, c, text.Standard))
		if c.current == old || f.db.rangeDeletions != want {
			t.Errorf("%d owners: %d range deletions, want %d", owners, f.db.rangeDeletions, want)
		}
		prefix := appendRowKey(nil, f.coll.ID, old.build, 0)
		for key := range f.db.rows {
			if strings.HasPrefix(key, string(prefix[:len(prefix)-1])) {
				t.Fatalf("%d owners: the old index still has the row %q", owners, key)
			}
		}
	}
}

func TestARebuildSkipsACollectionWhoseNameWasTakenOver(t *testing.T) {
	f := newFixture(t, Options{})
	f.db.collection = &snippet.Collection{ID: f.coll.ID + 1}
	c := f.colls[f.coll.ID]
	old := c.current
	f.must(f.rebuild(t.Context(), f.coll.ID, c, text.Standard))
	if c.current != old {
		t.Error("the index of the deleted collection was rebuilt")
	}
}

// holdingDB is a Database that calls a function whenever commits are held up.
type holdingDB struct {
	*memoryDB
	onHold func()
}

func (db holdingDB) Hold() (uint64, func()) {
	db.onHold()
	return db.memoryDB.Hold()
}

// A commit that has begun before the indexes were swapped still writes to the old one. A purge would never find its
// rows, which may have an owner's id.
func TestARebuildDropsTheRowsOfACommitThatWasInProgress(t *testing.T) {
	f := newFixture(t, Options{})
	f.db.collection = &f.coll
	c := f.colls[f.coll.ID]
	old := c.current
	lateRow := string(old.ownerKey(nil, snippet.Owner{Type: "user", ID: "ana"}))
	finishCommit := sync.OnceFunc(func() { f.db.rows[lateRow] = []byte{1} })
	f.Indexes.db = holdingDB{f.db, func() {
		if c.current != old {
			finishCommit()
		}
	}}
	f.must(f.rebuild(t.Context(), f.coll.ID, c, text.Standard))
	finishCommit()
	if c.current == old || f.db.rows[lateRow] != nil {
		t.Error("the old index, or a row of it, is left")
	}
}
