package vectorcache

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The load of a whole collection first indexes the spill file, and then spends much longer on checking all rows against
// the database. Meanwhile, it lends the file to the loads of large owners. Such a load checks only its owner's rows,
// and leaves them in the file (vector.Set.Borrow). So many owners can load at once, in little memory.

// lender is what the load of a whole collection shares with the loads of its owners.
type lender struct {
	// offered is closed when index is first set. index is nil if the load has no file to lend.
	offered chan struct{}
	once    sync.Once
	index   atomic.Pointer[fileIndex]
	// storedReads counts the vectors that owners have read from the database instead. Cache.mu guards it.
	storedReads int64
}

// loan is what the load of an owner needs to borrow a file. It is zero if the load reads the database.
type loan struct {
	from      *lender
	dimension int
	// scansEarly lets the load read its owner's digests while the file is being indexed.
	scansEarly bool
}

func newLender() *lender { return &lender{offered: make(chan struct{})} }

// offer sets or replaces the file that owners may borrow. nil means that there is none.
func (l *lender) offer(index *fileIndex) {
	l.index.Store(index)
	l.once.Do(func() { close(l.offered) })
}

// awaitOffer waits until the file is indexed, or until it is known that there is no file. The error is ctx's.
func (l *lender) awaitOffer(ctx context.Context) error {
	select {
	case <-l.offered:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// intactFile returns the offered file, or nil if there is none or if it is damaged.
func (l *lender) intactFile() *fileIndex {
	if index := l.index.Load(); index != nil && !index.source.Damaged() {
		return index
	}
	return nil
}

// mayLend reports whether there is a file to borrow, or may soon be one.
func (l *lender) mayLend() bool { return !isClosed(l.offered) || l.intactFile() != nil }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// maxBorrowerWait bounds awaitBorrowers. After this time, a search with the default timeout has given up.
const maxBorrowerWait = 10 * time.Second

// awaitBorrowers leaves the CPUs to the owners' loads that have queued up while the file was being indexed, because
// their searches have already used up part of their time. Later borrowers aren't awaited, so that a stream of searches
// can't starve the collection's load.
func (c *Cache) awaitBorrowers(from *lender) {
	var borrowers []*load
	c.mu.Lock()
	for _, load := range c.loads {
		if load.loan.from == from {
			borrowers = append(borrowers, load)
		}
	}
	slices.SortFunc(borrowers, func(a, b *load) int { return cmp.Compare(a.bytes, b.bytes) })
	c.mu.Unlock()
	// Each borrower uses one CPU, so waiting for the largest few would leave the other CPUs idle.
	tooFew := runtime.GOMAXPROCS(0) - 1
	borrowers = borrowers[:max(len(borrowers)-tooFew, 0)]

	ctx, cancel := context.WithTimeout(c.ctx, maxBorrowerWait)
	defer cancel()
	for _, load := range borrowers {
		_ = load.await(ctx) // the borrower's own searches get its error
	}
}

// borrowOwner loads one owner's vectors from the file of load.loan.from. The error is errFileUseless if the caller
// should read the stored vectors instead. The memory for those is then reserved.
func (c *Cache) borrowOwner(ctx context.Context, v View, load *load) (*ownedSet, error) {
	// All borrowers need the file's index, and one goroutine builds it. A crowd of scans would leave that goroutine
	// little CPU time, so only the longest scans run beside it.
	if !load.loan.scansEarly {
		if err := load.loan.from.awaitOffer(ctx); err != nil {
			return nil, err
		}
	}
	stored, err := ownerDigests(ctx, v, load.setKey)
	if err != nil {
		return nil, err
	}
	if err := load.loan.from.awaitOffer(ctx); err != nil {
		return nil, err
	}
	var rows []vector.Row
	var missing []Key
	index := load.loan.from.intactFile()
	if index != nil {
		rows, missing = index.findAll(load.owner, stored)
	}
	if len(missing) >= len(rows) { // point reads of the missing vectors would be slower than a scan
		rows = nil
	}
	if !c.reserveForOwner(load, int64(len(rows)), int64(len(stored)-len(rows))) {
		return nil, errAbandoned
	}
	if rows == nil {
		return nil, errFileUseless
	}

	resident, err := readMissing(ctx, v, load.coll, missing)
	if err != nil {
		return nil, err
	}
	c.fromFile.Add(uint64(len(rows)))
	c.fromDatabase.Add(uint64(len(missing)))
	return joined(append([]*ownedSet{borrowedSet(index, load.owner, rows)}, resident...))
}

// storedDigest identifies a stored vector by its snippet number and its XXH64.
type storedDigest struct{ number, digest uint64 }

// ownerDigests returns the digests of an owner's stored vectors.
func ownerDigests(ctx context.Context, v View, key setKey) (stored []storedDigest, err error) {
	scans, err := v.Digests(key.coll, &key.owner)
	if err != nil {
		return nil, err
	}
	for _, scan := range scans {
		for at, digest := range scan(ctx, &err) {
			stored = append(stored, storedDigest{at.Number, digest})
		}
		if err != nil {
			return nil, err
		}
	}
	return stored, ctx.Err()
}

// findAll returns the rows that hold an owner's vectors, and the keys of the vectors that the file lacks.
func (x *fileIndex) findAll(owner snippet.Owner, stored []storedDigest) (rows []vector.Row, missing []Key) {
	var next vector.Row
	for _, one := range stored {
		if row, found := x.find(one.number, one.digest, next); found {
			rows = append(rows, row)
			next = row + 1
		} else {
			missing = append(missing, Key{Owner: owner, Number: one.number})
		}
	}
	return rows, missing
}

// borrowedSet returns a set of one owner with some rows of a file.
func borrowedSet(index *fileIndex, owner snippet.Owner, rows []vector.Row) *ownedSet {
	set := newOwnedSet(index.dimension)
	set.borrowed = index.source
	set.Borrow(index.chunks, rows)
	for row := range vector.Row(len(rows)) { // all chunks but the last are full, so the rows have no gaps
		set.addRow(set.rowsOf(owner), row)
	}
	return set
}

// reserveForOwner corrects the memory that an owner's load has reserved, once the load knows how many rows it can
// borrow and how many must be resident. If there is no room, it abandons the load and returns false.
func (c *Cache) reserveForOwner(load *load, borrowed, resident int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	bytes := borrowed*vector.BytesPerBorrowedVector + resident*vector.BytesPerVector(load.loan.dimension) +
		bytesPerOwner
	more := bytes - load.bytes
	if load.isAbandoned() || more > 0 && !c.admitResident(more, longResidency) {
		load.endWait(errDontWait)
		c.abandon(load)
		return false
	}
	c.addUsed(more)
	load.bytes = bytes
	return true
}
