package vectorcache

import (
	"context"
	"testing"

	"github.com/snipdb/snipdb/storage/search/vector"
)

func TestOnlyLargeScansYieldAndOnlyToLoadsThatSearchesNeed(t *testing.T) {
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
		if yields := s.YieldTo != nil; yields != want {
			t.Errorf("%s yields: %v", what, yields)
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

func TestOnlyApproximateSearchesYieldToTheBuildOfTheirIndex(t *testing.T) {
	db := newDB(t)
	db.opts.ApproximateFrom = 200
	c := db.embed("c", 200, 2, 64)
	db.snapshot(c)
	db.training <- struct{}{} // holds the build up
	yieldsTo := func(approximate bool) context.Context {
		r := Request{Collection: c, Vectors: vector.ParallelRows, Approximate: approximate, Index: db.Index()}
		s, err := db.Get(t.Context(), r)
		must(t, err)
		return s.YieldTo
	}
	build := yieldsTo(true)
	if build == nil || build.Err() != nil || yieldsTo(false) != nil {
		t.Fatalf("an approximate search yields to %v, and an exact one to %v", build, yieldsTo(false))
	}
	<-db.training
	<-build.Done()
	if yieldsTo(true) != nil {
		t.Error("a search yields although the index is built")
	}
}
