package storage

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// checkCached compares the cached vectors of a collection with the stored ones: invariant V1.
func checkCached(t *testing.T, db *DB, coll uint32) {
	t.Helper()
	v, err := db.View()
	must(t, err)
	defer v.Close()
	db.vectors.mu.Lock() // vectors are saved in the background
	defer db.vectors.mu.Unlock()
	cached := db.vectors.sets[ownerOf{coll: coll, all: true}]
	type row struct {
		chunk *vector.Chunk
		row   int
	}
	rows := map[[2]uint64]row{}
	for _, chunk := range cached.Chunks() {
		for i := range chunk.Len() {
			number, sum := chunk.Stored(i)
			if _, owner := chunk.Snippet(i); owner != vector.Nobody {
				rows[[2]uint64{number, sum}] = row{chunk, i}
			}
		}
	}
	s, err := v.begin()
	must(t, err)
	defer s.end()
	lo := appendCollectionPrefix(nil, coll)
	wrong, all := 0, 0
	for at, stored := range s.vectors(context.Background(), keyRange{lo, prefixEnd(lo)}, &err) {
		all++
		one := newOwnedVectors(stored.Dimension())
		one.add(at.owner, at.number, stored)
		number, sum := one.Chunks()[0].Stored(0)
		found, ok := rows[[2]uint64{number, sum}]
		if !ok {
			wrong++
			continue
		}
		q := vector.NewQuery(snippet.Cosine, stored)
		bounds := vector.NewScanner(q).Scan(found.chunk, found.row, found.row+1, math.Inf(-1))
		_, owner := found.chunk.Snippet(found.row)
		if cached.owners[owner] != at.owner || bounds[0].Bound < q.Perfect()-1e-6 {
			wrong++
		}
		if parts, _ := (&cachedVectors{owners: []snippet.Owner{at.owner}}).with(cached).parts(); len(parts) == 0 {
			wrong++
		}
	}
	must(t, err)
	if wrong > 0 || all == 0 {
		t.Errorf("%d of %d vectors are not as they should be in memory", wrong, all)
	}
}

// with adds the vectors of the first owner.
func (c *cachedVectors) with(s *vectorSet) *cachedVectors {
	c.addOwner(s.ownedVectors, 0)
	return c
}

// saveAll saves the vectors in memory, but for the newest few.
func saveAll(t *testing.T, db *DB) {
	t.Helper()
	for range 20 {
		must(t, db.vectors.saveSome())
	}
}

