package textindex

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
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
