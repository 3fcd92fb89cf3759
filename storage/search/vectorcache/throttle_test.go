package vectorcache

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/search/vector"
)

func TestOnlyLargeScansAreThrottledAndOnlyForLoadsThatSearchesNeed(t *testing.T) {
	db := newDB(t)
	db.opts.ApproximateFrom = 200
	c := db.embed("c", 200, 2, 64)
	c.Approximate = true
	db.snapshot(c)
	db.settledIndex(c)
	expect := func(what string, r Request, want bool) {
		t.Helper()
		r.Index = db.Index()
		s, err := db.Get(t.Context(), r)
		must(t, err)
		if throttled := s.Throttle != nil; throttled != want {
			t.Errorf("%s is throttled: %v", what, throttled)
		}
	}
	large := requestOf(c, 0, vector.ParallelRows)
	expect("a scan without a load", large, false)
	db.heldLoad(c.ID, loading, true)
	expect("a scan during a reload", large, false)

	other := db.heldLoad(c.ID+1, loading, true)
	expect("a scan during another collection's load", large, true)
	expect("a small scan", requestOf(c, 0, vector.ParallelRows-1), false)
	expect("an approximate search", Request{Collection: c, Vectors: large.Vectors, Approximate: true}, false)
	expect("a retried search", Request{Collection: c, Vectors: large.Vectors, Retried: true}, false)
	db.markSlow(other)
	expect("a scan during a slow load", large, false)
}

// slowDB is a database whose views take a minute to open.
type slowDB struct{ *memoryDB }

func (db slowDB) View() (View, error) {
	<-time.After(time.Minute)
	return db.memoryDB.View()
}

func TestAThrottledSearchWaitsForAPermitItsDeadlineOrTheEndOfTheLoad_Race(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newDB(t)
		c := db.embed("c", 10, 1, 8)
		db.restart()
		db.db = slowDB{db}
		db.scansDuringLoads = make(searchqueue.FIFO, 1)
		db.mu.Lock()
		db.startLoad(setKey{coll: c.ID, all: true}, loading, 0, false)
		throttle := db.throttleFor(requestOf(c, 0, vector.ParallelRows), nil)
		db.mu.Unlock()

		began := time.Now()
		wait := func(timeout, until time.Duration, want error) (end func()) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			end, err := throttle.Wait(ctx, nil)
			if !errors.Is(err, want) || time.Since(began) != until {
				t.Errorf("the wait ends after %v with %v, want %v and %v", time.Since(began), err, until, want)
			}
			return end
		}
		time.AfterFunc(time.Second, wait(time.Hour, 0, nil))
		wait(time.Hour, time.Second, nil) // this search keeps the permit
		wait(time.Second, 2*time.Second, context.DeadlineExceeded)
		wait(time.Hour, time.Minute, nil)()
	})
}
