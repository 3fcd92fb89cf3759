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

// The set of a large collection is also in a spill file beside the database: fileMagic, 4 bytes with the dimension,
// and then chunks (vector.File). New chunks are appended in the background. So a start needn't read and quantize all
// stored vectors again, and rows that don't fit into the memory are searched in the file.
//
// A load compares the digest of each vector in the file with the digest in the database. So it doesn't matter how old
// or incomplete the file is: rows that don't match count as deleted, and missing vectors are read from the database.
// RocksDB ignores the file, so it is in no checkpoint.
const (
	fileMagic       = "snipvec2"
	fileHeaderBytes = len(fileMagic) + 4
	filePrefix      = "vectors-"
	fileSuffix      = ".cache"
)

const (
	// writeInterval is how often new chunks are written, and writeBytes how much at a time: slowly enough that the
	// Raft log doesn't wait for the disk.
	writeInterval = time.Second
	writeBytes    = 16 << 20
	// idleInterval is how often the free space and the age of the index files are checked while no vector changes.
	idleInterval = 10 * time.Second
	// minWriteRows is the number of new rows from which they are written.
	minWriteRows = 1024
	// All files together may take 1/diskShare of the disk's spare space.
	diskShare = 2
)

func (c *Cache) spillPath(coll uint32) string {
	return filepath.Join(c.opts.Dir, filePrefix+strconv.FormatUint(uint64(coll), 10)+fileSuffix)
}

// fileContents is a set that is being loaded from a spill file. It finds rows by snippet number and digest.
type fileContents struct {
	*ownedSet
	// slots is a hash table of length 1 << (64 - shift). A slot has a row plus one, or 0 if it is free.
	slots []uint32
	shift int
	mu    sync.Mutex // guards the owners
}

// openSpillFile reads a spill file without the quantized values, up to where a crash may have truncated it.
func openSpillFile(path string) (*fileContents, error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	head := make([]byte, fileHeaderBytes)
	if _, err := file.ReadAt(head, 0); err != nil || string(head[:len(fileMagic)]) != fileMagic {
		return nil, errors.Join(err, errors.New("it is of another release"), file.Close())
	}
	dimension := int(binary.LittleEndian.Uint32(head[len(fileMagic):]))
	if dimension < 1 || dimension > snippet.MaxDimension {
		return nil, errors.Join(fmt.Errorf("it has vectors of %d dimensions", dimension), file.Close())
	}
	s := &fileContents{ownedSet: newOwnedSet(dimension)}
	s.file = spillFile{&vector.File{File: file}, int64(fileHeaderBytes)}
	for {
		end, err := s.AddSpilled(s.file.File, s.file.end)
		if err != nil {
			break // the end of the file, or of its intact part
		}
		s.file.end = end
	}
	s.shift = 64 - bits.Len(uint(2*s.Len()))
	s.slots = make([]uint32, 1<<(64-s.shift))
	for i, chunk := range s.Chunks() {
		for row := range chunk.Len() {
			if at, found := s.find(chunk.Stored(row)); !found {
				s.slots[at] = uint32(vector.RowAt(i, row)) + 1
			}
		}
	}
	return s, nil
}

// find returns the slot that a vector has or would get.
func (s *fileContents) find(number, sum uint64) (at uint64, found bool) {
	const golden = 0x9e3779b97f4a7c15 // the product's high bits depend on all bits
	for at = (number + sum) * golden >> s.shift; s.slots[at] != 0; at = (at + 1) % uint64(len(s.slots)) {
		chunk, row := s.rowIn(at)
		if n, digest := chunk.Stored(row); n == number && digest == sum {
			return at, true
		}
	}
	return at, false
}

// rowIn returns the row in a slot.
func (s *fileContents) rowIn(slot uint64) (*vector.Chunk, int) {
	chunk, i := vector.Row(s.slots[slot] - 1).Split()
	return s.Chunks()[chunk], i
}

// errFileUseless means that reading all vectors from the database is quicker.
var errFileUseless = errors.New("vectorcache: most vectors are not in the file")

