package vectorcache

import "github.com/snipdb/snipdb/storage/internal/vector"

// Until a collection is loaded, each searched owner gets a set of its own. A small owner's set is read from the
// database. That would take too long for an owner with hundreds of thousands of vectors, so a large owner's rows are
// copied from the collection's spill file.

// The costs below are rough estimates. Their unit is the time that the load of a whole collection spends on one row of
// the spill file.
const (
	// storedReadCost is the cost of reading and quantizing one stored vector.
	storedReadCost = 32
	// rowCopyCost is the cost of checking one of an owner's rows and copying it from the spill file.
	rowCopyCost = 2
	// headerRowsPerCost is how many rows' entries in the chunk headers can be scanned at a cost of 1.
	headerRowsPerCost = 4
)

// missingSet is an owner's set that a search needs and the cache lacks, with an estimate of its number of vectors.
type missingSet struct {
	key     setKey
	vectors int64
}

// residentBytes returns the memory of a resident set with some vectors of some owners.
func (r Request) residentBytes(vectors, owners int64) int64 {
	return vectors*vector.BytesPerVector(r.Collection.Dimension) + owners*bytesPerOwner
}

// databaseCost estimates the cost of reading the set's stored vectors.
func (m missingSet) databaseCost() int64 { return m.vectors * storedReadCost }

// fileCost estimates the cost of copying the set from the spill file of a collection with allVectors vectors. The file
// doesn't name the owners, so the load reads the headers of all chunks. It is cheaper than databaseCost for an owner
// with about 1 % of the collection or more.
func (m missingSet) fileCost(allVectors int64) int64 {
	return m.vectors*rowCopyCost + allVectors/headerRowsPerCost
}

// chooseLoads returns the loads that a search should wait for. The result is nil if there is no room for the missing
// sets, so that the search has to read the stored vectors. The caller holds c.mu.
func (c *Cache) chooseLoads(missing []missingSet, r Request) []*load {
	all := setKey{coll: r.Collection.VectorSpace(), all: true}
	whole := c.loads[all]
	if r.Owners == nil {
		if whole == nil {
			whole = c.startLoadIfRoom(all, r.Collection, r.residentBytes(r.Vectors, min(r.OwnerCount, r.Vectors)))
		}
		if whole == nil {
			return nil
		}
		return []*load{whole}
	}
	if whole == nil || whole.abandoned || !whole.quickerThanDatabase(r) {
		return c.startMissing(missing, r)
	}
	// The whole collection is on its way. Owners still get their own sets if that is quicker and there is room.
	allVectors := int64(r.Collection.Embedded)
	var cost int64
	for _, m := range missing {
		cost += min(m.databaseCost(), m.fileCost(allVectors))
	}
	if cost < allVectors {
		if loads := c.startMissing(missing, r); loads != nil {
			return loads
		}
	}
	return []*load{whole}
}

// quickerThanDatabase reports whether the load of a whole collection will probably end before the request's vectors
// could be read from the database.
func (l *load) quickerThanDatabase(r Request) bool {
	if l.withoutFile.Load() {
		return false
	}
	select {
	case <-l.slow:
		return false
	default:
		storedBytes := r.Vectors * 4 * int64(r.Collection.Dimension)
		return storedBytes >= splitBytes && uint64(r.Vectors)*storedReadCost >= r.Collection.Embedded
	}
}

// startMissing returns the loads of the missing sets, and starts the loads that aren't running. It returns nil if there
// is no room for the sets.
func (c *Cache) startMissing(missing []missingSet, r Request) (loads []*load) {
	// A search needs all of its sets, so no load starts unless there is room for all.
	var need int64
	for _, m := range missing {
		if c.loads[m.key] == nil {
			need += r.residentBytes(m.vectors, 1)
		}
	}
	if need > 0 && !c.admitResident(need) {
		return nil
	}
	for _, m := range missing {
		load := c.loads[m.key]
		if load == nil {
			load = c.startLoad(m.key, r.residentBytes(m.vectors, 1), false)
			load.largeOwner = m.fileCost(int64(r.Collection.Embedded)) < m.databaseCost()
		}
		loads = append(loads, load)
	}
	return loads
}
