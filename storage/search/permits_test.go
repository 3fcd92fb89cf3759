package search

import (
	"context"
	"errors"
	"testing"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/snippet"
)

// busyQueue is a queue in which the owner "busy" waits for ever, and no other owner waits.
type busyQueue struct{ held int }

func (q *busyQueue) Acquire(ctx context.Context, owners []snippet.Owner) (string, error) {
	if owners[0].ID == "busy" {
		<-ctx.Done()
		return "", ctx.Err()
	}
	q.held++
	return owners[0].ID, nil
}

func (q *busyQueue) Release(string) { q.held-- }

func TestASearchWaitsForAPermitOfItsOwner(t *testing.T) {
	permits := &busyQueue{}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a search that has to wait fails
	for id, want := range map[string]error{"busy": context.Canceled, "other": nil} {
		q := &snippet.Search{Owners: []snippet.Owner{{Type: "user", ID: id}}}
		x := &searcher{turn: Sources{Permits: permits}.newTurn(q.Owners), ctx: ctx, q: q, coll: &snippet.Collection{}}
		if _, err := x.run(); !errors.Is(err, want) {
			t.Errorf("the search of %s: %v, want %v", id, err, want)
		}
		part := &ShardSearch{x: x, cancel: cancel}
		if _, err := part.List(t.Context(), &rank.Counts{}, 0, 0, snippet.Period{}); !errors.Is(err, want) {
			t.Errorf("the search of %s in one of several shards: %v, want %v", id, err, want)
		}
	}
	if permits.held != 0 {
		t.Errorf("%d permits are still held", permits.held)
	}
}

// selectsNothing is a view in which no document meets a filter.
type selectsNothing struct{ View }

func (selectsNothing) Select(context.Context, *searchqueue.Turn, uint32, *snippet.Selector, bool) (*Selection, error) {
	return &Selection{}, nil
}

// Typos and speakers need the filter before the search ranks, and resolving it may take a scan of all documents.
func TestAScanForAFilterWaitsForAPermit(t *testing.T) {
	permits := &busyQueue{}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for id, want := range map[string]error{"busy": context.Canceled, "other": nil} {
		q := &snippet.Search{Owners: []snippet.Owner{{Type: "user", ID: id}}, CreatedSince: new(int64(1))}
		turn := Sources{Permits: permits}.newTurn(q.Owners)
		view := selectsNothing{}
		x := &searcher{turn: turn, ctx: ctx, q: q, coll: &snippet.Collection{}, view: view}
		if err := x.resolve(true); !errors.Is(err, want) {
			t.Errorf("the scan of %s: %v, want %v", id, err, want)
		}
	}
	if permits.held != 0 {
		t.Errorf("%d permits are still held", permits.held)
	}
}
