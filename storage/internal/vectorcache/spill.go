package vectorcache

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The cached vectors of a large collection are also in a file beside the database: savedMagic, 4 bytes with the
// dimension, and then chunks (vector.File). New ones are appended in the background. A start needn't read and round all
// stored vectors again, and vectors that don't fit into the memory are searched in the file.
//
// A load compares the XXH64 of each vector with that in its snippet's row, so it doesn't matter how old or incomplete
// the file is: what doesn't match is not used, and what is missing is read from the database. RocksDB ignores the file,
// so it is in no checkpoint.
const (
	savedMagic  = "snipvec2"
	savedHead   = len(savedMagic) + 4
	savedPrefix = "vectors-"
	savedSuffix = ".cache"
)

const (
	// saveEvery is how often new vectors are saved, and saveBytes how many at a time: slowly enough that the Raft log
	// doesn't wait for the disk.
	saveEvery = time.Second
	saveBytes = 16 << 20
	// savedRows is the number of new vectors from which they are saved.
	savedRows = 1024
	// savedShare limits all files together to one part in so many of the spare space of the disk.
	savedShare = 2
)

func (c *Cache) savedPath(coll uint32) string {
	return filepath.Join(c.opts.Dir, savedPrefix+strconv.FormatUint(uint64(coll), 10)+savedSuffix)
}

// savedVectors are those of a file, by number and digest.
type savedVectors struct {
	*ownedVectors
	// places has where a vector is, plus one. It is a hash table with a length of 1 << (64 - shift).
	places []uint32
	shift  int
	mu     sync.Mutex // guards the owners
}

// openSaved reads a collection's file, but for the bytes. It ends where a crash has cut it off.
func openSaved(path string) (*savedVectors, error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	head := make([]byte, savedHead)
	if _, err := file.ReadAt(head, 0); err != nil || string(head[:len(savedMagic)]) != savedMagic {
		return nil, errors.Join(err, errors.New("it is of another release"), file.Close())
	}
	dimension := int(binary.LittleEndian.Uint32(head[len(savedMagic):]))
	if dimension < 1 || dimension > snippet.MaxDimension {
		return nil, errors.Join(fmt.Errorf("it has vectors of %d numbers", dimension), file.Close())
	}
	s := &savedVectors{ownedVectors: newOwnedVectors(dimension)}
	s.file = savedFile{&vector.File{File: file}, int64(savedHead)}
	for {
		end, err := s.AddSaved(s.file.File, s.file.end)
		if err != nil {
			break
		}
		s.file.end = end
	}
	s.shift = 64 - bits.Len(uint(2*s.Len()))
	s.places = make([]uint32, 1<<(64-s.shift))
	for i, chunk := range s.Chunks() {
		for row := range chunk.Len() {
			if at, found := s.find(chunk.Stored(row)); !found {
				s.places[at] = uint32(i*vector.LargeChunk+row) + 1
			}
		}
	}
	return s, nil
}

// find returns where a vector is in places, or where it belongs.
func (s *savedVectors) find(number, sum uint64) (at uint64, found bool) {
	const golden = 0x9e3779b97f4a7c15 // the product's first bits depend on all bits
	for at = (number + sum) * golden >> s.shift; s.places[at] != 0; at = (at + 1) % uint64(len(s.places)) {
		chunk, row := s.place(at)
		if n, digest := chunk.Stored(row); n == number && digest == sum {
			return at, true
		}
	}
	return at, false
}

func (s *savedVectors) place(at uint64) (chunk *vector.Chunk, row int) {
	place := int(s.places[at] - 1)
	return s.Chunks()[place/vector.LargeChunk], place % vector.LargeChunk
}

// errNotSaved: reading all vectors from the database is quicker.
var errNotSaved = errors.New("storage: most vectors are not in the file")

// match gives the vectors that the database still has to their owners, and returns those that are not in the file.
func (s *savedVectors) match(c *Cache, v View, coll uint32) (missing []Key, err error) {
	scans, err := v.Digests(coll)
	if err != nil {
		return nil, err
	}
	parts, err := inParallel(c.ctx, scans, func(ctx context.Context, scan Scan[uint64]) (missing []Key, err error) {
		var owner snippet.Owner // of the previous vector
		owned := uint32(vector.Nobody)
		for key, sum := range scan(ctx, &err) {
			if owned == vector.Nobody || key.Owner != owner {
				owner = key.Owner
				s.mu.Lock()
				owned = s.rowsOf(owner).number
				s.mu.Unlock()
			}
			if at, found := s.find(key.Number, sum); found {
				chunk, row := s.place(at)
				chunk.SetOwner(row, owned)
			} else if missing = append(missing, key); len(missing) > s.Len() {
				return nil, errNotSaved
			}
		}
		return missing, err
	})
	return slices.Concat(parts...), err
}