// A start takes what it can from the file with the cached vectors, and only what is missing there from the database:
// after a stop, after a kill, whatever has happened since the file was written, and whatever has happened to it. A
// restored state comes without a file, and the next start has one.
func TestVectorsAreTakenFromTheFile(t *testing.T) {
	// So many may not be in the file yet: in chunks that aren't worth it, and in one that isn't full.
	const documents, dim, newest = 5000, 48, 2 * savedRows
	r := rand.New(rand.NewPCG(1, 1))
	random := func() snippet.Vector {
		values := make([]float32, dim)
		for i := range values {
			values[i] = float32(r.NormFloat64())
		}
		return snippet.VectorOf(values)
	}
	dir := t.TempDir()
	st := openStore(t, dir, small())
	db, done := st.DB()
	c := embed(t, db, "c", documents, 70, dim)
	change := func(from, to int, do func(b *Batch, d *snippet.Document)) {
		t.Helper()
		commit(t, db, func(b *Batch) {
			for i := from; i < to; i++ {
				d, err := b.Document(c.ID, fmt.Sprint("d", i))
				must(t, err)
				do(b, d)
			}
			must(t, b.PutCollection(c))
		})
	}
	replace := func(b *Batch, d *snippet.Document) {
		m, err := b.SnippetMeta(c.ID, d, 0)
		must(t, err)
		b.PutVector(c.ID, d, m, "m", random())
		must(t, b.PutSnippetMeta(c.ID, d, 0, m, false))
		must(t, b.PutDocument(c.ID, d, d))
	}
	remove := func(b *Batch, d *snippet.Document) {
		must(t, b.DeleteDocument(c.ID, d))
		c.Embedded--
	}
	embedMore := func(n int) {
		commit(t, db, func(b *Batch) {
			for range n {
				c.Embedded++
				put(t, b, c, fmt.Sprint("new", c.LastOrdinal), owner(int(c.LastOrdinal)%90), 1, dim)
			}
		})
	}
	open := func() {
		t.Helper()
		st = openStore(t, dir, small())
		db, done = st.DB()
	}
	// loaded waits for the vectors, and checks how many were read from where.
	loaded := func(when string, mostStored int) {
		t.Helper()
		eventually(t, "all vectors", func() bool { return st.Loading() == 0 })
		checkCached(t, db, c.ID)
		file, stored := int(db.vectors.fromFile.Load()), int(db.vectors.fromDatabase.Load())
		if file+stored != int(c.Embedded) || stored > mostStored {
			t.Errorf("%s, %d vectors come from the file and %d from the database; there are %d, and at most %d are new",
				when, file, stored, c.Embedded, mostStored)
		}
		if s, err := db.Stats(); err != nil || s.VectorMisfits > 0 {
			t.Errorf("%s: %d searches read from disk, %v", when, s.VectorMisfits, err)
		}
	}
	restart := func() {
		t.Helper()
		done()
		must(t, st.Close())
		open()
	}

	saveAll(t, db)
	restart()
	loaded("after a stop", newest)

	change(200, 300, replace)
	change(300, 400, remove)
	embedMore(200)
	killed := t.TempDir()
	must(t, os.CopyFS(killed, os.DirFS(dir)))
	done()
	dir = killed
	open()
	loaded("after a kill", newest+300)

	for i := 400; i < 3000; i += 100 {
		change(i, i+100, remove)
	}
	restart()
	loaded("when half are gone", newest+300)
	saveAll(t, db)
	restart()
	loaded("then", newest)
	if waste := db.vectors.sets[ownerOf{coll: c.ID, all: true}].waste; waste > 0 {
		t.Errorf("the new file has %d vectors that are gone", waste)
	}

	embedMore(2000)
	saveAll(t, db)
	path := db.vectors.savedPath(c.ID)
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
		t.Run(name, func(t *testing.T) {
			done()
			must(t, st.Close())
			must(t, os.WriteFile(path, data, 0o600))
			open()
			eventually(t, "all vectors", func() bool { return st.Loading() == 0 })
			checkCached(t, db, c.ID)
			if chunk, _ := db.vectors.sets[ownerOf{coll: c.ID, all: true}].Away(); chunk != nil {
				t.Error("a part is not in memory")
			}
			saveAll(t, db)
			restart()
			loaded("later", newest)
		})
	}

	scratch, err := st.NewScratch()
	must(t, err)
	must(t, os.Remove(scratch))
	must(t, db.Checkpoint(scratch))
	must(t, st.Install(scratch, func(Position, string) error { return nil }))
	done()
	db, done = st.DB()
	loaded("after a restore", int(c.Embedded))
	if db.vectors.fromFile.Load() > 0 {
		t.Error("a restored state has a file")
	}
	saveAll(t, db)
	restart()
	loaded("after the next start", newest)

	path = db.vectors.savedPath(c.ID)
	commit(t, db, func(b *Batch) { must(t, b.DeleteCollection(c)) })
	must(t, db.vectors.saveSome())
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the collection is gone, and its file: %v", err)
	}
	done()
}

// embedRandom makes a collection with a random vector for each document, of five owners.
func embedRandom(t *testing.T, db *DB, name string, documents, dim int, r *rand.Rand) *snippet.Collection {
	t.Helper()
	var c *snippet.Collection
	for i := 0; i < documents; i += 1000 {
		commit(t, db, func(b *Batch) {
			if c == nil {
				c = newCollection(t, b, name)
				c.Dimension = dim
			}
			for j := i; j < i+1000; j++ {
				values := make([]float32, dim)
				for k := range values {
					values[k] = float32(r.NormFloat64())
				}
				c.LastOrdinal++
				c.Embedded++
				d := &snippet.Document{ID: fmt.Sprint("d", j), Owner: owner(j % 5), Ordinal: c.LastOrdinal,
					SnippetCount: 1, EmbeddedCount: 1}
				must(t, b.PutSnippet(c.ID, d, &snippet.Snippet{Number: uint64(j), Content: d.ID, Embedded: true,
					ContentHash: snippet.HashContent(d.ID), Vector: snippet.VectorOf(values).Normalize()}, true))
				must(t, b.PutDocument(c.ID, d, nil))
			}
			must(t, b.PutCollection(c))
		})
	}
	return c
}

