package rank

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/snippet"
)

// fake is a snippet with the scores that it gets in a test's search.
type fake struct {
	content string
	// doc is its document, in which its index is that in the fakeSource. Empty means one of its own.
	doc string
	// day is when the document was created, in days from 1 January 2026.
	day int
	// text is 0 if the snippet has none of the words. whole is its cosine with the search's WholeVector.
	text, cosine, whole float64
}

// fakeSource is a Source whose snippets are numbered in order.
type fakeSource []fake

// withNoise returns the snippets and 200 others that match badly, with cosines of up to noise.
func withNoise(noise float64, snippets ...fake) fakeSource {
	for i := range 200 {
		cosine := noise * (1 - float64(i)/4000)
		snippets = append(snippets, fake{content: fmt.Sprint("noise ", i), cosine: cosine, whole: cosine})
	}
	return snippets
}

func (s fakeSource) best(want int, score func(fake) float64) (best []Scored, all bool, err error) {
	for i, f := range s {
		if score(f) > 0 {
			best = append(best, Scored{Number: uint64(i), Score: score(f)})
		}
	}
	slices.SortFunc(best, compare)
	return best[:min(want, len(best))], len(best) < want, nil
}

func (s fakeSource) Match(want int, _ []Scored) ([]Scored, bool, error) {
	return s.best(want, func(f fake) float64 { return f.text })
}

func (s fakeSource) Near(want int) ([]Scored, bool, error) {
	return s.best(want, func(f fake) float64 { return f.cosine })
}

func (s fakeSource) TextScore(n uint64) (float64, bool)  { return s[n].text, s[n].text > 0 }
func (s fakeSource) Similarity(n uint64) (float64, bool) { return s[n].cosine, s[n].cosine > 0 }
func (fakeSource) Vector(Scored) (snippet.Vector, error) { return nil, nil }
func (fakeSource) Newest() (*int64, error)               { return nil, nil }

func (s fakeSource) Facts() Facts {
	return Facts{Snippets: int64(len(s)), Embedded: int64(len(s)), Highest: 20}
}

func (fakeSource) First(hits []Scored, want int) ([]Scored, error) {
	return hits[:min(want, len(hits))], nil
}

func (s fakeSource) Document(hit Scored) (string, error) {
	if doc := s[hit.Number].doc; doc != "" {
		return doc, nil
	}
	return fmt.Sprint(hit.Number), nil
}

func (s fakeSource) Places(hits []Scored, _ int) (places []Place, err error) {
	for _, hit := range hits {
		places = append(places, Place{Document: s[hit.Number].doc, Index: int(hit.Number)})
	}
	return places, nil
}

func (s fakeSource) Relevance(hit Scored) (float64, error) {
	f := s[hit.Number]
	if f.whole == 0 {
		f.whole = f.cosine
	}
	return (VectorRelevance(f.cosine, 0) + VectorRelevance(f.whole, 0)) / 2, nil
}

func (s fakeSource) Kind(Scored) (Kind, error) { return Memory, nil }

func (s fakeSource) Genre(hit Scored) (Genre, error) {
	if language.IsTurn(s[hit.Number].content) {
		return Turn, nil
	}
	return Prose, nil
}

func (s fakeSource) LongTurnWords(hit Scored) (int, error) {
	words, _ := language.LongTurn([]byte(s[hit.Number].content))
	return words, nil
}

func (s fakeSource) Created(hit Scored) (int64, error) { return s[hit.Number].createdMs(), nil }
func (s fakeSource) Written(hit Scored) (int64, error) { return s.Created(hit) }

func (f fake) createdMs() int64 {
	return time.Date(2026, time.January, 1+f.day, 12, 0, 0, 0, time.UTC).UnixMilli()
}

func (s fakeSource) Within(created snippet.Period, want int) ([]Scored, bool, error) {
	within := slices.Clone(s)
	for i, f := range within {
		if !created.Has(f.createdMs()) {
			within[i] = fake{}
		}
	}
	return BothSides(within, snippet.Hybrid, want)
}

func (s fakeSource) docFreq(term string) (n int, err error) {
	for _, f := range s {
		if slices.Contains(language.TurnTerms(f.content), term) {
			n++
		}
	}
	return n, nil
}

func (s fakeSource) created(p snippet.Period) (firstMs, lastMs *int64, err error) {
	first, last := int64(math.MaxInt64), int64(math.MinInt64)
	for _, f := range s {
		if p.Before == nil || f.createdMs() < *p.Before {
			first, last = min(first, f.createdMs()), max(last, f.createdMs())
		}
	}
	if first > last {
		return nil, nil, nil
	}
	return &first, &last, nil
}

// search returns the contents of the first hits, and what was understood. q gets a vector unless it has one.
// It also checks that the same search with Explain accounts for every score.
func (s fakeSource) search(t *testing.T, q snippet.Search, want int) (contents []string, _ snippet.Understood) {
	t.Helper()
	hits, understood := s.rank(t, q, want)
	q.Explain = true
	explained, _ := s.rank(t, q, want)
	same := func(a, b snippet.Hit) bool {
		return a.Content == b.Content && a.Score == b.Score && a.Explanation == nil
	}
	if !slices.EqualFunc(hits, explained, same) {
		t.Errorf("%+v: Explain has changed the hits", q)
	}
	for _, hit := range explained {
		wantExplained(t, hit)
		contents = append(contents, hit.Content)
	}
	return contents, understood
}

func (s fakeSource) rank(t *testing.T, q snippet.Search, want int) (page []snippet.Hit, _ snippet.Understood) {
	t.Helper()
	if q.Vector == nil {
		q.Vector = snippet.VectorOf([]float32{1})
	}
	if err := q.Normalize(); err != nil {
		t.Fatal(err)
	}
	clues, err := FindClues(&q, s.docFreq, s.created)
	if err != nil {
		t.Fatal(err)
	}
	r := Ranking{Source: s, Metric: snippet.Cosine}
	r.Understanding, r.Search = Understand(&q, clues, int64(len(s)))
	r.Traits = func(hit Scored) (Traits, error) { return r.Understanding.TraitsOf("", s[hit.Number].content), nil }
	r.AllTraits = func(hit Scored) (Traits, error) {
		traits, err := r.Traits(hit)
		if r.Understanding.MayState(traits) {
			traits |= r.Understanding.StatementOf(s[hit.Number].content)
		}
		return traits, err
	}
	r.NearWhole = func(want int) ([]Scored, error) {
		best, _, err := s.best(want, func(f fake) float64 { return f.whole })
		return best, err
	}
	hits, err := r.Best(want)
	if err != nil {
		t.Fatal(err)
	}
	for _, hit := range hits[:min(want, len(hits))] {
		page = append(page, snippet.Hit{Content: s[hit.Number].content, Score: hit.Score})
	}
	r.Explain(page, hits)
	if !q.Explain && r.explained != nil {
		t.Error("the ranking has made explanations that nobody wants")
	}
	return page, r.Understanding.Understood
}

// wantFirst checks with which hits the result of a search begins.
func (s fakeSource) wantFirst(t *testing.T, q snippet.Search, want ...string) {
	t.Helper()
	if got, _ := s.search(t, q, len(want)); !slices.Equal(got, want) {
		t.Errorf("%q (%s %s) finds %q, want %q", q.Text, q.Mode, q.Fusion, got, want)
	}
}

func ask(text string) snippet.Search { return snippet.Search{Text: text, Understand: true} }
