package vectorcache

import (
	"cmp"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The first step of a rewrite is an iterative pre-copy, as in the live migration of a virtual machine. The first round
// copies all rows, and each further round those that were added during the round before. Copying is much quicker than
// committing, so the rounds get shorter. The new set then has few commits to catch up with, which matters because
// searches may have to wait for that.
const (
	// A round with at most lastRoundRows rows is the last, unless it is the first.
	lastRoundRows = vector.ChunkRows
	// maxCopyRounds ends the copy even if the rounds don't get shorter.
	maxCopyRounds = 8
)

// copyByOwner writes the cached set to a new file. Each round writes one owner after the other.
func (c *Cache) copyByOwner(load *load, r *rewritten) (err error) {
	c.mu.Lock()
	old := c.sets[load.setKey]
	if old == nil {
		c.mu.Unlock()
		return errEvicted
	}
	r.dimension = old.dimension
	r.rows = old.vectors()
	c.mu.Unlock()
	if err := c.mayCopy(load, r); err != nil {
		return err
	}
	if err := r.file.create(c.rewritePath(load.coll), r.dimension); err != nil {
		return err
	}

	copier := vector.NewCopier(r.dimension, c.chunkWriter(load, r))
	isLast := false
	for round := 1; !isLast; round++ {
		c.mu.Lock()
		view := old.newest()
		owners := old.ownersWithRowsFrom(copier.Next())
		rows := min(view.RowsFrom(copier.Next()), old.vectors())
		r.owners = old.owners
		r.at = max(old.loadedAt, old.changedAt)
		r.rows = copier.Len() + rows  // an upper bound for mayCopy
		load.missed = missedChanges{} // the view has all commits so far
		isLast = round > 1 && rows <= lastRoundRows || round == maxCopyRounds
		if isLast {
			c.enter(load.cachedSet, lastCopy)
		}
		c.mu.Unlock()

		// The owners keep their order, so the next rewrite reads most of this file sequentially.
		slices.SortFunc(owners, func(a, b ownerRows) int { return cmp.Compare(a.number, b.number) })
		if err := copier.Copy(view, spansInOrder(owners)); err != nil {
			return err
		}
	}
	r.rows = copier.Len()
	if r.deleted, err = copier.Finish(); err != nil {
		return err
	}
	r.index, err = c.moveIndex(old, load, copier)
	return err
}

// ownersWithRowsFrom returns the owners that may have rows from a row on. The result is a copy, because commits change
// the owners.
func (s *ownedSet) ownersWithRowsFrom(row vector.Row) (owners []ownerRows) {
	for _, rows := range s.of {
		if rows.open.To >= row {
			owners = append(owners, *rows)
		}
	}
	return owners
}

// chunkWriter returns a function that appends a chunk to the new file, at a limited rate.
func (c *Cache) chunkWriter(load *load, r *rewritten) func(*vector.Chunk) error {
	lastWrite := time.Now()
	return func(chunk *vector.Chunk) (err error) {
		if err := c.mayCopy(load, r); err != nil {
			return err
		}
		r.addRuns(chunk)
		before := r.file.end
		if r.file.end, err = chunk.Write(r.file.File, before); err != nil {
			return err
		}
		err = c.pause(writeTime(r.file.end-before) - time.Since(lastWrite))
		lastWrite = time.Now()
		return err
	}
}

// moveIndex returns the old set's index for the copied rows, or nil if the new set must encode its own. Without an
// index, approximate searches would read the whole file.
func (c *Cache) moveIndex(old *cachedSet, load *load, copier *vector.Copier) (*vector.Index, error) {
	c.mu.Lock()
	extending := old.extending
	c.mu.Unlock()
	// Only one goroutine may append to the lists. No further extension starts, because the index is frozen.
	if extending != nil {
		<-extending // closing the cache ends the extension too
	}

	c.mu.Lock()
	index := old.movableIndex()
	load.indexState = indexState{
		indexWanted:   old.indexWanted,
		trainedAfter:  old.trainedAfter,
		indexStored:   old.indexStored,
		warnedOfLimit: old.warnedOfLimit,
	}
	c.mu.Unlock()
	if index == nil {
		return nil, nil
	}
	return index.Move(c.ctx, copier)
}

// movableIndex returns the set's index if a rewritten set should take it over, and otherwise nil.
func (s *cachedSet) movableIndex() *vector.Index {
	if s.index == nil || s.index.Kind() == vector.FlatOnly {
		return s.index
	}
	// Lists keep the entries of deleted vectors, and only encoding them again removes these.
	if s.state == superseded || wasteful(s.index.Encoded()-s.vectors(), s.index.Encoded()) {
		return nil
	}
	return s.index
}

// ownerRun is some consecutive rows of one owner.
type ownerRun struct {
	owner snippet.Owner
	rows  int
}

// addRuns records the owners of a chunk's rows.
func (r *rewritten) addRuns(chunk *vector.Chunk) {
	for i := range chunk.Len() {
		number, _ := chunk.Owner(i)
		if len(r.runs) == 0 || r.runs[len(r.runs)-1].owner != r.owners[number] {
			r.runs = append(r.runs, ownerRun{owner: r.owners[number]})
		}
		r.runs[len(r.runs)-1].rows++
	}
}

// mayCopy returns nil if a rewrite may continue, and otherwise the reason why it must stop. The disk must have room for
// the rest of the new file. Enough spare space must also remain that diskHasRoom doesn't delete the spill files, either
// before or after switchFiles.
func (c *Cache) mayCopy(load *load, r *rewritten) error {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	spare, err := c.opts.SpareBytes()
	if err != nil {
		return err
	}
	size := int64(r.rows) * vector.FileBytesPerVector(r.dimension)
	left := size - r.file.end
	growth := max(size-c.files[c.spillPath(load.coll)], 0) // after a purge, c.files lacks the old file
	if c.filesPaused() || c.opts.OutOfSpace() || spare-left < c.fileBytes()+growth+writeBytes {
		return errNoRoom
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stillWanted(load)
}