// match claims the rows whose vectors the database still has, and returns the vectors that are not in the file.
func (s *fileContents) match(c *Cache, v View, coll uint32) (missing []Key, err error) {
	scans, err := v.Digests(coll)
	if err != nil {
		return nil, err
	}
	parts, err := inParallel(c.ctx, scans, func(ctx context.Context, scan Scan[uint64]) (missing []Key, err error) {
		var owner snippet.Owner // of the previous vector
		var rows *ownerRows
		for key, sum := range scan(ctx, &err) {
			if rows == nil || key.Owner != owner {
				owner = key.Owner
				s.mu.Lock()
				rows = s.rowsOf(owner)
				s.mu.Unlock()
			}
			if at, found := s.find(key.Number, sum); found {
				chunk, row := s.rowIn(at)
				chunk.Claim(row, rows.number)
				continue
			}
			missing = append(missing, key)
			if len(missing) > s.Len() { // readWithFile would give up anyway, so don't collect more
				return nil, errFileUseless
			}
		}
		return missing, err
	})
	return slices.Concat(parts...), err
}

// groupByOwner gives the claimed rows to their owners, and returns their number.
func (s *fileContents) groupByOwner() (claimed int) {
	owners := make([]*ownerRows, len(s.owners))
	for _, rows := range s.of {
		owners[rows.number] = rows
	}
	for i, chunk := range s.Chunks() {
		for row := range chunk.Len() {
			if owner, ok := chunk.Owner(row); ok {
				owners[owner].add(vector.RowAt(i, row))
				claimed++
			}
		}
	}
	return claimed
}

