package query

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// talkNode is a node that understands what it is told to, and records the texts that it embeds.
type talkNode struct {
	countingNode
	understood snippet.Understood
	texts      []string
}

func (n *talkNode) Search(context.Context, contract.Consistency, string, *snippet.Search) (
	*snippet.SearchResult, uint64, uint64, error,
) {
	return &snippet.SearchResult{Understood: n.understood}, 7, 1, nil
}

func (n *talkNode) Query(_ context.Context, _ *snippet.Collection, text string) (snippet.Vector, error) {
	n.texts = append(n.texts, text)
	return snippet.VectorOf([]float32{1, float32(len(text))}), nil
}

func TestTheEmbedderGetsTheTextWithoutNames(t *testing.T) {
	const whole, without = "Where does Ana live?", "Where does live?"
	turns := snippet.Understood{WithoutNames: without, OnlyTurns: true}
	mixed := snippet.Understood{WithoutNames: without}
	for name, c := range map[string]struct {
		q          snippet.Search
		understood snippet.Understood
		want       []string
	}{
		"only turns":      {snippet.Search{Understand: true}, turns, []string{without}},
		"turns and facts": {snippet.Search{Understand: true}, mixed, []string{whole, without}},
		"no speaker":      {snippet.Search{Understand: true}, snippet.Understood{}, []string{whole}},
		"turned off":      {snippet.Search{}, turns, []string{whole}},
		"mode vector":     {snippet.Search{Understand: true, Mode: snippet.ByVector}, turns, []string{whole}},
		"min_similarity":  {snippet.Search{Understand: true, MinSimilarity: new(0.5)}, turns, []string{whole}},
	} {
		n := &talkNode{countingNode: countingNode{coll: snippet.Collection{Embedder: "e"}}, understood: c.understood}
		s := &Searcher{Backend: n, Embedders: n, Now: time.Now, Observe: func(snippet.Mode, time.Duration) {}}
		c.q.Text = whole
		if _, err := s.Search(t.Context(), Request{Collection: "c"}, &c.q); err != nil {
			t.Fatal(err)
		}
		last := c.want[len(c.want)-1]
		if !slices.Equal(n.texts, c.want) || c.q.Vector.At(1) != float32(len(last)) ||
			c.q.VectorWithoutNames != (last == without) || c.q.HasTwoVectors() != (len(c.want) == 2) {
			t.Errorf("%s: embedded %q for the search %+v", name, n.texts, c.q)
		}
	}
}
