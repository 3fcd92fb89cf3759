package rank

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// fakeShard lists its documents in the order in which they rank, for both the text and the vector.
type fakeShard []snippet.Document

func (p fakeShard) Count(context.Context, string) (*Counts, error) {
	return &Counts{Snippets: int64(len(p)), Embedded: int64(len(p))}, nil
}

func (p fakeShard) List(_ context.Context, _ *Counts, match, near int, _ snippet.Period) (*Candidates, error) {
	all := make([]Candidate, len(p))
	for i := range p {
		score := 1 / float64(i+2)
		all[i] = Candidate{Number: uint64(i), ID: p[i].ID, Score: score, Text: &score, Similarity: &score}
	}
	best := func(want int) []Candidate { return slices.Clone(all[:min(want, len(all))]) }
	return &Candidates{Match: best(match), Near: best(near), Highest: 1}, nil
}

func (p fakeShard) Fetch(_ context.Context, hits []Scored) (fetched []snippet.Hit, err error) {
	for _, hit := range hits {
		fetched = append(fetched, snippet.Hit{Document: p[hit.Number], Score: hit.Score})
	}
	return fetched, nil
}

// A document was deleted in one shard and its id reused in another, between the states of the two shards. The new
// document only turns up in a longer list, after the old one was ranked. The result must have only the new one.
func TestAReusedIDInALongerListReplacesTheOldDocument(t *testing.T) {
	shards := make([]Shard, 2)
	for i := range shards {
		shard := make(fakeShard, 800)
		for k := range shard {
			shard[k].ID = fmt.Sprintf("%d-%d", i, k)
		}
		shard[400*i] = snippet.Document{ID: "both", UpdatedMs: int64(i)}
		shards[i] = shard
	}
	q := &snippet.Search{Text: "a", Vector: snippet.VectorOf([]float32{1}), Mode: snippet.Hybrid, Limit: 900}
	if err := q.Normalize(); err != nil {
		t.Fatal(err)
	}
	result, err := ScatterGather(t.Context(), q, snippet.Cosine, shards, nil)
	if err != nil || len(result.Hits) != q.Limit {
		t.Fatalf("got %+v, %v", result, err)
	}
	var changed []int64
	for _, hit := range result.Hits {
		if hit.Document.ID == "both" {
			changed = append(changed, hit.Document.UpdatedMs)
		}
	}
	if !slices.Equal(changed, []int64{1}) {
		t.Errorf("the document was changed at %v", changed)
	}
}