// list makes the lists of the owners' vectors. It returns how many belong to nobody.
func (s *savedVectors) list() (waste int) {
	owners := make([]*ownerRows, len(s.owners))
	for _, rows := range s.of {
		owners[rows.number] = rows
	}
	for i, chunk := range s.Chunks() {
		for row := range chunk.Len() {
			if _, owner := chunk.Snippet(row); owner == vector.Nobody {
				waste++
			} else {
				owners[owner].add(vector.Place{Chunk: i, Row: row})
			}
		}
	}
	return waste
}

// live returns a copy without the vectors that belong to nobody.
func (s *savedVectors) live(c *Cache, coll uint32, load *vectorLoad) (*ownedVectors, error) {
	live := newOwnedVectors(s.dimension)
	buffer := make([]int8, vector.LargeChunk*vector.BytesPerVector(s.dimension))
	for _, chunk := range s.Chunks() {
		bytes := chunk.Read(buffer)
		if bytes == nil {
			return nil, errNotSaved
		}
		for row := range chunk.Len() {
			if _, owner := chunk.Snippet(row); owner != vector.Nobody {
				rows := live.rowsOf(s.owners[owner])
				rows.add(live.Copy(chunk, bytes, row, rows.number))
			}
		}
		if err := c.spill(live, coll, load); err != nil {
			return nil, err
		}
	}
	live.Trim()
	return live, nil
}

// readSaved loads a collection's vectors with the help of its file. Without one that helps, the error is errNotSaved.
func (c *Cache) readSaved(v View, coll uint32, load *vectorLoad) (all *ownedVectors, err error) {
	s, err := openSaved(c.savedPath(coll))
	if err != nil {
		return nil, errNotSaved // there is none yet, or it is of no use
	}
	missing, err := s.match(c, v, coll)
	if err != nil {
		return nil, err
	}
	waste := s.list()
	if len(missing) >= s.Len()-waste {
		return nil, errNotSaved
	}
	if all = s.ownedVectors; wasteful(waste, s.Len()) {
		if all, err = s.live(c, coll, load); err != nil {
			return nil, err
		}
	} else {
		all.waste = waste
	}
	c.fromFile.Add(uint64(s.Len() - waste))
	c.fromDatabase.Add(uint64(len(missing)))
	for some := range slices.Chunk(missing, 64*savedRows) {
		parts, err := inParallel(c.ctx, slices.Collect(slices.Chunk(some, savedRows)),
			func(ctx context.Context, list []Key) (*ownedVectors, error) {
				if err := ctx.Err(); err != nil {
					return nil, err
				}
				return someVectors(v, coll, list)
			})
		if err == nil {
			all, err = joined(append([]*ownedVectors{all}, parts...))
		}
		if err == nil {
			err = c.spill(all, coll, load)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// someVectors reads vectors from the database.
func someVectors(view View, coll uint32, list []Key) (*ownedVectors, error) {
	set := newOwnedVectors(0)
	for _, one := range list {
		v, err := view.Vector(coll, one)
		if err != nil {
			return nil, err
		}
		if v == nil {
			continue // Verify reports it
		}
		if set, err = set.with(one, v); err != nil {
			return nil, err
		}
	}
	set.Trim()
	return set, nil
}

// save appends new vectors to the files until the database is closed.
func (c *Cache) save() {
	tick := time.NewTicker(saveEvery)
	defer tick.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}
		if err := c.saveSome(); err != nil {
			c.saving.Lock()
			c.unsavable = true
			err = errors.Join(err, c.removeFiles()) // nobody would when the disk is full
			c.saving.Unlock()
			c.opts.Log.Warn("can't save the vectors in memory, so they are loaded more slowly after the next start",
				"err", err)
			return
		}
	}
}

// saveSome appends at most saveBytes. It removes the files of deleted collections, and all if they take more than the
// disk has left.
func (c *Cache) saveSome() error {
	c.saving.Lock()
	defer c.saving.Unlock()
	room, err := c.room()
	if err != nil {
		return err
	}
	type unsaved struct {
		set    *vectorSet
		file   savedFile
		chunks []*vector.Chunk
	}
	var list []unsaved
	c.mu.Lock()
	dropped := c.dropped
	c.dropped = slices.DeleteFunc(slices.Clone(dropped), func(coll uint32) bool {
		return c.loads[ownerOf{coll: coll, all: true}] == nil // else it may write the file once more
	})
	for key, set := range c.sets {
		if !room || !key.all || c.loads[key] != nil {
			continue
		}
		chunks, rows := set.Unsaved(), 0
		for _, chunk := range chunks {
			rows += chunk.Len()
		}
		if rows >= savedRows {
			list = append(list, unsaved{set, set.file, chunks})
		}
	}
	c.mu.Unlock()
	for _, coll := range dropped {
		if err := c.removeFile(c.savedPath(coll)); err != nil {
			return err
		}
	}
	left := int64(saveBytes)
	for _, u := range list {
		saved, err := c.append(&u.file, u.set.coll, u.set.dimension, u.chunks, &left)
		if err != nil {
			return err
		}
		c.mu.Lock()
		u.set.file = u.file
		u.set.SetSaved(saved)
		c.mu.Unlock()
	}
	return nil
}

// room reports whether there is room for saveBytes on the disk. If writes need that of the files, it removes them. The
// caller holds c.saving.
func (c *Cache) room() (bool, error) {
	spare, err := c.spareBytes()
	taken := int64(0)
	for _, size := range c.files {
		taken += size
	}
	full := c.opts.OutOfSpace() // a quota isn't in spare
	if err == nil && (full || taken > spare) {
		err = c.removeFiles()
	}
	return !full && !c.unsavable && taken+saveBytes < spare/savedShare, err
}

var errNoRoom = errors.New("storage: no room on the disk for vectors that don't fit into the memory")

// spill moves the full chunks of a set to its file if they don't fit into the memory, as slowly as new vectors. No
// search may use the set yet.
func (c *Cache) spill(set *ownedVectors, coll uint32, load *vectorLoad) error {
	for chunks := set.Unsaved(); load.apart && len(chunks) > 0; chunks = set.Unsaved() {
		load.waits.Do(func() { close(load.slow) })
		left, saved := int64(saveBytes), 0
		c.saving.Lock()
		room, err := c.room()
		if err == nil && !room {
			err = errNoRoom
		}
		if err == nil {
			saved, err = c.append(&set.file, coll, set.dimension, chunks, &left)
		}
		c.saving.Unlock()
		if err != nil {
			return err
		}
		set.SetSaved(saved)
		set.Release(math.MaxInt64)
		select {
		case <-c.ctx.Done():
			return c.ctx.Err()
		case <-time.After(saveEvery * time.Duration(saveBytes-left) / saveBytes):
		}
	}
	return nil
}

// savedFile is the file of a set.
type savedFile struct {
	*vector.File // nil: there is none yet
	end          int64
}

// append adds some chunks to a file, until so many bytes are used up, and returns how many. The caller holds c.saving.
func (c *Cache) append(
	f *savedFile, coll uint32, dimension int, chunks []*vector.Chunk, left *int64,
) (saved int, err error) {
	path := c.savedPath(coll)
	if f.File == nil {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) { // searches may still read it
			return 0, err
		}
		file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return 0, err
		}
		head := binary.LittleEndian.AppendUint32([]byte(savedMagic), uint32(dimension))
		if _, err := file.WriteAt(head, 0); err != nil {
			return 0, errors.Join(err, file.Close())
		}
		f.File, f.end = &vector.File{File: file}, int64(len(head))
	}
	for _, chunk := range chunks {
		if *left <= 0 || c.ctx.Err() != nil {
			break
		}
		end, err := chunk.Save(f.File, f.end)
		if err != nil {
			return 0, err
		}
		*left -= end - f.end
		f.end = end
		saved++
	}
	c.files[path] = f.end
	return saved, nil
}

