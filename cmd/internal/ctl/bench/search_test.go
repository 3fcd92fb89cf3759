package bench

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func searchVectors() SearchVectors {
	return SearchVectors{
		Clients: []int{2}, Duration: time.Millisecond, Writers: 2, Seed: 7,
		Owners: []OwnerGroup{{Owners: 4, Vectors: 25}, {Owners: 1, Vectors: 50}}, Dimension: 16, Snippets: 10, Changes: 0.3,
	}
}

func TestSearchVectorsOnAGoodNode(t *testing.T) {
	n := newNode(t)
	result, err := searchVectors().Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Errors) > 0 || len(result.Searches) != 6 || len(result.Writes) != 3 {
		t.Fatalf("got %+v", result)
	}
	if n := result.Writes[0].Snippets; n != 150 {
		t.Errorf("%d snippets were imported, not 150", n)
	}
	for _, s := range result.Searches {
		if s.Recall == nil || *s.Recall != 1 || !s.Exact || s.Count == 0 {
			t.Errorf("got %+v", s)
		}
	}
	before, after := result.Searches[0].Snippets, result.Searches[3].Snippets
	if before != 150 || after != 150-result.Writes[1].Snippets {
		t.Errorf("%d snippets before the changes, %d after them; deleted were %d", before, after, result.Writes[1].Snippets)
	}
}

// Each wrong answer must be seen, and a miss of an approximate one is none.
func TestSearchVectorsSeesWrongAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(*wire.SearchResult)
		want  string // of the example; empty: the answer may be so
	}{
		"the nearest is missing":   {func(r *wire.SearchResult) { r.Hits = r.Hits[1:] }, "it says that it is exact"},
		"a hit is there twice":     {func(r *wire.SearchResult) { r.Hits[1] = r.Hits[0] }, "there twice"},
		"a hit is unknown":         {func(r *wire.SearchResult) { r.Hits[0].ID = "doc-99999999" }, "is deleted"},
		"a similarity is not that": {func(r *wire.SearchResult) { r.Hits[0].Similarity = r.Hits[9].Similarity }, "another similarity"},
		"an approximate answer": {func(r *wire.SearchResult) {
			r.Exact, r.Hits = false, r.Hits[1:]
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.spoilHits = c.spoil
			s := searchVectors()
			s.Changes = 0
			result, err := s.Run(t.Context(), n.env(t))
			if err != nil {
				t.Fatal(err)
			}
			if *result.Searches[0].Recall >= 1 {
				t.Errorf("the recall is %v", *result.Searches[0].Recall)
			}
			if c.want == "" {
				if len(result.Errors) > 0 || result.Searches[0].Exact {
					t.Errorf("got %+v", result)
				}
				return
			}
			if len(result.Errors) == 0 || !strings.Contains(result.Examples[0], c.want) {
				t.Errorf("got %+v", result)
			}
		})
	}
}

func TestSearchNeedsACollectionOfItsOwn(t *testing.T) {
	n := newNode(t)
	n.collection = &wire.Collection{Name: "c"}
	result, err := searchVectors().Run(t.Context(), n.env(t))
	if err == nil || !client.IsConflict(err) || result != nil {
		t.Errorf("got %+v, %v", result, err)
	}
}

func TestSearchTexts(t *testing.T) {
	n := newNode(t)
	s := SearchTexts{
		Search: searchVectors().Search,
		Texts:  []string{"to be or not to be", "no", "a raft of planks and ropes"},
	}
	result, err := s.Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Errors) > 0 || len(result.Searches) != 2 || result.Writes[0].Snippets != 3 {
		t.Errorf("got %+v", result)
	}
	n = newNode(t)
	n.spoilHits = func(r *wire.SearchResult) { r.Hits = nil }
	if result, err = s.Run(t.Context(), n.env(t)); err != nil || result.Errors["wrong answer"] == 0 {
		t.Errorf("a text that is not found by its words: %+v, %v", result, err)
	}
}

// The collection's embedder makes the vectors that the questions don't have.
func TestSearchQuestionsWithAnEmbedder(t *testing.T) {
	n := newNode(t)
	n.collection = &wire.Collection{Name: "c", Embedder: "local"}
	s := SearchQuestions{Search: searchVectors().Search, Alphas: []float64{0.5}, Questions: []Question{{Text: "one", ID: "a"}}}
	s.Collection = "c"
	result, err := s.Run(t.Context(), n.env(t))
	if err != nil || len(result.Errors) > 0 || len(result.Rankings) != 5 {
		t.Errorf("got %+v, %v", result, err)
	}
	n.spoilHits = func(r *wire.SearchResult) { r.Warning = "only the text was searched" }
	if result, err = s.Run(t.Context(), n.env(t)); err != nil || len(result.Errors) == 0 {
		t.Errorf("without the embedder: got %+v, %v", result, err)
	}
}

func TestSearchQuestions(t *testing.T) {
	n := newNode(t)
	vector := func(x float32) wire.Floats { return wire.Floats{x, 1 - x} }
	for id, text := range map[string]string{"a": "one two", "b": "two three", "c": "three four", "d": "five"} {
		n.store(id, &wire.DocumentInput{
			Snippets: []wire.SnippetInput{
				{Content: text, VectorBase64: wire.EncodeBase64(snippet.VectorOf(vector(float32(id[0]-'a') / 3)))},
			},
		})
	}
	s := SearchQuestions{Search: searchVectors().Search, Alphas: []float64{0.5}, Questions: []Question{
		{Text: "one", Vector: vector(0), ID: "a"},     // first by both
		{Text: "three", Vector: vector(1), ID: "c"},   // second by both: "b" has the word too
		{Text: "nothing", Vector: vector(0), ID: "x"}, // nowhere
	}}
	s.Collection = "c"
	result, err := s.Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Errors) > 0 || len(result.Rankings) != 5 {
		t.Fatalf("got %+v", result)
	}
	for _, way := range result.Rankings[:2] {
		if math.Abs(way.MRR-0.5) > 1e-9 || math.Abs(way.First-1./3) > 1e-9 ||
			math.Abs(way.Found-2./3) > 1e-9 || way.Count != 3 {
			t.Errorf("got %+v", way)
		}
	}
}
