package vectorcache

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of TestTheCacheRecoversFromAnyHistory")
	seeds     = flag.Uint64("seeds", 4, "number of seeds of TestTheCacheRecoversFromAnyHistory")
)

// Whatever happens to a node, the cache has the vectors of the searched view or none, so the hits are those of a node
// with ample memory. Once it is quiet and there is room, every searched collection is back, and nothing is left over.
//
// A seed fixes the events, but not how the background work interleaves with them. The clock is synctest's.
func TestTheCacheRecoversFromAnyHistory(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory(t, seed)
				for range 4 {
					for range 25 {
						h.step()
					}
					h.recover()
				}
				h.deleteAll()
			})
		})
	}
}

// smallNode is a memoryDB with a disk and a memory limit that may change at any time. Its background work runs, so a
// test must be in a synctest bubble.
type smallNode struct {
	*memoryDB
	// disk is the spare space without the cache's files.
	disk               atomic.Int64
	outOfSpace, broken atomic.Bool
	memory             int64
	residentShare      float64
}

const ample = 1 << 40

func newSmallNode(t *testing.T) *smallNode {
	n := &smallNode{memoryDB: newDB(t), memory: ample, residentShare: 1}
	n.disk.Store(ample)
	n.configure = func(o *Options) {
		o.OutOfSpace = n.outOfSpace.Load
		o.SpareBytes = func() (int64, error) {
			if n.broken.Load() {
				return 0, os.ErrPermission
			}
			spare := n.disk.Load()
			for _, size := range n.filesOnDisk() {
				spare -= size
			}
			return spare, nil
		}
	}
	n.start()
	return n
}

// start restarts the node, and doesn't wait for the loads.
func (n *smallNode) start() {
	n.restart()
	n.limit(n.memory, n.residentShare)
	var colls []snippet.Collection
	for _, c := range n.colls {
		colls = append(colls, *c)
	}
	n.Warm(colls, func() {})
}

func (n *smallNode) limit(memory int64, residentShare float64) {
	n.memory = memory
	n.residentShare = residentShare
	n.SetLimit(memory, residentShare)
}

// pass lets some time go by on the clock of synctest.
func (n *smallNode) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (n *smallNode) filesOnDisk() map[string]int64 {
	sizes := map[string]int64{}
	for _, path := range spillPaths(n.dir) {
		if info, err := os.Stat(path); err == nil {
			sizes[path] = info.Size()
		}
	}
	return sizes
}

func (n *smallNode) has(c *snippet.Collection) bool {
	bytes, _ := n.held(c)
	return bytes > 0
}

// deleteWhere deletes some vectors of a collection in one commit.
func (db *memoryDB) deleteWhere(c *snippet.Collection, doomed func(Key) bool) {
	var changes []Change
	for key := range db.state.Load().colls[c.ID] {
		if doomed(key) {
			changes = append(changes, Change{Key: key})
		}
	}
	slices.SortFunc(changes, func(a, b Change) int { return compareKeys(a.Key, b.Key) })
	db.commit(c, changes)
}

// history is a node that gets random events.
type history struct {
	*smallNode
	t *testing.T
	r *rand.Rand
	// damaged says that a file was damaged, which a search may find at any later time.
	damaged bool
}

// With this dimension, an owner of half of the largest collection is large enough to borrow the spill file.
const historyDimension, historyOwners = 768, 6

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{smallNode: newSmallNode(t), t: t, r: rand.New(rand.NewPCG(seed, 0))}
	h.embed("large", 3500, historyOwners, historyDimension)
	h.embed("medium", 2500, historyOwners, 64)
	h.embed("small", 150, historyOwners, 64)
	return h
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// step causes one event, and then may let the background work run.
func (h *history) step() {
	c := oneOf(h.r, h.colls...)
	events := []struct {
		name   string
		weight int
		run    func(*snippet.Collection)
	}{
		{"search", 8, h.searchOwners},
		{"search all", 1, func(c *snippet.Collection) { h.search(c, nil) }},
		{"write", 3, h.write},
		{"delete", 3, h.delete},
		{"purge", 1, func(*snippet.Collection) { must(h.t, h.Purge()) }},
		{"restart", 1, func(*snippet.Collection) { h.start() }},
		{"disk", 3, h.changeDisk},
		{"damage", 1, h.damage},
		{"memory", 3, h.changeMemory},
	}
	var lots []int
	for i, event := range events {
		lots = append(lots, slices.Repeat([]int{i}, event.weight)...)
	}
	event := events[oneOf(h.r, lots...)]
	wait := oneOf(h.r, 0, 0, time.Millisecond, writeInterval+10*time.Millisecond, 2*idleInterval, 2*minResidency)
	h.t.Logf("%s %s, then wait %v", event.name, c.Name, wait)
	event.run(c)
	if wait > 0 {
		h.pass(wait)
	}
}

