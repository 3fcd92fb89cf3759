package vectorcache

import "github.com/snipdb/snipdb/storage/search/vector"

// Until a collection is loaded, each searched owner gets a set of its own. Usually the set is read from the database.
// That would take too long if a search's owners have hundreds of thousands of vectors together, so their sets then
// borrow the rows from the collection's spill file (loadowner.go).

// The costs below are rough estimates. Their unit is the time that the load of a whole collection spends on one row of
// the spill file.
const (
	// storedReadCost is the cost of reading and quantizing one stored vector.
	storedReadCost = 32
	// indexedRowsPerCost is how many rows of the spill file can be indexed at a cost of 1.
	indexedRowsPerCost = 4
)

// earlyScanShare says which borrowers don't wait for the file's index before they read their digests: those with at
// least 1/earlyScanShare of the collection. Their scans take at least as long as the indexing, and would end last.
const earlyScanShare = 16

// missingSet is an owner's set that a search needs and the cache lacks, with an estimate of its number of vectors.
type missingSet struct {
	key     setKey
	vectors int64
}

// slowToRead reports whether some stored vectors take so long to read that waiting for the spill file may pay.
func (r Request) slowToRead(vectors int64) bool {
	return vectors*4*int64(r.Collection.Dimension) >= splitBytes
}

// chooseLoads returns the loads that a search should wait for. The result is nil if there is no room for the missing
// sets, so that the search has to read the stored vectors. The caller holds c.mu.
func (c *Cache) chooseLoads(a *absentee, missing []missingSet, r Request) []*load {
	whole := c.loads[a.setKey]
	if r.Owners == nil {
		a.owners = min(r.OwnerCount, r.Vectors)
		if whole == nil {
			whole = c.startLoadIfRoom(a)
		}
		if whole == nil {
			return nil
		}
		return []*load{whole}
	}
	// After a start, a large search doesn't wait for its collection's turn.
	if whole == nil && c.warming > 0 && r.slowToRead(r.Vectors) {
		whole = c.startWarming(a)
	}
	if whole == nil || whole.state == abandoned {
		return c.startMissing(missing, r, nil)
	}
	// The whole collection is on its way. Owners still get their own sets if that is quicker and there is room.
	mayWait := whole.quickerThanDatabase(r)
	borrowingIsQuicker := whole.lender.mayLend() && uint64(r.Vectors) < r.Collection.Embedded/2
	if mayWait && !borrowingIsQuicker {
		return []*load{whole}
	}
	loads := c.startMissing(missing, r, whole.lender)
	if loads == nil && mayWait {
		return []*load{whole}
	}
	return loads
}

// quickerThanDatabase reports whether the load of a whole collection will probably end before the request's vectors
// could be read from the database.
func (l *load) quickerThanDatabase(r Request) bool {
	hasFile := l.lender.mayLend() || l.state == switched // a rewrite has a file even if it doesn't lend it
	if !hasFile || l.state == writing {
		return false
	}
	return r.slowToRead(r.Vectors) && uint64(r.Vectors)*storedReadCost >= r.Collection.Embedded
}

// worthBorrowing reports whether some vectors should come from the spill file instead of the database. While the file
// is still being indexed, this is the ski rental problem: owners read the database until all of them together have
// spent as much time as the indexing takes. So a single owner's wait is bounded by its own size, and a crowd of owners
// can't starve each other of CPU time.
func (l *lender) worthBorrowing(vectors int64, r Request) bool {
	if !r.slowToRead(vectors) || !l.mayLend() {
		return false
	}
	indexCost := int64(r.Collection.Embedded) / indexedRowsPerCost
	return isClosed(l.offered) || (l.storedReads+vectors)*storedReadCost >= indexCost
}

// startMissing returns the loads of the missing sets, and starts the loads that aren't running. It returns nil if there
// is no room for the sets. from is nil unless the whole collection is being loaded.
func (c *Cache) startMissing(missing []missingSet, r Request, from *lender) (loads []*load) {
	var vectors, owners int64
	for _, m := range missing {
		if c.loads[m.key] == nil {
			vectors += m.vectors
			owners++
		}
	}
	first := ownerReading
	bytesPerVector := vector.BytesPerVector(r.Collection.Dimension)
	borrow := from != nil && from.worthBorrowing(vectors, r)
	if borrow {
		first = ownerBorrowing
		bytesPerVector = vector.BytesPerBorrowedVector
	}
	// A search needs all of its sets, so no load starts unless there is room for all.
	if owners > 0 && !c.admitResident(vectors*bytesPerVector+owners*bytesPerOwner, longResidency) {
		return nil
	}
	if from != nil && !borrow {
		from.storedReads += vectors
	}
	for _, m := range missing {
		load := c.loads[m.key]
		if load == nil {
			load = c.startLoad(m.key, first, m.vectors*bytesPerVector+bytesPerOwner, false)
			if borrow {
				isLarge := uint64(m.vectors)*earlyScanShare >= r.Collection.Embedded
				load.loan = loan{from: from, dimension: r.Collection.Dimension, scansEarly: isLarge}
			}
		}
		loads = append(loads, load)
	}
	return loads
}