// Vectors that don't fit into the memory are searched in their file, with the same result. They come back when there is
// room.
func TestVectorsThatDoNotFitAreSearchedInTheFile(t *testing.T) {
	const documents, dim = 5000, 256
	dir := t.TempDir()
	st := openStore(t, dir, small())
	db, done := st.DB()
	r := rand.New(rand.NewPCG(1, 1))
	a, b := embedRandom(t, db, "a", documents, dim, r), embedRandom(t, db, "b", documents, dim, r)
	questions := []snippet.Search{{Limit: 30}, {Limit: 30, Owners: []snippet.Owner{owner(2)}}, {Limit: 300, Offset: 100}}
	ids := func(name string) (all []string) {
		for i, q := range questions {
			q.Vector = testVector(dim, i)
			for _, hit := range search(t, db, name, q).Hits {
				all = append(all, fmt.Sprint(hit.Document.ID, hit.Score))
			}
		}
		return all
	}
	want := ids("a")
	away := func(coll *snippet.Collection) bool {
		db.vectors.mu.Lock()
		defer db.vectors.mu.Unlock()
		set := db.vectors.sets[ownerOf{coll: coll.ID, all: true}]
		if set == nil {
			return false
		}
		chunk, _ := set.Away()
		return chunk != nil
	}
	check := func(when string) {
		t.Helper()
		before := db.vectors.misfits.Load()
		if got := ids("a"); !slices.Equal(got, want) {
			t.Errorf("%s: a search finds %v, want %v", when, got[:3], want[:3])
		}
		if !away(a) || db.vectors.misfits.Load() == before || db.vectors.used > db.vectors.limit {
			t.Errorf("%s: on disk: %v, %d of %d bytes are in use", when, away(a), db.vectors.used, db.vectors.limit)
		}
	}
	now := time.Now()
	squeeze := func(limit int64) {
		db.vectors.mu.Lock()
		defer db.vectors.mu.Unlock()
		db.vectors.now = func() time.Time { return now }
		db.vectors.limit = limit
		db.vectors.shrink()
	}
	saveAll(t, db)
	both := db.vectors.used
	ids("b") // so a gives way
	squeeze(both * 3 / 4)
	check("without room for both")
	if away(b) {
		t.Error("b was searched last, and is on disk")
	}

	db.vectors.mu.Lock()
	now = now.Add(2 * inUse)
	db.vectors.mu.Unlock()
	ids("a")
	eventually(t, "a in memory", func() bool { return !away(a) })
	if got := ids("a"); !slices.Equal(got, want) || !away(b) {
		t.Errorf("later, b is on disk: %v, and a search in a finds %v, want %v", away(b), got[:3], want[:3])
	}

	// Without a file, it is written first.
	squeeze(0)
	must(t, os.Remove(db.vectors.savedPath(a.ID)))
	squeeze(both / 3)
	if got := ids("a"); !slices.Equal(got, want) {
		t.Errorf("without a file, a search finds %v, want %v", got[:3], want[:3])
	}
	eventually(t, "the file", func() bool {
		db.vectors.mu.Lock()
		defer db.vectors.mu.Unlock()
		set := db.vectors.sets[ownerOf{coll: a.ID, all: true}]
		return set != nil && set.filled == nil && set.AwayBytes() > 0
	})
	check("from the new file")
	done()
}

// A collection that is larger than the memory doesn't keep the others from it.
func TestALargeCollectionLeavesRoomForOthers(t *testing.T) {
	db := searched(t, t.TempDir())
	r := rand.New(rand.NewPCG(1, 1))
	large := embedRandom(t, db, "large", 6000, 256, r)
	saveAll(t, db)
	c, now := db.vectors, time.Now()
	c.mu.Lock()
	c.now = func() time.Time { return now }
	c.limit = c.used * 3 / 4
	c.shrink()
	c.mu.Unlock()
	small := embedRandom(t, db, "small", 1000, 256, r)
	held := func(coll *snippet.Collection) (bytes, away int64) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if set := c.sets[ownerOf{coll: coll.ID, all: true}]; set != nil {
			return set.bytes, set.AwayBytes()
		}
		return 0, 0
	}
	c.mu.Lock()
	c.remove(c.sets[ownerOf{coll: small.ID, all: true}])
	c.mu.Unlock()
	for range 3 {
		for _, name := range []string{"large", "small", "large"} {
			search(t, db, name, snippet.Search{Vector: testVector(256, 1)})
		}
		if bytes, away := held(small); bytes == 0 || away > 0 {
			t.Errorf("%d bytes of the small collection are in memory, and %d on disk", bytes, away)
		}
		if bytes, away := held(large); bytes == 0 || away == 0 {
			t.Errorf("%d bytes of the large collection are in memory, and %d on disk", bytes, away)
		}
		c.mu.Lock()
		now = now.Add(2 * inUse)
		c.mu.Unlock()
	}
}