// compact returns a set with only the claimed rows.
func (s *fileContents) compact(c *Cache, coll uint32, load *load) (*ownedSet, error) {
	live := newOwnedSet(s.dimension)
	buffer := make([]int8, vector.ChunkRows*vector.BytesPerVector(s.dimension))
	for _, chunk := range s.Chunks() {
		bytes := chunk.Read(buffer)
		if bytes == nil {
			return nil, errFileUseless
		}
		for row := range chunk.Len() {
			if owner, ok := chunk.Owner(row); ok {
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

// readWithFile loads a collection's vectors with the help of its file. The error is errFileUseless if the file is
// missing or doesn't help.
func (c *Cache) readWithFile(v View, coll uint32, load *load) (all *ownedSet, err error) {
	s, err := openSpillFile(c.spillPath(coll))
	if err != nil {
		return nil, errFileUseless // there is none yet, or it is of no use
	}
	missing, err := s.match(c, v, coll)
	if err != nil {
		return nil, err
	}
	claimed := s.groupByOwner()
	if len(missing) >= claimed { // point reads of the missing vectors would be slower than a full scan
		return nil, errFileUseless
	}
	all = s.ownedSet
	// Without compaction, reloadIfNeeded would find the set wasteful, and load it from the same file again.
	if wasteful(s.Len()-claimed, s.Len()) {
		if all, err = s.compact(c, coll, load); err != nil {
			return nil, err
		}
	}
	c.fromFile.Add(uint64(claimed))
	c.fromDatabase.Add(uint64(len(missing)))
	// The missing vectors are read in batches, so that a set that doesn't fit can spill each before the next.
	batch := max(writeBytes/int(vector.BytesPerVector(s.dimension))/minWriteRows, 1) * minWriteRows
	for some := range slices.Chunk(missing, batch) {
		parts, err := inParallel(c.ctx, slices.Collect(slices.Chunk(some, minWriteRows)),
			func(ctx context.Context, list []Key) (*ownedSet, error) {
				if err := ctx.Err(); err != nil {
					return nil, err
				}
				return readEach(v, coll, list)
			})
		if err == nil {
			all, err = joined(append([]*ownedSet{all}, parts...))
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

// readEach reads some vectors from the database, one by one.
func readEach(view View, coll uint32, list []Key) (*ownedSet, error) {
	set := newOwnedSet(0)
	for _, one := range list {
		v, err := view.Vector(coll, one)
		if err != nil {
			return nil, err
		}
		if v == nil {
			continue // the database is damaged, which its verification reports
		}
		if set, err = set.with(one, v); err != nil {
			return nil, err
		}
	}
	set.Trim()
	return set, nil
}

// writeFiles appends new chunks to the spill files until the cache is closed.
func (c *Cache) writeFiles() {
	for c.awaitFileWork() {
		if err := errors.Join(c.writeSome(), c.writeIndexFiles()); err != nil {
			c.fileMu.Lock()
			c.filesDisabled = true
			err = errors.Join(err, c.removeFiles()) // from now on, nobody would remove them on a full disk
			c.fileMu.Unlock()
			c.opts.Log.Warn("can't write a spill file, so vectors are loaded more slowly after the next start",
				"err", err)
			return
		}
	}
}

// awaitFileWork waits for the next round of writeFiles, and returns false if the cache is closed.
func (c *Cache) awaitFileWork() bool {
	select {
	case <-c.ctx.Done():
		return false
	case <-c.fileWork:
	case <-time.After(idleInterval):
		return true
	}
	select {
	case <-c.ctx.Done():
		return false
	case <-time.After(writeInterval):
		return true
	}
}

// noteFileWork makes writeFiles run another round soon. It doesn't block.
func (c *Cache) noteFileWork() {
	select {
	case c.fileWork <- struct{}{}:
	default:
	}
}

// writeSome appends at most writeBytes. It removes the files of deleted collections, and all files if they take more
// space than the disk has left.
func (c *Cache) writeSome() error {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	room, err := c.diskHasRoom()
	if err != nil {
		return err
	}
	type unwritten struct {
		set    *cachedSet
		file   spillFile
		chunks []*vector.Chunk
	}
	var list []unwritten
	c.mu.Lock()
	dropped := c.dropped
	c.dropped = slices.DeleteFunc(slices.Clone(dropped), func(coll uint32) bool {
		return c.loads[setKey{coll: coll, all: true}] == nil // a running load may write the file again
	})
	for key, set := range c.sets {
		if !room || !key.all {
			continue
		}
		// A purged set has deleted vectors, which must not reach the disk. And a running load uses the file itself.
		if set.purged || c.loads[key] != nil {
			continue
		}
		chunks := set.Unwritten()
		rows := 0
		for _, chunk := range chunks {
			rows += chunk.Len()
		}
		if rows >= minWriteRows {
			list = append(list, unwritten{set, set.file, chunks})
		}
	}
	c.mu.Unlock()
	for _, coll := range dropped {
		if err := errors.Join(c.removeFile(c.spillPath(coll)), c.removeFile(c.indexPath(coll))); err != nil {
			return err
		}
	}
	left := int64(writeBytes)
	for _, u := range list {
		written, err := c.append(&u.file, u.set.coll, u.set.dimension, u.chunks, &left)
		if err != nil {
			return err
		}
		c.noteFileWork() // a round writes at most writeBytes, so chunks may be left
		c.mu.Lock()
		u.set.file = u.file
		u.set.MarkWritten(written)
		c.spillDownTo(c.residentLimit(), c.now())
		c.mu.Unlock()
	}
	return nil
}

// diskHasRoom reports whether there is room for writeBytes on the disk. If the database needs the space of the files,
// it removes them. The caller holds c.fileMu.
func (c *Cache) diskHasRoom() (bool, error) {
	spare, err := c.opts.SpareBytes()
	var taken int64
	for _, size := range c.files {
		taken += size
	}
	full := c.opts.OutOfSpace() // spare doesn't reflect quotas
	databaseNeedsSpace := full || taken > spare
	if err == nil && databaseNeedsSpace {
		err = c.removeFiles()
	}
	return !full && !c.filesDisabled && taken+writeBytes < spare/diskShare, err
}

var errNoRoom = errors.New("vectorcache: no room on the disk for vectors that don't fit into the memory")

// spill moves the full chunks of a set to its file if the load has no memory for them, at the pace of
// writeFiles. No search may use the set yet.
func (c *Cache) spill(set *ownedSet, coll uint32, load *load) error {
	for chunks := set.Unwritten(); load.spilled && len(chunks) > 0; chunks = set.Unwritten() {
		load.markSlow.Do(func() { close(load.slow) })
		left := int64(writeBytes)
		var written int
		c.fileMu.Lock()
		room, err := c.diskHasRoom()
		if err == nil && !room {
			err = errNoRoom
		}
		if load.purged {
			err = errPurged
		}
		if err == nil {
			written, err = c.append(&set.file, coll, set.dimension, chunks, &left)
		}
		c.fileMu.Unlock()
		if err != nil {
			return err
		}
		set.MarkWritten(written)
		set.Spill(math.MaxInt64)
		select {
		case <-c.ctx.Done():
			return c.ctx.Err()
		case <-time.After(writeInterval * time.Duration(writeBytes-left) / writeBytes):
		}
	}
	return nil
}

// spillFile is the file of a set.
type spillFile struct {
	*vector.File // nil: there is none yet
	end          int64
}

func (f spillFile) damaged() bool { return f.File != nil && f.Damaged() }

// append writes chunks to the end of a file until left is used up, and returns how many it wrote. The caller holds
// c.fileMu.
func (c *Cache) append(
	f *spillFile, coll uint32, dimension int, chunks []*vector.Chunk, left *int64,
) (written int, err error) {
	path := c.spillPath(coll)
	if f.File == nil {
		// An old file is unlinked and not truncated, because searches may still read it.
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return 0, err
		}
		file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return 0, err
		}
		head := binary.LittleEndian.AppendUint32([]byte(fileMagic), uint32(dimension))
		if _, err := file.WriteAt(head, 0); err != nil {
			return 0, errors.Join(err, file.Close())
		}
		f.File = &vector.File{File: file}
		f.end = int64(len(head))
	}
	for _, chunk := range chunks {
		if *left <= 0 || c.ctx.Err() != nil {
			break
		}
		end, err := chunk.Write(f.File, f.end)
		if err != nil {
			return 0, err
		}
		*left -= end - f.end
		f.end = end
		written++
	}
	c.files[path] = f.end
	return written, nil
}

// removeFiles removes all files, and the sets that have spilled rows. The caller holds c.fileMu.
func (c *Cache) removeFiles() error {
	c.mu.Lock()
	for _, set := range c.sets {
		if set.file.File == nil {
			continue
		}
		if chunk, _ := set.NextSpilled(); chunk != nil {
			c.remove(set)
		}
		set.ForgetFile()
		_ = set.file.Discard() // if that fails, the space is freed when the last search has ended
		set.file = spillFile{}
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
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	return c.removeFiles()
}

func (c *Cache) removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	delete(c.files, path)
	return nil
}

// MakeRoom removes the files in a database's directory if they take more than the disk's spare space. It is called
// before the database is opened, which needs space.
func MakeRoom(dir string, spareBytes func() (int64, error)) {
	var taken int64
	paths := spillPaths(dir)
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			taken += info.Size()
		}
	}
	if spare, err := spareBytes(); err == nil && taken > spare {
		for _, path := range paths {
			_ = os.Remove(path) // if that fails, opening the database reports the lack of space
		}
	}
}

func spillPaths(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), filePrefix+"*"+fileSuffix) // the pattern is valid
	for i := range names {
		names[i] = filepath.Join(dir, names[i])
	}
	return names
}

// sweep removes the files of all collections but the given ones, and records the sizes of the remaining files.
func (c *Cache) sweep(colls []snippet.Collection) {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	keep := map[string]bool{}
	for i := range colls {
		keep[c.spillPath(colls[i].VectorSpace())] = true
		keep[c.indexPath(colls[i].VectorSpace())] = true
	}
	for _, path := range spillPaths(c.opts.Dir) {
		if info, err := os.Stat(path); err == nil && keep[path] {
			c.files[path] = info.Size()
		} else if err := os.Remove(path); err != nil {
			c.opts.Log.Warn("can't remove the spill file of a deleted collection", "err", err)
		}
	}
}
