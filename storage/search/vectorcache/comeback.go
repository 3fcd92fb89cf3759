package vectorcache

import (
	"errors"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A collection's set may be absent for lack of memory or disk space, or after a damaged file or a failed load. A search
// among owners doesn't load the whole collection, so the goroutine that writes the files brings the set back once there
// is room. The callers of the unexported methods hold Cache.mu, unless a method locks it itself.

// absentee is what the cache knows of a collection while its set is absent. It is kept when the set is back.
type absentee struct {
	setKey
	dimension int
	// vectors is an upper bound. owners may be too low, down to 0: a load that finds more owners corrects the number,
	// whereas too high a number would prevent that load.
	vectors, owners int64
	searched        time.Time
	// fileLife is the number of further changes after which half of the rows in the spill file may be deleted.
	fileLife int64
	// lacksDisk says that the disk has no room for the spill file, or that a load has just failed to write the file.
	lacksDisk bool
	// retry delays the next return, so that a set that keeps failing or leaving isn't loaded all the time.
	retry backoff
}

func (a *absentee) residentBytes() int64 {
	return a.vectors*vector.BytesPerVector(a.dimension) + a.owners*bytesPerOwner
}

// spilledBytes returns the memory that the set needs if its rows stay in the file, including a buffer for writing that.
func (a *absentee) spilledBytes() int64 {
	inFile := a.vectors * (vector.BytesPerVector(a.dimension) - vector.BytesPerSpilledVector)
	return a.residentBytes() - inFile + min(inFile>>Splits, writeBytes)
}

func (a *absentee) fileBytes() int64 { return a.vectors * vector.FileBytesPerVector(a.dimension) }

// backoff is an exponential backoff from minPause to maxPause. It starts over after maxPause without an attempt.
type backoff struct {
	until time.Time
	pause time.Duration
}

const (
	minPause = 5 * time.Second
	maxPause = 5 * time.Minute
)

func (b *backoff) extend(now time.Time) {
	if now.Sub(b.until) > maxPause {
		b.pause = 0
	}
	b.pause = min(max(2*b.pause, minPause), maxPause)
	b.until = now.Add(b.pause)
}

// noteAbsent records the size of a collection that has no set.
func (c *Cache) noteAbsent(coll uint32, dimension int, vectors int64) *absentee {
	a := c.absentees[coll]
	if a == nil {
		a = &absentee{coll: coll, all: true}
		c.absentees[coll] = a
	}
	a.dimension = dimension
	a.vectors = vectors
	return a
}

// noteLeft is called when a collection's set leaves the cache.
func (c *Cache) noteLeft(set *cachedSet) {
	a := c.noteAbsent(set.coll, set.dimension, int64(set.vectors()))
	a.owners = int64(max(len(set.of)-set.Deleted(), 0)) // each deleted vector may have been its owner's last
	a.searched = set.searched
	a.lacksDisk = false
	a.fileLife = int64(set.Len()/2 - set.Deleted())
	if set.file.File == nil || set.file.damaged() {
		a.fileLife = 0
	}
	c.noteFileWork()
}

// noteTooLarge is called after noteLeft if a set didn't fit at the end of its load. The cause may be the deleted rows
// of its file. If the set fits without them, the file goes, because the next load would otherwise fail in the same way.
func (c *Cache) noteTooLarge(set *cachedSet) {
	a := c.absentees[set.coll]
	a.owners = int64(len(set.of)) // a load finds only the owners that have vectors
	if set.Deleted() > 0 && c.used+a.spilledBytes() <= c.loadLimit() {
		a.fileLife = 0
	}
}

// count records a change of an absent collection. Without the set, a new vector can't be told from a replaced one, so
// it counts as both.
func (a *absentee) count(change Change) {
	a.fileLife--
	if change.Vector == nil {
		a.owners = max(a.owners-1, 0)
		return
	}
	a.vectors++
	a.dimension = change.Vector.Dimension()
}

// bringBack removes the spill files whose vectors have gone, and starts to load one absent collection if there is room.
func (c *Cache) bringBack() (err error) {
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	diskRoom := c.roomForFiles()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.warming > 0 || c.ctx.Err() != nil { // Warm has yet to use the files, now or after the next start
		return nil
	}
	var waiting []*absentee
	mayLoad := true
	for _, a := range c.absentees {
		set := c.sets[a.setKey]
		if c.loads[a.setKey] != nil {
			mayLoad = mayLoad && set != nil // two loads could each take the disk space that the other needs
			continue
		}
		if set != nil && set.file.File != nil && set.Len() > 0 { // a rewrite may leave a file without rows
			continue
		}
		path := c.spillPath(a.coll)
		if _, hasFile := c.files[path]; hasFile && (set != nil || a.fileLife <= 0) {
			err = errors.Join(err, c.removeFile(path))
		}
		if set != nil || a.vectors == 0 {
			continue
		}
		backsOff := c.now().Before(a.retry.until)
		growth := a.fileBytes() - c.files[path]
		switch {
		case max(growth, 0) < diskRoom:
			a.lacksDisk = a.lacksDisk && backsOff
		case c.files[path] > 0 && growth < minWriteRows*vector.FileBytesPerVector(a.dimension):
			// The file is as complete as that of a cached set, so the load probably needn't write.
		default:
			c.noteLackOfDisk(a, errNoRoom)
		}
		if !backsOff {
			waiting = append(waiting, a)
		}
	}
	if mayLoad && len(waiting) > 0 {
		c.startReturn(waiting)
	}
	return err
}

// startReturn starts to load the most recently searched of some collections for which there is room.
func (c *Cache) startReturn(waiting []*absentee) {
	slices.SortFunc(waiting, func(a, b *absentee) int { return b.searched.Compare(a.searched) })
	reclaimable := c.reclaimableBytes(c.givesWayToReturn)
	for _, a := range waiting {
		// An idle collection takes only free memory. Otherwise it would displace the set that has evicted it.
		var extra int64
		if c.inUse(a.searched, a.vectors, longResidency) {
			extra = reclaimable
		}
		if c.startWhole(a, extra) != nil {
			a.retry.extend(c.now())
			c.opts.Log.Info("loading a collection's vectors again", "vectors", a.vectors)
			return
		}
	}
}

// startWhole starts the load of an absent collection, or returns nil if there is no room. Beside the free memory, it
// may take extra bytes, which must be reclaimable.
func (c *Cache) startWhole(a *absentee, extra int64) *load {
	free := c.loadLimit() - c.used
	need := a.residentBytes()
	mayBeResident := need <= free+extra && c.mayBeResident(need)
	mayBeSpilled := a.spilledBytes() <= free+extra && !a.lacksDisk
	if !mayBeResident && !mayBeSpilled || c.ctx.Err() != nil {
		return nil
	}
	spilled := mayBeSpilled && (need > free || !mayBeResident) // a spilled set displaces less
	if spilled {
		need = a.spilledBytes()
	}
	c.spillDownTo(c.loadLimit()-need, c.now())
	c.evictDownTo(c.loadLimit()-need, c.givesWayToReturn)
	load := c.startLoad(a.setKey, loading, need, spilled)
	load.searched = a.searched
	return load
}

// noteLackOfDisk records that a collection's spill file can't be written, and logs that once.
func (c *Cache) noteLackOfDisk(a *absentee, cause error) {
	if !a.lacksDisk {
		c.opts.Log.Warn("can't write the spill file of a collection that isn't in memory, so its searches read more",
			"bytes", a.fileBytes(), "err", cause)
	}
	a.lacksDisk = true
}

// LackDisk returns the sizes of the spill files that can't be written, by collection name. It has only the collections
// that are absent for that reason.
func (c *Cache) LackDisk(colls []snippet.Collection) map[string]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	sizes := map[string]uint64{}
	for i := range colls {
		a := c.absentees[colls[i].VectorSpace()]
		if a != nil && a.lacksDisk && !c.cachedOrLoading(a.setKey) && a.spilledBytes() <= c.loadLimit() {
			sizes[colls[i].Name] = uint64(a.fileBytes())
		}
	}
	return sizes
}
