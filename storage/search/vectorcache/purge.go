package vectorcache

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
			c.abandon(load)
		}
	}
	var stale []*cachedSet
	for key, set := range c.sets {
		// A set with deleted rows would write them to its next file. One that has a file is about to lose it.
		needsReload := set.Deleted() > 0 || set.file.File != nil
		if key.all && needsReload {
			c.enter(set, superseded)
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
