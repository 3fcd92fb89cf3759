package vectorcache

import "errors"

// errPurged ends a load that began before a purge, and would write deleted vectors to a new spill file.
var errPurged = errors.New("vectorcache: the load began before a purge")

// Purge removes the spill and index files, and ensures that no later file contains a vector that was deleted before the
// call. The cached sets still have rows for such vectors, so each of these sets is loaded again before it is written to
// a new file. Indexes are trained again (indexState.trainedAfter). Meanwhile, searches use the old set if the memory or
// the disk has room for both the old and the new set.
func (c *Cache) Purge() error {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.purges++
	for key, load := range c.loads {
		if key.all { // only whole collections have files
			load.abandoned = true
			load.purged = true
		}
	}
	var stale []*cachedSet
	for key, set := range c.sets {
		// A set with deleted rows would write them to its next file. One that has a file is about to lose it.
		needsReload := set.Deleted() > 0 || set.file.File != nil
		if key.all && needsReload {
			set.superseded = true
			stale = append(stale, set)
		}
	}
	for _, path := range spillPaths(c.opts.Dir) {
		if err := c.removeFile(path); err != nil {
			return err
		}
	}
	for _, set := range stale {
		c.reloadIfNeeded(set)
	}
	return nil
}
