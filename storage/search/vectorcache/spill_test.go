package vectorcache

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// writeAll writes all vectors but the newest few to the spill files.
func (db *memoryDB) writeAll() {
	db.tb.Helper()
	for range 20 {
		must(db.tb, db.writeSome())
	}
}

// A start takes what it can from the spill file, and only the rest from the database: whatever has happened since the
// file was written, and whatever has happened to the file.
func TestVectorsAreTakenFromTheFile(t *testing.T) {
	// So many may not be in the file yet: in chunks that aren't worth a write, and in one that isn't full.
	const documents, owners, dim, newest = 5000, 70, 48, 2 * minWriteRows
	db := newDB(t)
	c := db.embed("c", documents, owners, dim)
	key := setKey{coll: c.ID, all: true}
	change := func(from, to int, replace bool) {
		var changes []Change
		for i := from; i < to; i++ {
			changes = append(changes, Change{Key: Key{owner(i % owners), uint64(i)}})
			if replace {
				changes[i-from].Vector = randomVector(dim, uint64(1e6+i))
			}
		}
		db.commit(c, changes)
	}
	// restart loads the vectors, and checks how many were read from where.
	restart := func(when string, mostStored uint64) {
		t.Helper()
		db.restart()
		db.warm()
		db.check(c)
		db.check(c, owner(3), owner(69))
		s := db.Stats()
		if s.FromFile+s.FromDatabase != c.Embedded || s.FromDatabase > mostStored || s.DiskSearches > 0 {
			t.Errorf("%s: %+v; there are %d vectors, and at most %d are new", when, s, c.Embedded, mostStored)
		}
	}
	db.writeAll()
	restart("after a stop", newest)

	change(200, 300, true)
	change(300, 400, false)
	db.embedMore(c, 200, 90)
	restart("after changes", newest+300)

	change(400, 3000, false)
	restart("when half are deleted", newest+300)
	db.writeAll()
	restart("then", newest)
	if waste := db.sets[key].Deleted(); waste > 0 {
		t.Errorf("the new file has %d deleted vectors", waste)
	}

	db.embedMore(c, 2000, 90)
	db.writeAll()
	path := db.spillPath(c.ID)
	whole, err := os.ReadFile(path)
	must(t, err)
	wrong := bytes.Clone(whole)
	wrong[len(wrong)/2] ^= 1
	for name, data := range map[string][]byte{
		"cut off":          whole[:len(whole)*9/10],
		"of another kind":  bytes.Repeat([]byte("snipvec1"), 1000),
		"zeros at the end": append(bytes.Clone(whole[:len(whole)*9/10]), make([]byte, len(whole)/10)...),
		"a wrong byte":     wrong,
	} {
		db.restart()
		must(t, os.WriteFile(path, data, 0o600))
		db.warm()
		db.check(c)
		if _, spilled := db.held(c); spilled > 0 {
			t.Errorf("%s: a part is not resident", name)
		}
		db.writeAll()
		restart(name+", later", newest)
	}

	db.commit(c, nil, c.ID)
	must(t, db.writeSome())
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the collection is gone, and its file: %v", err)
	}
}

// Vectors that don't fit into the memory are searched in their file. They become resident again when there is room.
func TestVectorsThatDoNotFitAreSearchedInTheFile(t *testing.T) {
	db := newDB(t)
	a, b := db.embed("a", 5000, 5, 256), db.embed("b", 5000, 5, 256)
	spilled := func(c *snippet.Collection) bool {
		_, bytes := db.held(c)
		return bytes > 0
	}
	check := func(when string) {
		t.Helper()
		before := db.Stats()
		cached := db.check(a) && db.check(a, owner(2))
		if s := db.Stats(); !cached || !spilled(a) || s.DiskSearches == before.DiskSearches || s.Bytes > s.LimitBytes {
			t.Errorf("%s: cached: %v, spilled: %v, %+v", when, cached, spilled(a), s)
		}
	}
	now := time.Now()
	db.setNow(now)
	db.writeAll()
	both := db.used
	db.check(a)
	db.check(b) // so a gives way
	db.setLimit(both * 4 / 5)
	check("without room for both")
	if spilled(b) {
		t.Error("b was searched last, and is spilled")
	}

	db.setNow(now.Add(2 * minResidency))
	db.check(a)
	eventually(t, "a is resident", func() bool { return !spilled(a) })
	if !db.check(a) || !spilled(b) {
		t.Errorf("later, b is spilled: %v", spilled(b))
	}

	// Without a file, it is written first.
	db.setLimit(0)
	must(t, os.Remove(db.spillPath(a.ID)))
	db.setLimit(both / 3)
	db.check(a)
	eventually(t, "the file", func() bool {
		db.mu.Lock()
		defer db.mu.Unlock()
		set := db.sets[setKey{coll: a.ID, all: true}]
		return set != nil && set.state != pagingIn && set.SpilledBytes() > 0
	})
	check("from the new file")
}

