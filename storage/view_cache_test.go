package storage

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestEachViewHasTheCollectionsOfItsOwnState(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	view := func() *View {
		v, err := db.View()
		must(t, err)
		t.Cleanup(v.Close)
		return v
	}
	// expect also changes what it gets, which no other reader may see. The dimension -1 stands for no collection.
	expect := func(v *View, name string, dimension int) {
		t.Helper()
		for range 3 {
			c, err := v.Collection(name)
			must(t, err)
			if c == nil {
				c = &snippet.Collection{Name: name, Dimension: -1}
			}
			if c.Name != name || c.Dimension != dimension {
				t.Fatalf("%s at %s: got %+v, want the dimension %d", name, v.Position(), c, dimension)
			}
			c.Dimension++
		}
	}
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		newCollection(t, b, "other")
	})
	created := view()
	expect(created, "c", 0)
	expect(created, "other", 0)
	expect(created, "c", 0)

	c.Dimension = 8
	commit(t, db, func(b *Batch) { must(t, b.PutCollection(c)) })
	changed := view()
	expect(changed, "c", 8)
	expect(created, "c", 0)
	expect(view(), "c", 8)

	commit(t, db, func(b *Batch) {
		must(t, b.PutCollection(c))
		savepoint := b.Savepoint()
		rolledBack := *c
		rolledBack.Dimension = 16
		must(t, b.PutCollection(&rolledBack))
		b.Rollback(savepoint)
	})
	expect(view(), "c", 8)

	commit(t, db, func(b *Batch) {
		must(t, b.PutCollection(c))
		must(t, b.DeleteCollection(c))
	})
	expect(view(), "c", -1)
	commit(t, db, func(b *Batch) { b.PutSystem("k", nil) })
	expect(view(), "c", -1)
	expect(changed, "c", 8)
}

// Invariant S4. Each commit writes its own index into a row.
func TestAViewThatRacesWithCommitsHasThePositionOfItsRows(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	write := func() {
		commit(t, db, func(b *Batch) { b.PutSystem("index", strconv.AppendUint(nil, db.Position().Index+1, 10)) })
	}
	write()
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	readers.Go(func() {
		for !done.Load() && !t.Failed() {
			v, err := db.View()
			if err != nil {
				t.Error(err)
				return
			}
			row, err := v.System("index")
			if err != nil || string(row) != strconv.FormatUint(v.Position().Index, 10) {
				t.Errorf("the view at %s has the row of %s, and the error %v", v.Position(), row, err)
			}
			v.Close()
		}
	})
	for range 10_000 {
		write()
	}
}
