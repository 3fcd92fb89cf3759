package storage

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// collectionsByName returns the collections of a view.
func collectionsByName(t *testing.T, v *View) map[string]snippet.Collection {
	t.Helper()
	list, err := v.Collections("", 0)
	must(t, err)
	byName := map[string]snippet.Collection{}
	for _, c := range list {
		byName[c.Name] = c
	}
	return byName
}

// changeRandomCollection creates, writes or deletes one of a few collections.
func changeRandomCollection(t *testing.T, b *Batch, random *rand.Rand) {
	t.Helper()
	name := fmt.Sprint("c", random.IntN(8))
	c, err := b.Collection(name)
	must(t, err)
	switch {
	case c == nil:
		newCollection(t, b, name)
	case random.IntN(4) == 0:
		must(t, b.DeleteCollection(c))
	default:
		c.Revision++
		must(t, b.PutCollection(c))
	}
}

// A reader that rereads only the changed collections has them all, however far it falls behind.
func TestAMirrorOfTheChangedCollectionsIsComplete(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	db.changed.limit = 6
	random := rand.New(rand.NewPCG(1, 1))
	write := func(commits int) {
		for range commits {
			commit(t, db, func(b *Batch) {
				for range 1 + random.IntN(2) {
					changeRandomCollection(t, b, random)
				}
			})
		}
	}
	var mirror map[string]snippet.Collection
	var since uint64
	rounds := map[bool]int{}
	for round := range 300 {
		write(random.IntN(4))
		v, err := db.View()
		must(t, err)
		write(random.IntN(2)) // the view doesn't see this commit, so the next round must report it
		names, next, known := v.ChangedCollections(since)
		since = next
		rounds[known]++
		want := collectionsByName(t, v)
		v.Close()
		if !known {
			mirror = maps.Clone(want)
		}
		for _, name := range names {
			delete(mirror, name)
			if c, exists := want[name]; exists {
				mirror[name] = c
			}
		}
		sameRow := func(a, b snippet.Collection) bool { return a.ID == b.ID && a.Revision == b.Revision }
		if !maps.EqualFunc(mirror, want, sameRow) {
			t.Fatalf("round %d: after the changes %v, the mirror is %+v, want %+v", round, names, mirror, want)
		}
	}
	if rounds[true] < 30 || rounds[false] < 30 {
		t.Errorf("the changes were known in %d rounds, and unknown in %d", rounds[true], rounds[false])
	}
}

// A restore opens another database, whose log may be ahead of the reader or behind it.
func TestAnOpenedDatabaseKnowsNoEarlierChanges(t *testing.T) {
	dir := t.TempDir()
	db := openDB(t, dir, small())
	first := commit(t, db, func(b *Batch) { newCollection(t, b, "a") })
	last := commit(t, db, func(b *Batch) { newCollection(t, b, "b") })
	must(t, db.Close())
	v, err := openDB(t, dir, small()).View()
	must(t, err)
	defer v.Close()
	for _, since := range []uint64{0, first.Index, last.Index + 1} {
		if names, _, known := v.ChangedCollections(since); known {
			t.Errorf("since %d, the changes are said to be %v", since, names)
		}
	}
}