// A collection that is larger than the memory doesn't keep the others from being resident.
func TestALargeCollectionLeavesRoomForOthers(t *testing.T) {
	db := newDB(t)
	large := db.embed("large", 6000, 5, 256)
	db.writeAll()
	now := time.Now()
	db.setNow(now)
	db.setLimit(db.used * 3 / 4)
	small := db.embed("small", 1000, 5, 256)
	db.mu.Lock()
	db.remove(db.sets[setKey{coll: small.ID, all: true}])
	db.mu.Unlock()
	for range 3 {
		for _, c := range []*snippet.Collection{large, small, large} {
			db.check(c)
		}
		if resident, spilled := db.held(small); resident == 0 || spilled > 0 {
			t.Errorf("%d bytes of the small collection are resident, and %d spilled", resident, spilled)
		}
		if resident, spilled := db.held(large); resident == 0 || spilled == 0 {
			t.Errorf("%d bytes of the large collection are resident, and %d spilled", resident, spilled)
		}
		now = now.Add(2 * minResidency)
		db.setNow(now)
	}
}

// The files are removed when the disk fills up, also those of evicted collections, and are written again later.
func TestSpillFilesGiveWayOnAFullDisk(t *testing.T) {
	db := newDB(t)
	free, outOfSpace := int64(0), false
	db.opts.SpareBytes = func() (int64, error) { return free, nil }
	db.opts.OutOfSpace = func() bool { return outOfSpace }
	a, b := db.embed("a", 2*minWriteRows, 3, 64), db.embed("b", 2*minWriteRows, 3, 64)
	check := func(room int64, want ...*snippet.Collection) {
		t.Helper()
		free = room
		must(t, db.writeSome())
		files, err := filepath.Glob(filepath.Join(db.dir, filePrefix+"*"))
		must(t, err)
		var paths []string
		for _, coll := range want {
			paths = append(paths, db.spillPath(coll.ID))
		}
		if !slices.Equal(files, paths) {
			t.Errorf("with %d bytes free, the files are %q, want %q", room, files, paths)
		}
	}
	const enough = 2 * diskShare * writeBytes
	check(diskShare * writeBytes)
	check(enough, a, b)
	db.remove(db.sets[setKey{coll: a.ID, all: true}])
	check(1000)
	db.embedMore(b, minWriteRows, 3)
	check(enough, b)
	outOfSpace = true
	check(enough)
	outOfSpace = false
	check(enough, b)
	file, err := readSpillFile(db.spillPath(b.ID))
	must(t, err)
	if file.Len() < 3*minWriteRows-vector.ChunkRows {
		t.Errorf("the new file has %d of %d vectors", file.Len(), 3*minWriteRows)
	}
}

// A collection may be deleted while its vectors are loaded. Then neither the memory nor the disk keeps them.
func TestVectorsOfADeletedCollectionAreNotKept(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", minWriteRows, 3, 64)
	view := db.state.Load()
	load := db.heldLoad(c.ID, loading, true)
	read, at, err := db.read(t.Context(), load)
	must(t, err)
	db.commit(c, nil, c.ID)
	must(t, db.writeSome())
	if _, err := db.readDatabase(t.Context(), view, load); !errors.Is(err, errAbandoned) {
		t.Errorf("the load goes on writing its file, and ends with %v", err)
	}
	db.endLoad(load, read, at, nil)
	if len(db.sets) > 0 {
		t.Error("they are in memory")
	}
	must(t, db.writeSome())
	if _, err := os.Stat(db.spillPath(c.ID)); !os.IsNotExist(err) {
		t.Errorf("their file is on the disk: %v", err)
	}
}

// Without room for a file, searches read the stored vectors, also a search that waits for the load.
func TestALoadWithoutRoomForAFileFailsNoSearch(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 2*minWriteRows, 3, 64)
	db.opts.SpareBytes = func() (int64, error) { return 0, nil }
	db.mu.Lock()
	load := db.startLoad(setKey{coll: c.ID, all: true}, loading, 1, true)
	db.mu.Unlock()
	if err := load.await(t.Context()); !errors.Is(err, errDontWait) {
		t.Errorf("the wait ends with %v", err)
	}
	if db.awaitLoads(c); len(spillPaths(db.dir)) > 0 {
		t.Error("the load has written a file")
	}
}

func TestRowsStayInTheFileWhileMemoryIsShort(t *testing.T) {
	db := newDB(t)
	c := db.embed("a", 5000, 5, 256)
	db.writeAll()
	db.SetLimit(1<<30, 0)
	_, before := db.held(c)
	db.embedMore(c, 3000, 5)
	db.writeAll()
	cached := db.check(c) && db.check(c, owner(2))
	if _, after := db.held(c); !cached || before == 0 || after <= before || db.Stats().Loads > 0 {
		t.Errorf("cached: %v; %d bytes were spilled, and then %d; %+v", cached, before, after, db.Stats())
	}
	db.SetLimit(1<<30, 1)
	eventually(t, "the rows are resident without a search", func() bool {
		_, spilled := db.held(c)
		return spilled == 0
	})
}

func TestAVectorThatIsOftenInTheFileIsLoadedOnce(t *testing.T) {
	const documents, repeats = 9000, 2000
	db := newDB(t)
	c := db.embed("c", documents, 3, 8)
	db.commit(c, slices.Repeat([]Change{{Key: Key{owner(1), 1}, Vector: randomVector(8, 1)}}, repeats))
	db.embedMore(c, 2*minWriteRows, 3)
	db.writeAll()
	db.restart()

	contents, err := readSpillFile(db.spillPath(c.ID))
	must(t, err)
	used := len(slices.DeleteFunc(contents.index.slots, func(slot uint32) bool { return slot == 0 }))
	if contents.Len() < documents+repeats || used > contents.Len()-repeats+blindProbes {
		t.Errorf("%d rows take %d slots", contents.Len(), used)
	}
	db.check(c, owner(1))
	db.check(c)
}
