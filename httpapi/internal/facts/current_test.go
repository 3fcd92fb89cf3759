package facts

import (
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// clockOnly is a store that can't read.
type clockOnly struct{ Store }

func (clockOnly) Now() time.Time { return time.UnixMilli(1000) }

// The successor may be in the shard that is unavailable.
func TestAPartialSearchIsJudgedWithoutReads(t *testing.T) {
	hit := func(mark fields) snippet.Hit {
		metadata := encode(fields{replacedByField: "trip", markField: mark})
		return snippet.Hit{Document: snippet.Document{Metadata: metadata}}
	}
	found := &snippet.SearchResult{MissingShards: []string{"b"}, Hits: []snippet.Hit{
		hit(fields{"by": "trip", snippet.ReturnsMember: 2000}),
		hit(fields{"by": "trip", snippet.ReturnsMember: 1000}),
		hit(fields{"by": "trip"}),
		{},
	}}
	former, err := Former(t.Context(), clockOnly{}, found)
	if want := []bool{true, false, true, false}; err != nil || !slices.Equal(former, want) {
		t.Errorf("got %v and %v, want %v", former, err, want)
	}
}
