package storage

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/vectorcache"
	"github.com/snipdb/snipdb/storage/snippet"
)

// loggedQueue is a SearchQueue that admits all, and logs its calls under its limits.
type loggedQueue struct {
	limits string
	calls  *[]string
}

func (q loggedQueue) Acquire(_ context.Context, owners []snippet.Owner) (string, error) {
	*q.calls = append(*q.calls, "acquire "+q.limits+" for "+owners[0].ID)
	return owners[0].ID, nil
}

func (q loggedQueue) Release(holder string) {
	*q.calls = append(*q.calls, "release "+q.limits+" for "+holder)
}

func TestSearchesWaitInTheQueuesOfTheOptions(t *testing.T) {
	var calls []string
	o := small()
	o.NewSearchQueue = func(permits, reserve int) SearchQueue {
		return loggedQueue{fmt.Sprintf("%d+%d", permits, reserve), &calls}
	}
	db := openDB(t, t.TempDir(), o)
	embed(t, db, "c", 10, 2, 8)
	reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = 0 }) // so the search scans the database
	mustSearch(t, db, "c", snippet.Search{Vector: testVector(8, 1), Owners: []snippet.Owner{owner(1)}})

	cpus := runtime.GOMAXPROCS(0)
	ranking := fmt.Sprintf("%d+%d for %s", 4*cpus, 2*cpus, owner(1).ID)
	scan := "1+0 for " + owner(1).ID
	want := []string{"acquire " + ranking, "release " + ranking, "acquire " + scan, "release " + scan}
	if !slices.Equal(calls, want) {
		t.Errorf("the calls are %q, want %q", calls, want)
	}
}
