package storage

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/search/vectorcache"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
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

func TestALargeOwnersLaterSearchesAreThrottledWhileItsCollectionLoads(t *testing.T) {
	testenv.Long(t)
	var calls []string
	o := small()
	o.NewSearchQueue = func(permits, reserve int) SearchQueue {
		if (searchqueue.Limits{Permits: permits, Reserve: reserve}) == searchqueue.Ranking {
			return loggedQueue{"ranking", &calls}
		}
		return loggedQueue{"throttle", &calls}
	}
	db := openDB(t, t.TempDir(), o)
	embed(t, db, "c", vector.ParallelRows, 1, 8)
	v, err := db.View()
	must(t, err)
	coll, err := v.Collection("c")
	v.Close()
	must(t, err)
	db.vectors.Close()
	db.vectors = vectorcache.New(heldVectorDB{vectorDB{db}, t.Context().Done()}, db.vectorOptions())
	db.vectors.Warm([]snippet.Collection{*coll}, func() {})
	eventually(t, "the load", func() bool { return db.vectors.Loading(coll) })

	for range 2 {
		mustSearch(t, db, "c", snippet.Search{Vector: testVector(8, 1), Owners: []snippet.Owner{owner(0)}})
	}
	got := strings.ReplaceAll(strings.Join(calls, ", "), " for "+owner(0).ID, "")
	want := "acquire ranking, release ranking, acquire throttle, acquire ranking, release ranking, release throttle"
	if got != want {
		t.Errorf("the calls are %q, want %q", got, want)
	}
}
