package vectorcache

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// digestsView closes a channel when it is asked for digests.
type digestsView struct {
	View
	asked chan struct{}
}

func (v digestsView) Digests(coll uint32, o *snippet.Owner) ([]Scan[uint64], error) {
	close(v.asked)
	return v.View.Digests(coll, o)
}

// digestsDB is a database whose views are digestsViews.
type digestsDB struct {
	*memoryDB
	asked chan struct{}
}

func (db digestsDB) View() (View, error) { return digestsView{db.state.Load(), db.asked}, nil }

func TestOnlyTheLargestBorrowersScanWhileTheFileIsIndexed(t *testing.T) {
	for vectors, early := range map[int64]bool{800_000: true, 200_000: false} {
		synctest.Test(t, func(t *testing.T) {
			db := newDB(t)
			asked := make(chan struct{})
			db.db = digestsDB{db, asked}
			c := &snippet.Collection{ID: 1, Dimension: 384, Embedded: 10_000_000}
			whole := db.heldLoad(c.ID, loading, true)

			_, _, _ = db.find(requestOf(c, 0, vectors))
			if synctest.Wait(); isClosed(asked) != early {
				t.Errorf("an owner of %d vectors scans early: %v", vectors, !early)
			}
			whole.lender.offer(nil)
			<-asked
		})
	}
}

func TestTheCollectionsCheckWaitsOnlyForQueuedBorrowersAndNotForEver(t *testing.T) {
	for borrowing, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: maxBorrowerWait} {
		synctest.Test(t, func(t *testing.T) {
			db := newDB(t)
			c := db.embed("c", 2*minWriteRows, 2, 8)
			db.writeAll()
			db.restart()
			whole := db.heldLoad(c.ID, loading, false)
			borrow := func(bytes int) *load {
				db.mu.Lock()
				defer db.mu.Unlock()
				borrower, _ := db.addLoad(setKey{coll: c.ID, owner: owner(bytes)}, ownerBorrowing, int64(bytes), false)
				borrower.loan.from = whole.lender
				return borrower
			}
			for i := range runtime.GOMAXPROCS(0) - 1 {
				borrow(100 + i) // these large loads never end, and are too few to keep all CPUs busy
			}
			queued := borrow(0)
			time.AfterFunc(borrowing, func() { queued.endWait(ErrStale) })
			time.AfterFunc(time.Millisecond, func() { borrow(1) }) // this load never ends

			began := time.Now() // the clock of synctest moves only while all goroutines wait
			_, err := db.readWithFile(db.state.Load(), whole)
			must(t, err)
			if waited := time.Since(began); waited != want {
				t.Errorf("with a borrower that takes %v, the check waits %v, want %v", borrowing, waited, want)
			}
		})
	}
}
