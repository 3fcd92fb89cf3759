package vectorcache

import (
	"errors"
	"os"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// New rows are appended to the spill file as they arrive. So an owner's documents end up scattered over the file, and a
// search of that owner needs one disk read for each document. A rewrite clusters the file by owner, and leaves out the
// deleted rows. It is a load whose source is the cached set, and has three steps:
//
//  1. copyByOwner writes a new file. That may take minutes, and needs little memory. The old set goes on
//     serving searches and taking commits.
//  2. switchFiles puts the new file in the place of the old one, and reserves the memory for the new set.
//  3. openRewritten makes the new set from the headers of the file's chunks, which takes seconds. The load then catches
//     up with the commits, like any other.
const (
	// A file is rewritten once it has one extra span (see ownedSet.extraSpans) for every rowsPerExtraSpan rows, and at
	// least minExtraSpans in all. This bounds the write amplification: a changed vector adds at most one span, so it
	// causes at most rowsPerExtraSpan rows to be rewritten.
	rowsPerExtraSpan = 64
	minExtraSpans    = 256
	// unsearchedRowsPerExtraSpan replaces rowsPerExtraSpan while no search names owners, as during an import. Rewrites
	// are then half as frequent, but the first search of a large owner still finds most of the file sorted.
	unsearchedRowsPerExtraSpan = 32
	// rewriteRetry is how long to wait before retrying a failed rewrite. The usual cause is a lack of disk space.
	rewriteRetry = 10 * time.Minute
)

var errEvicted = errors.New("vectorcache: the vectors were evicted meanwhile")

// rewritePath returns the temporary path of the file that a rewrite writes. The name matches the pattern of spillPaths,
// so code that removes all spill files removes this file too.
func (c *Cache) rewritePath(coll uint32) string {
	return strings.TrimSuffix(c.spillPath(coll), fileSuffix) + ".new" + fileSuffix
}

// needsSorting reports whether a rewrite should start because the owners' spilled rows have an extra span for every
// rowsPerSpan rows.
func (s *cachedSet) needsSorting(rowsPerSpan int) bool {
	// A rewrite would cancel the build of an index, so under steady writes the index might never be finished.
	if building := s.stopIndexing != nil && s.extending == nil; building {
		return false
	}
	if s.SpilledChunks() == 0 || s.state == pagingIn {
		return false
	}
	return s.extraSpansIn(s.SpilledChunks()) >= max(s.Len()/rowsPerSpan, minExtraSpans)
}

// rewriteScattered starts one rewrite that no search has asked for. To leave the disk to more urgent work, it does
// nothing while any collection is being loaded or rewritten.
func (c *Cache) rewriteScattered() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.warming > 0 { // the remaining loads and the builds of indexes go first
		return
	}
	for key := range c.loads {
		if key.all {
			return
		}
	}
	for key, set := range c.sets {
		if key.all && set.needsSorting(unsearchedRowsPerExtraSpan) && c.startRewrite(set) {
			return
		}
	}
}

// startRewrite starts to rewrite the file of a set with spilled rows, or returns false. The caller holds c.mu.
func (c *Cache) startRewrite(set *cachedSet) bool {
	if !set.inCache() || c.loads[set.setKey] != nil || c.ctx.Err() != nil {
		return false
	}
	if set.SpilledChunks() == 0 || c.now().Before(set.retryRewriteAt) {
		return false
	}
	c.startLoad(set.setKey, copying, 0, true)
	return true
}

// rewritten is a new spill file, together with the other data that is needed to make a set from it.
type rewritten struct {
	file      spillFile
	dimension int
	rows      int
	// deleted has the rows of the file whose vectors were deleted during the copy, in ascending order.
	deleted []vector.Row
	// owners are the old set's owners by number.
	owners []snippet.Owner
	// runs has the owners of the file's rows, run-length encoded in file order.
	runs []ownerRun
	// at is the log index whose state the file reflects.
	at uint64
	// index is the old set's approximate index, moved to the rows of the new file, or nil.
	index *vector.Index
	// lend says that owners may borrow the new file until the new set is installed.
	lend bool
}

