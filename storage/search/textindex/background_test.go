package textindex

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
)

// Retries must be rare, because each failed attempt logs an error and may leave half a segment on the disk.
func TestAFailedRewriteIsRetriedOnlyAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Options{SegmentSnippets: 90})
		f.add(90, wordOfItsOwn)
		x := f.index()
		f.db.rows[string(x.appendChunkKey(nil, 1, "damaged", math.MaxUint32, math.MaxUint64))] = nil
		f.commit(&Changes{Removed: f.db.texts[:80]})

		ctx, cancel := context.WithTimeout(t.Context(), retryAfter+time.Second)
		defer cancel()
		f.done = make(chan struct{})
		before := x.segments
		f.run(ctx)
		if attempts := x.segments - before; attempts != 2 {
			t.Errorf("%d attempts, want the first and one retry", attempts)
		}
	})
}

// A flush may write rows of a collection that a commit has deleted meanwhile.
func TestADeletionSweepsOnlyItsCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Options{SegmentSnippets: 1})
		f.commit(&Changes{Collections: []Collection{{ID: 2, Analyzer: text.Standard}}})
		// A visit to the other collection would flush this text.
		f.commit(&Changes{Added: []Text{{Collection: f.coll.ID, Content: "kept"}}})
		<-f.work
		f.commit(&Changes{Dropped: []uint32{2}})
		late := string(appendRowKey(nil, 2, 1, rowRecord))
		f.db.NewRows().Put([]byte(late), nil, []byte{1})

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f.done = make(chan struct{})
		f.run(ctx)
		if f.db.rows[late] != nil || len(f.dropped) > 0 {
			t.Errorf("the late row is %v, and %v are still to be swept", f.db.rows[late], f.dropped)
		}
		if segments := f.Stats().WordSegments; segments > 0 {
			t.Errorf("the other collection was visited, and has %d segments", segments)
		}
	})
}