func (h *history) searchOwners(c *snippet.Collection) {
	var owners []snippet.Owner
	for _, i := range h.r.Perm(historyOwners)[:oneOf(h.r, 1, 1, 1, 2, 3)] {
		owners = append(owners, owner(i))
	}
	h.search(c, owners)
}

// search compares all matches with the database. Without a snapshot, or with a damaged file, a real search reads the
// stored vectors, so there is nothing to compare.
func (h *history) search(c *snippet.Collection, owners []snippet.Owner) {
	s, view := h.snapshot(c, owners...)
	if s == nil {
		return
	}
	search := searchOf(s, randomVector(c.Dimension, 1<<40))
	matches, err := search.Best(h.t.Context(), 1<<30)
	// A file that gives way to the database is truncated, also under a running search.
	if errors.Is(err, vector.ErrDamaged) && (h.damaged || h.disk.Load() < ample || h.outOfSpace.Load()) {
		return
	}
	must(h.t, err)
	checkMatches(h.t, s, search, matches, view, c, owners)
}

// write adds vectors, and replaces or restores some old ones.
func (h *history) write(c *snippet.Collection) {
	h.embedMore(c, oneOf(h.r, 1, 50, 1200), historyOwners)
	changes := make([]Change, oneOf(h.r, 1, 200))
	for i := range changes {
		number := h.r.Uint64N(c.NextSnippet)
		changes[i] = Change{Key: Key{owner(int(number) % historyOwners), number}}
		changes[i].Vector = randomVector(c.Dimension, h.r.Uint64())
	}
	h.commit(c, changes)
}

func (h *history) delete(c *snippet.Collection) {
	percent := oneOf[uint64](h.r, 1, 1, 10, 10, 40, 40, 70, 97, 100)
	shift := h.r.Uint64N(100)
	h.deleteWhere(c, func(key Key) bool { return (key.Number+shift)%100 < percent })
}

func (h *history) changeDisk(*snippet.Collection) {
	// Below shortDisk, no file may grow. At 0, the files are removed.
	const shortDisk = diskShare * writeBytes
	h.setDisk(oneOf[int64](h.r, 0, 0, shortDisk, shortDisk+3<<20, ample, ample), h.r.IntN(8) == 0, h.r.IntN(8) == 0)
	if h.r.IntN(8) == 0 { // a snapshot from another node needs the room
		must(h.t, h.RemoveFiles())
	}
}

// setDisk changes the disk between two steps of the writer. Otherwise a step that has seen a low disk could truncate a
// file under a search that the test takes to have an ample disk.
func (h *history) setDisk(spare int64, outOfSpace, broken bool) {
	h.fileMu.Lock()
	defer h.fileMu.Unlock()
	h.disk.Store(spare)
	h.outOfSpace.Store(outOfSpace)
	h.broken.Store(broken)
}

// damage overwrites a few bytes of a spill file, or truncates the file.
func (h *history) damage(c *snippet.Collection) {
	file, err := os.OpenFile(h.spillPath(c.ID), os.O_WRONLY, 0)
	share, truncates := h.r.Float64(), h.r.IntN(2) == 0
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	must(h.t, err)
	defer file.Close()
	h.damaged = true
	at := int64(share * float64(h.filesOnDisk()[file.Name()]))
	if truncates {
		must(h.t, file.Truncate(at))
		return
	}
	_, err = file.WriteAt([]byte("damage"), at)
	must(h.t, err)
}

