package vectorcache

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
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
	fileMagic       = "snipvec3"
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

// writeFiles keeps the files up to date and brings absent collections back, until the cache is closed.
func (c *Cache) writeFiles() {
	for c.awaitFileWork() {
		err := errors.Join(c.writeSome(), c.writeIndexFiles(), c.bringBack())
		c.fileMu.Lock()
		if err != nil && !c.filesPaused() { // the rounds go on, because the database may need the space of the files
			c.retryFiles.extend(time.Now())
			c.opts.Log.Warn("can't write a spill file", "err", err, "retry_in", c.retryFiles.pause)
		}
		c.fileMu.Unlock()
		c.rewriteScattered()
	}
}

// filesPaused reports whether no file may be written, because of a recent error. The caller holds c.fileMu.
func (c *Cache) filesPaused() bool { return time.Now().Before(c.retryFiles.until) }

// awaitFileWork waits for the next round of writeFiles, and returns false if the cache is closed.
func (c *Cache) awaitFileWork() bool {
	select {
	case <-c.ctx.Done():
		return false
	case <-c.fileWork:
		return c.pause(writeInterval) == nil
	case <-time.After(idleInterval):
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
	room, err := c.diskHasRoom(0)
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
	c.dropped = nil
	for key, set := range c.sets {
		if !room || !key.all {
			continue
		}
		// Don't append while a load is running, because the load uses the file. The exception is the first step of a
		// rewrite, which writes to a different file.
		if load := c.loads[key]; set.state == superseded || load != nil && !load.isCopying() {
			continue
		}
		if chunks := set.Unwritten(); rowsIn(chunks) >= minWriteRows {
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
		c.noteFileWork() // a round writes at most writeBytes, so chunks may be left
		c.mu.Lock()
		u.set.file = u.file
		u.set.MarkWritten(written)
		c.spillDownTo(c.residentLimit(), c.now())
		c.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

func rowsIn(chunks []*vector.Chunk) (rows int) {
	for _, chunk := range chunks {
		rows += chunk.Len()
	}
	return rows
}

// diskHasRoom reports whether there is room for writeBytes on the disk. If the database needs the space of the files,
// it removes them. replacedBytes is the size of a file whose space will soon be free. The caller holds c.fileMu.
func (c *Cache) diskHasRoom(replacedBytes int64) (bool, error) {
	spare, err := c.opts.SpareBytes()
	taken := c.fileBytes()
	full := c.opts.OutOfSpace() // spare doesn't reflect quotas
	databaseNeedsSpace := full || taken > spare
	if err == nil && databaseNeedsSpace {
		err = c.removeFiles()
	}
	return !full && !c.filesPaused() && taken+writeBytes < (spare+replacedBytes)/diskShare, err
}

// roomForFiles returns by how much the files can grow before diskHasRoom is false. The caller holds c.fileMu.
func (c *Cache) roomForFiles() int64 {
	spare, err := c.opts.SpareBytes()
	if err != nil || c.filesPaused() || c.opts.OutOfSpace() {
		return 0
	}
	return (spare - diskShare*(c.fileBytes()+writeBytes)) / (diskShare + 1) // the growth also reduces the spare space
}

// fileBytes returns the size of all files. The caller holds c.fileMu.
func (c *Cache) fileBytes() (bytes int64) {
	for _, size := range c.files {
		bytes += size
	}
	return bytes
}

var errNoRoom = errors.New("vectorcache: no room on the disk for vectors that don't fit into the memory")

// spill moves the full chunks of a set to its file if the load has no memory for them, at the pace of
// writeFiles. No search may use the set yet.
func (c *Cache) spill(set *ownedSet, load *load) error {
	for chunks := set.Unwritten(); load.spilled && len(chunks) > 0; chunks = set.Unwritten() {
		left := int64(writeBytes)
		var written int
		c.fileMu.Lock()
		room, err := c.diskHasRoom(load.replacedBytes)
		if err == nil && !room {
			err = errNoRoom
		}
		c.mu.Lock()
		if load.state == abandoned { // its vectors may have been purged
			err = errAbandoned
		}
		c.mu.Unlock()
		if err == nil {
			written, err = c.append(&set.file, load.coll, set.dimension, chunks, &left)
		}
		c.fileMu.Unlock()
		if errors.Is(err, errNoRoom) && set.file.File != nil && rowsIn(chunks) < minWriteRows {
			return nil // the file lacks only its newest rows, which stay in memory as in any cached set
		}
		if err != nil {
			return err
		}
		set.MarkWritten(written)
		set.Spill(math.MaxInt64)
		load.writtenBytes += writeBytes - left
		if load.writtenBytes >= writeBytes {
			c.markSlow(load)
		}
		if err := c.pause(writeTime(writeBytes - left)); err != nil {
			return err
		}
	}
	return nil
}

// writeTime returns the time over which a write of this size should be spread. Throttling the writes keeps the Raft log
// from waiting for the disk.
func writeTime(bytes int64) time.Duration { return writeInterval * time.Duration(bytes) / writeBytes }

// pause waits, and returns an error if the cache is closed.
func (c *Cache) pause(d time.Duration) error {
	select {
	case <-c.ctx.Done():
	case <-time.After(d):
	}
	return c.ctx.Err()
}

// spillFile is the file of a set.
type spillFile struct {
	*vector.File // nil: there is none yet
	end          int64
}

func (f spillFile) damaged() bool { return f.File != nil && f.Damaged() }

// create makes a file without chunks.
func (f *spillFile) create(path string, dimension int) error {
	// An old file is unlinked and not truncated, because searches may still read it.
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	head := binary.LittleEndian.AppendUint32([]byte(fileMagic), uint32(dimension))
	if _, err := file.WriteAt(head, 0); err != nil {
		return errors.Join(err, file.Close())
	}
	*f = spillFile{vector.NewFile(file), int64(len(head))}
	return nil
}

// append writes chunks to the end of a file until left is used up, and returns how many it wrote, also after an error.
// The caller holds c.fileMu.
func (c *Cache) append(
	f *spillFile, coll uint32, dimension int, chunks []*vector.Chunk, left *int64,
) (written int, err error) {
	path := c.spillPath(coll)
	defer func() { c.files[path] = f.end }() // also after an error, so that a partial file is removed like the others
	if f.File == nil {
		if err := f.create(path, dimension); err != nil {
			return 0, err
		}
	}
	for _, chunk := range chunks {
		if *left <= 0 || c.ctx.Err() != nil {
			break
		}
		end, err := chunk.Write(f.File, f.end)
		if err != nil {
			return written, err
		}
		*left -= end - f.end
		f.end = end
		written++
	}
	return written, nil
}

// removeFiles removes all files, and the sets that have spilled rows. The caller holds c.fileMu.
func (c *Cache) removeFiles() error {
	c.mu.Lock()
	for key, load := range c.loads {
		if key.all && c.files[c.spillPath(key.coll)] > 0 { // its set would keep the space of the file
			c.abandon(load)
		}
	}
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
func MakeRoom(dir string, spareBytes int64) {
	var taken int64
	paths := spillPaths(dir)
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			taken += info.Size()
		}
	}
	if taken > spareBytes {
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

// sweep removes the files that none of the given collections needs, and records the collections and their files.
func (c *Cache) sweep(colls []snippet.Collection) {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	keep := map[string]bool{}
	for i := range colls {
		keep[c.spillPath(colls[i].VectorSpace())] = true
		keep[c.indexPath(colls[i].VectorSpace())] = colls[i].Embedded >= uint64(c.opts.ApproximateFrom)
	}
	for _, path := range spillPaths(c.opts.Dir) {
		if info, err := os.Stat(path); err == nil && keep[path] {
			c.files[path] = info.Size()
		} else if err := os.Remove(path); err != nil {
			c.opts.Log.Warn("can't remove a file of deleted vectors", "err", err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range colls {
		a := c.noteAbsent(colls[i].VectorSpace(), colls[i].Dimension, int64(colls[i].Embedded))
		rows := c.files[c.spillPath(a.coll)] / vector.FileBytesPerVector(a.dimension)
		a.fileLife = min(a.vectors, rows) - rows/2
	}
}