// rewrite runs the three steps of a rewrite. It returns the new set, and the log index whose state that set reflects.
func (c *Cache) rewrite(load *load) (*ownedSet, uint64, error) {
	began := time.Now()
	var r rewritten
	err := c.copyByOwner(load, &r)
	if err == nil {
		err = c.switchFiles(load, &r)
	}
	if err != nil {
		c.giveUpRewrite(load.setKey, &r, err)
		return nil, 0, err
	}
	c.opts.Log.Info("sorted the vectors on disk by owner", "vectors", r.rows-len(r.deleted), "bytes", r.file.end,
		"took", time.Since(began).Round(time.Millisecond))
	set, err := openRewritten(&r, load.lender)
	if err != nil {
		return nil, 0, errStartOver
	}
	load.index = r.index
	return set, r.at, nil
}

// stillWanted returns nil if a rewrite is still useful, and otherwise the reason why it isn't. The caller holds c.mu.
func (c *Cache) stillWanted(load *load) error {
	switch {
	case load.state == abandoned:
		return errAbandoned
	case c.sets[load.setKey] == nil: // the rewrite would keep the set's memory from being freed
		return errEvicted
	}
	return nil
}

// switchFiles makes the new file the collection's spill file. Searches can still read the old file, which stays open.
func (c *Cache) switchFiles(load *load, r *rewritten) error {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.stillWanted(load); err != nil {
		return err
	}
	// Remove the old file first. If a rename replaces a file, ext4 first flushes the whole new file to the disk.
	path := c.spillPath(load.coll)
	if err := c.removeFile(path); err != nil {
		return err
	}
	if err := os.Rename(c.rewritePath(load.coll), path); err != nil {
		return err
	}
	c.files[path] = r.file.end
	old := c.sets[load.setKey]
	c.enter(old, superseded)
	c.enter(load.cachedSet, switched)
	load.replacedBytes = old.file.end
	load.searched = old.searched
	load.bytes = int64(r.rows)*vector.BytesPerSpilledVector + int64(min(len(r.runs), len(r.owners)))*bytesPerOwner
	if r.index != nil {
		load.sharedBytes = min(r.index.Bytes(), old.indexBytes())
		load.bytes += r.index.Bytes() - load.sharedBytes
	}
	c.addUsed(load.bytes)
	c.spillDownTo(c.loadLimit(), c.now())
	// Owners need the new file if the old set has to go, now or after a few more commits (shrink). Lending takes a
	// fileIndex, which is worth its memory only if the set was searched lately.
	r.lend = c.used > c.loadLimit() && old.searched.After(c.now().Add(-minResidency))
	// If both sets don't fit into memory, the old set is removed now. Until the new set is installed, searches of the
	// whole collection wait, and most searched owners get sets of their own (chooseLoads).
	if c.used > c.opts.LimitBytes {
		c.remove(old)
	}
	if !r.lend {
		load.lender.offer(nil)
	}
	return nil
}

// giveUpRewrite removes the new file of a rewrite that has ended with an error.
func (c *Cache) giveUpRewrite(key setKey, r *rewritten, err error) {
	if r.file.File != nil {
		// If this fails, the next start removes the file.
		_ = errors.Join(r.file.Discard(), os.Remove(c.rewritePath(key.coll)))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.sets[key]; old != nil && !errors.Is(err, errAbandoned) && c.ctx.Err() == nil {
		old.retryRewriteAt = c.now().Add(rewriteRetry)
		c.opts.Log.Warn("can't sort the vectors on disk by owner, so searches read more", "err", err)
	}
}

// openRewritten makes the set of a new file, and offers the file to owners if they need it.
func openRewritten(r *rewritten, to *lender) (*ownedSet, error) {
	set := newOwnedSet(r.dimension)
	set.file = r.file
	var all [][]uint64
	for at := int64(fileHeaderBytes); at < r.file.end; {
		digests, end, err := set.AddSpilled(r.file.File, at)
		if err != nil {
			return nil, err
		}
		at = end
		if r.lend {
			all = append(all, digests)
		}
	}
	if r.lend {
		to.offer(newFileIndex(set, all))
	}
	// All chunks but the last have vector.ChunkRows rows, so the rows are numbered without gaps.
	var row vector.Row
	deleted := r.deleted
	for _, run := range r.runs {
		rows := set.rowsOf(run.owner)
		for range run.rows {
			if len(deleted) > 0 && deleted[0] == row {
				deleted = deleted[1:] // no view sees an unclaimed row
			} else {
				chunk, i := row.Split()
				set.Chunks()[chunk].Claim(i, rows.number)
			}
			set.addRow(rows, row) // also if it is deleted, because a gap would count as an extra span
			row++
		}
	}
	return set, nil
}
