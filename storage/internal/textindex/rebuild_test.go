package textindex

import (
	"errors"
	"testing"
	"time"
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
