package vectorcache

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
)

// What is expensive about an approximate index is also in an index file: the centroids, the calibration, and the lists
// of each vector (vector.Assignments). Vectors are matched by number and digest, so the file may be of any age. Its
// name is like a spill file's, so it counts against the same disk space, and whatever removes all spill files removes
// it too.

// An index file is written again when one in rewriteShare vectors has changed, and rewriteAfter after any change. If
// there is no index to write by then, it is removed, so that deleted vectors don't stay in it.
const (
	rewriteShare = 8
	rewriteAfter = 10 * time.Minute
)

// unstoredChanges counts the changes of a collection's vectors that its index file lacks.
type unstoredChanges struct {
	count int
	since time.Time
}

func (c *Cache) indexPath(coll uint32) string {
	return filepath.Join(c.opts.Dir, filePrefix+strconv.FormatUint(uint64(coll), 10)+".index"+fileSuffix)
}

// noteChange counts a change of a vector. The caller holds c.mu.
func (c *Cache) noteChange(coll uint32) {
	if c.unstored[coll] == nil {
		c.unstored[coll] = &unstoredChanges{since: c.now()}
	}
	c.unstored[coll].count++
	c.noteFileWork()
}

// readIndexFile returns what a collection's index file has, or nil if there is none that is of use for a view.
func (c *Cache) readIndexFile(coll uint32, rows *vector.View, vectors int) (stored *vector.Assignments) {
	data, err := os.ReadFile(c.indexPath(coll))
	if err == nil {
		stored, err = vector.DecodeAssignments(data, rows, vectors)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		c.opts.Log.Info("can't use the stored approximate index, so it is built again", "err", err)
	}
	return stored
}

// writeIndexFiles writes the index files that are due, and removes those that are overdue.
func (c *Cache) writeIndexFiles() error {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	room, err := c.diskHasRoom(0)
	if err != nil {
		return err
	}
	due := map[uint32]func() *vector.Assignments{} // nil: remove the file
	c.mu.Lock()
	for coll, changes := range c.unstored {
		if c.now().Sub(changes.since) >= rewriteAfter {
			due[coll] = nil
		}
	}
	for key, set := range c.sets {
		storable := set.index != nil && set.trainedAfter == c.purges // see indexState.trainedAfter
		if !room || !storable || set.index.Kind() == vector.FlatOnly {
			continue
		}
		_, overdue := due[key.coll]
		changes := c.unstored[key.coll]
		hasFile := set.indexStored && c.files[c.indexPath(key.coll)] != 0
		manyChanges := changes != nil && changes.count >= set.vectors()/rewriteShare
		if overdue || !hasFile || manyChanges {
			// Collecting the assignments walks the whole index, so it waits until c.mu is released.
			index := set.index
			view := set.newest()
			due[key.coll] = func() *vector.Assignments { return index.Assignments(view) }
			set.indexStored = true
		}
	}
	for coll := range due {
		delete(c.unstored, coll)
	}
	c.mu.Unlock()
	for coll, assignments := range due {
		path := c.indexPath(coll)
		if err := c.removeFile(path); err != nil {
			return err
		}
		if assignments != nil {
			data := assignments().Encode()
			c.files[path] = int64(len(data))
			if err := os.WriteFile(path, data, 0o640); err != nil {
				return errors.Join(err, c.removeFile(path)) // a later round writes the missing file
			}
		}
	}
	return nil
}