// removeFiles removes all files, and what is only there from the memory. The caller holds c.saving.
func (c *Cache) removeFiles() error {
	c.mu.Lock()
	for _, set := range c.sets {
		if set.file.File == nil {
			continue
		}
		if chunk, _ := set.Away(); chunk != nil {
			c.remove(set)
		}
		set.Forget()
		_ = set.file.Close() // else it would take space until no search needs it
		set.file = savedFile{}
	}
	c.mu.Unlock()
	for path := range maps.Clone(c.files) {
		if err := c.removeFile(path); err != nil {
			return err
		}
	}
	return nil
}

// RemoveFiles removes the files, which only save time. New ones follow when there is room again.
func (c *Cache) RemoveFiles() error {
	c.saving.Lock()
	defer c.saving.Unlock()
	return c.removeFiles()
}

func (c *Cache) removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	delete(c.files, path)
	return nil
}

// MakeRoom removes the files of a database that is to be opened if the disk has less left than they take: opening it
// needs space.
func MakeRoom(dir string, spareBytes func() (int64, error)) {
	taken := int64(0)
	paths := savedPaths(dir)
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			taken += info.Size()
		}
	}
	if spare, err := spareBytes(); err == nil && taken > spare {
		for _, path := range paths {
			_ = os.Remove(path) // else the start fails for want of space, and says so
		}
	}
}

func savedPaths(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), savedPrefix+"*"+savedSuffix) // the pattern is right
	for i := range names {
		names[i] = filepath.Join(dir, names[i])
	}
	return names
}

// sweep removes the files of all other collections, and notes the sizes of these ones' files.
func (c *Cache) sweep(colls []snippet.Collection) {
	c.saving.Lock()
	defer c.saving.Unlock()
	keep := map[string]bool{}
	for i := range colls {
		keep[c.savedPath(colls[i].ID)] = true
	}
	for _, path := range savedPaths(c.opts.Dir) {
		if info, err := os.Stat(path); err == nil && keep[path] {
			c.files[path] = info.Size()
		} else if err := os.Remove(path); err != nil {
			c.opts.Log.Warn("can't remove saved vectors that nobody needs", "err", err)
		}
	}
}
