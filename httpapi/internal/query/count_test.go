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