// needs returns the memory in which all collections fit if their full chunks are spilled, and if they are resident.
func (h *history) needs() (spilled, resident int64) {
	for _, c := range h.colls {
		perVector := vector.BytesPerVector(c.Dimension)
		// A set may have as many deleted rows as vectors. Its last two chunks may not be in the file.
		spilled += 2*int64(c.Embedded)*vector.BytesPerSpilledVector + 2*vector.ChunkRows*perVector
		resident += 2*int64(c.Embedded)*perVector + vector.ChunkRows*perVector
	}
	return spilled * 10 / snippet.VectorLoadTenths, resident * 10 / snippet.VectorLoadTenths
}

func (h *history) changeMemory(*snippet.Collection) {
	spilled, resident := h.needs()
	h.limit(oneOf(h.r, 0, spilled/16, spilled/4, spilled, resident/3, resident), oneOf(h.r, 1, 1, 1, 0.5, 0))
}

// recover gives the node room, searches some collections among one owner, and then leaves the node alone.
func (h *history) recover() {
	h.t.Log("recover")
	spilled, resident := h.needs()
	h.setDisk(ample, false, false)
	h.limit(oneOf(h.r, spilled, spilled, resident), 1)
	searched := oneOf(h.r, h.colls, h.colls[:1], h.colls[1:2])
	for _, c := range searched {
		h.search(c, []snippet.Owner{owner(0)})
	}
	h.pass(maxPause + minResidency)
	for _, c := range searched {
		if c.Embedded >= minWriteRows && !h.has(c) {
			h.t.Errorf("%s isn't back", c.Name)
		}
	}
	// A small collection displaces others only within a minute of a search, and its backoff may have been longer.
	for _, c := range searched {
		h.search(c, []snippet.Owner{owner(1)})
		if h.pass(2 * idleInterval); c.Embedded > 0 && !h.has(c) {
			h.t.Errorf("%s isn't back after another search", c.Name)
		}
	}
	h.checkNothingIsLeft()
	if h.t.Failed() {
		h.t.FailNow()
	}
}

// checkNothingIsLeft checks that a quiet cache has reserved no memory, and has no file of mostly deleted vectors.
func (h *history) checkNothingIsLeft() {
	h.fileMu.Lock()
	defer h.fileMu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	var used int64
	for key, set := range h.sets {
		used += set.memory() + set.indexBytes()
		ownersSetIsLeft := !key.all && h.sets[setKey{coll: key.coll, all: true}] != nil
		if set.state != serving && set.state != ownerResident || ownersSetIsLeft {
			h.t.Errorf("the set %v is left in the state %v", key, set.state)
		}
		if h.ownerSets[key.coll][set] == key.all {
			h.t.Errorf("the index of the owners' sets is wrong about %v", key)
		}
	}
	for coll, sets := range h.ownerSets {
		for set := range sets {
			if h.sets[set.setKey] != set {
				h.t.Errorf("the index of collection %d keeps the removed set %v", coll, set.setKey)
			}
		}
	}
	if h.used != used || used > h.memory || len(h.loads) > 0 || h.lru.Len() != len(h.sets) {
		h.t.Errorf("%d of %d bytes count as used, the sets have %d, and %d loads run",
			h.used, h.memory, used, len(h.loads))
	}
	onDisk := h.filesOnDisk()
	for path, size := range h.files {
		if onDisk[path] != size && !h.damaged {
			h.t.Errorf("%s counts as %d bytes, and has %d", path, size, onDisk[path])
		}
	}
	for _, c := range h.colls {
		path := h.spillPath(c.ID)
		size, exists := onDisk[path]
		rows := size / vector.FileBytesPerVector(c.Dimension)
		if _, counted := h.files[path]; exists != counted || exists && (c.Embedded == 0 || rows > 2*int64(c.Embedded)+2) {
			h.t.Errorf("%s has %d vectors, and its file %d rows; exists: %v, counted: %v",
				c.Name, c.Embedded, rows, exists, counted)
		}
		delete(onDisk, path)
	}
	if len(onDisk) > 0 {
		h.t.Errorf("these files belong to no collection: %v", onDisk)
	}
}

// deleteAll deletes the collections, after which the cache must have nothing.
func (h *history) deleteAll() {
	for _, c := range h.colls {
		h.commit(c, nil, c.ID)
	}
	h.colls = nil
	h.pass(2 * idleInterval)
	if h.checkNothingIsLeft(); h.Stats().Bytes > 0 {
		h.t.Errorf("without collections: %+v", h.Stats())
	}
}
