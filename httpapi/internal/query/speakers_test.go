package query

import (
	"context"
	"errors"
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
	for name, c := range map[string]struct {
		q          snippet.Search
		understood snippet.Understood
		want       []string
	}{
		"only turns":     {snippet.Search{Understand: true}, turns, []string{without}},
		"no speaker":     {snippet.Search{Understand: true}, snippet.Understood{}, []string{whole}},
		"turned off":     {snippet.Search{}, turns, []string{whole}},
		"mode vector":    {snippet.Search{Understand: true, Mode: snippet.ByVector}, turns, []string{whole}},
		"min_similarity": {snippet.Search{Understand: true, MinSimilarity: new(0.5)}, turns, []string{whole}},
	} {
		n := &talkNode{countingNode: countingNode{coll: snippet.Collection{Embedder: "e"}}, understood: c.understood}
		s := &Searcher{Backend: n, Embedders: n, Now: time.Now, Observe: func(snippet.Mode, time.Duration) {}}
		c.q.Text = whole
		if _, err := s.Search(t.Context(), Request{Collection: "c"}, &c.q); err != nil {
			t.Fatal(err)
		}
		last := c.want[len(c.want)-1]
		if !slices.Equal(n.texts, c.want) || c.q.Vector.At(1) != float32(len(last)) ||
			c.q.VectorWithoutNames != (last == without) || c.q.HasTwoVectors() {
			t.Errorf("%s: embedded %q for the search %+v", name, n.texts, c.q)
		}
	}
}

func TestAQuestionToTurnsAndFactsIsEmbeddedOnce(t *testing.T) {
	understood := snippet.Understood{Speakers: []string{"Ana"}, WithoutNames: "Where does live?"}
	n := &talkNode{countingNode: countingNode{coll: snippet.Collection{Embedder: "e"}}, understood: understood}
	s := &Searcher{Backend: n, Embedders: n, Now: time.Now, Observe: func(snippet.Mode, time.Duration) {}}
	q := snippet.Search{Text: "Where does Ana live?", Understand: true}
	if _, err := s.Search(t.Context(), Request{Collection: "c"}, &q); err != nil {
		t.Fatal(err)
	}
	// The last two are the same for every question about Ana, so the embedder has them cached.
	if !slices.Equal(n.texts, []string{q.Text, neutralText, "Ana"}) || !q.VectorWithoutNames || !q.HasTwoVectors() {
		t.Errorf("embedded %q for the search %+v", n.texts, q)
	}
}

// pickyNode is a talkNode whose model has no vector for a text without words.
type pickyNode struct{ *talkNode }

func (n pickyNode) Query(ctx context.Context, c *snippet.Collection, text string) (snippet.Vector, error) {
	if text == neutralText {
		return nil, errors.New("the model has refused the text")
	}
	return n.talkNode.Query(ctx, c, text)
}

func TestASearchKeepsItsVectorsIfTheModelRefusesTheNeutralText(t *testing.T) {
	understood := snippet.Understood{Speakers: []string{"Ana"}, WithoutNames: "Where does live?"}
	n := &talkNode{countingNode: countingNode{coll: snippet.Collection{Embedder: "e"}}, understood: understood}
	s := &Searcher{Backend: n, Embedders: pickyNode{n}, Now: time.Now, Observe: func(snippet.Mode, time.Duration) {}}
	q := snippet.Search{Text: "Where does Ana live?", Understand: true}
	if _, err := s.Search(t.Context(), Request{Collection: "c"}, &q); err != nil {
		t.Fatal(err)
	}
	if !q.HasTwoVectors() || !slices.Contains(n.texts, understood.WithoutNames) {
		t.Errorf("embedded %q for the search %+v", n.texts, q)
	}
}

func TestTheNamesAreProjectedOutOfAVector(t *testing.T) {
	// The dimensions are what all vectors of the model have, the name, and the subject.
	for name, c := range map[string]struct{ whole, names, neutral, want []float32 }{
		"the length stays": {[]float32{0, 3, 4}, []float32{0, 5, 0}, []float32{0, 0, 0}, []float32{0, 0, 5}},
		"a common part":    {[]float32{3, 12, 4}, []float32{3, 9, 0}, []float32{3, 0, 0}, []float32{7.8, 0, 10.4}},
		"no trace":         {[]float32{3, 0, 4}, []float32{3, 9, 0}, []float32{3, 0, 0}, []float32{3, 0, 4}},
		"an unknown name":  {[]float32{3, 1, 4}, []float32{3, 0, 0}, []float32{3, 0, 0}, []float32{3, 1, 4}},
		"only the name":    {[]float32{0, 3, 0}, []float32{0, 5, 0}, []float32{0, 0, 0}, []float32{0, 3, 0}},
		"another model":    {[]float32{0, 3, 4}, []float32{0, 5}, []float32{1, 0}, []float32{0, 3, 4}},
	} {
		got := withoutNames(snippet.VectorOf(c.whole), snippet.VectorOf(c.names), snippet.VectorOf(c.neutral)).Floats()
		if !slices.EqualFunc(got, c.want, func(a, b float32) bool { return max(a-b, b-a) < 1e-4 }) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
