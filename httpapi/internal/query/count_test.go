package query

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// slowCounter takes a second for each count of its documents.
type slowCounter struct {
	View
	metadata [][]byte
}

func (s slowCounter) Count(ctx context.Context, _ uint32, q snippet.ListQuery, field string) (*snippet.Count, error) {
	time.Sleep(time.Second)
	count := &snippet.Count{Partition: q.Partition}
	for _, metadata := range s.metadata {
		if !count.TooManyGroups() {
			count.Add(&snippet.Document{Metadata: metadata}, field)
		}
	}
	return count, ctx.Err()
}

func TestMostFrequentIsInexactIfItsPassesRunOutOfTime(t *testing.T) {
	var v slowCounter
	for i := range 10 {
		v.metadata = append(v.metadata, fmt.Appendf(nil, `{"v":"%d%s"}`, i, strings.Repeat("x", 1e6)))
	}
	for timeout, wantExact := range map[time.Duration]bool{
		1500 * time.Millisecond: false, 3500 * time.Millisecond: false, time.Minute: true,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			count, exact, err := MostFrequent(ctx, v, &snippet.Collection{}, snippet.ListQuery{}, "v", 2)
			if err != nil {
				t.Fatalf("within %v: %v", timeout, err)
			}
			if exact != wantExact || len(count.Groups()) != 2 {
				t.Errorf("within %v: %d groups, exact: %v", timeout, len(count.Groups()), exact)
			}
		})
	}
}

// loadingCounter has endless pages that take a second each. Its filter index is there once some have been read.
type loadingCounter struct {
	View
	attempt            time.Duration // what asking the index takes
	loadedAfter, pages int
	attempts           int
}

func (c *loadingCounter) Documents(context.Context, uint32, snippet.ListQuery) (*snippet.ListPage, error) {
	time.Sleep(time.Second)
	c.pages++
	return &snippet.ListPage{Documents: make([]snippet.Document, 1), NextCursor: "next"}, nil
}

func (c *loadingCounter) Count(_ context.Context, _ uint32, q snippet.ListQuery, _ string) (*snippet.Count, error) {
	time.Sleep(c.attempt)
	c.attempts++
	if c.pages < c.loadedAfter || q.Cursor != "" {
		return nil, nil
	}
	return &snippet.Count{Documents: 1000}, nil
}

func TestACountStopsListingOnceTheFilterIndexIsLoaded(t *testing.T) {
	for attempt, want := range map[time.Duration][2]int{time.Millisecond: {10, 11}, time.Second: {16, 3}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			v := &loadingCounter{attempt: attempt, loadedAfter: 10}
			count, exact, err := Count(ctx, v, &snippet.Collection{}, snippet.ListQuery{}, "")
			if err != nil || !exact || count.Documents != 1000 || [2]int{v.pages, v.attempts} != want {
				t.Errorf("attempts of %v: %+v, exact: %t, error %v, after %d pages and %d attempts",
					attempt, count, exact, err, v.pages, v.attempts)
			}
		})
	}
}