// The files give way when the disk fills up, also those of collections that are no longer in memory, and come back.
func TestSavedVectorsGiveWayOnAFullDisk(t *testing.T) {
	db := searched(t, t.TempDir())
	c := db.vectors
	free := int64(0)
	c.spareBytes = func(string) (int64, error) { return free, nil }
	a, b := embed(t, db, "a", 2*savedRows, 3, 64), embed(t, db, "b", 2*savedRows, 3, 64)
	check := func(room int64, want ...*snippet.Collection) {
		t.Helper()
		free = room
		must(t, c.saveSome())
		files, err := filepath.Glob(filepath.Join(db.dir, savedPrefix+"*"))
		must(t, err)
		var paths []string
		for _, coll := range want {
			paths = append(paths, c.savedPath(coll.ID))
		}
		if !slices.Equal(files, paths) {
			t.Errorf("with %d bytes free, the files are %q, want %q", room, files, paths)
		}
	}
	const enough = 2 * savedShare * saveBytes
	check(savedShare * saveBytes)
	check(enough, a, b)
	c.remove(c.sets[ownerOf{coll: a.ID, all: true}])
	check(1000)
	commit(t, db, func(batch *Batch) {
		for i := range savedRows {
			b.Embedded++
			put(t, batch, b, fmt.Sprint("new", i), owner(1), 1, 64)
		}
	})
	check(enough, b)
	written := beginSpaceWait("a file of the log")
	check(enough)
	written()
	check(enough, b)
	file, err := openSaved(c.savedPath(b.ID))
	must(t, err)
	if file.Len() < 3*savedRows-vector.LargeChunk {
		t.Errorf("the new file has %d of %d vectors", file.Len(), 3*savedRows)
	}
}

// A collection may be deleted while its vectors are loaded. Then neither the memory nor the disk keeps them.
func TestVectorsOfADeletedCollectionAreNotKept(t *testing.T) {
	db := searched(t, t.TempDir())
	coll := embed(t, db, "c", savedRows, 3, 64)
	c, key := db.vectors, ownerOf{coll: coll.ID, all: true}
	load := &vectorLoad{slow: make(chan struct{})}
	c.loads[key] = load
	read, at, err := c.read(key, load)
	must(t, err)
	commit(t, db, func(b *Batch) { must(t, b.DeleteCollection(coll)) })
	must(t, c.saveSome())
	must(t, os.WriteFile(c.savedPath(coll.ID), nil, 0o600)) // as the load may do
	delete(c.loads, key)
	c.install(key, load, read, at)
	if len(c.sets) > 0 {
		t.Error("they are in memory")
	}
	must(t, c.saveSome())
	if _, err := os.Stat(c.savedPath(coll.ID)); !os.IsNotExist(err) {
		t.Errorf("their file is on the disk: %v", err)
	}
}

// A full disk doesn't keep a database from opening as long as these files could give way.
func TestSavedVectorsGiveWayToAStart(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, savedPrefix+"1"+savedSuffix)
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, 1<<42)) // more than the disk has left
	openDB(t, dir, small())
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file is still there: %v", err)
	}
}

// After a file couldn't be written, nobody watches the disk any more. So there must be no new ones.
func TestNoFilesAfterOneFailed(t *testing.T) {
	st := openStore(t, t.TempDir(), small())
	db, done := st.DB()
	defer done()
	c := db.vectors
	set := func(free func(string) (int64, error)) {
		c.saving.Lock()
		defer c.saving.Unlock()
		c.spareBytes = free
	}
	set(func(string) (int64, error) { return 0, os.ErrPermission })
	eventually(t, "the failure", func() bool {
		c.saving.Lock()
		defer c.saving.Unlock()
		return c.unsavable
	})
	set(func(string) (int64, error) { return math.MaxInt64, nil })
	c.saving.Lock()
	defer c.saving.Unlock()
	if room, err := c.room(); room || err != nil {
		t.Errorf("there is room for files: %v, %v", room, err)
	}
}

// Without room for a file, searches read the stored vectors, also one that waits for the load.
func TestALoadWithoutRoomForAFileFailsNoSearch(t *testing.T) {
	db := searched(t, t.TempDir())
	coll := embed(t, db, "c", 2*savedRows, 3, 64)
	c := db.vectors
	c.spareBytes = func(string) (int64, error) { return 0, nil }
	c.mu.Lock()
	load := c.begin(ownerOf{coll: coll.ID, all: true}, 1, true)
	c.mu.Unlock()
	<-load.done
	must(t, load.err)
}
