package storage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The collections of TestConcurrentWritesAndSearches hold a sliding window of documents: the commit with Raft index n
// adds document n to each collection and deletes document n-windowSize. So the position that a search returns
// determines the hits that it must have.
const windowSize = 8

// windowDocument is the number of a document in the window. All its properties follow from the number.
type windowDocument int

func (n windowDocument) id() string { return fmt.Sprint("belge-", int(n)) }

func (n windowDocument) owner() snippet.Owner {
	return snippet.Owner{Type: "agent", ID: []string{"çift", "tek"}[n%2]}
}

// contents returns the two snippets. Each has a word that no earlier text had, so that no cache of an analyzer can
// answer for all of them.
func (n windowDocument) contents() [2]string {
	return [2]string{
		fmt.Sprintf("ÇİÇEKLİ Bahçe, ISPARTA Größe Ελλάδα Москва 東京 مدرسة ĞÜL%d", n),
		fmt.Sprintf("Bahçe ÇİÇEKLİ, élèves 학교 ŞIĞ%d", n),
	}
}

func (n windowDocument) vector(index int) snippet.Vector {
	values := make([]float32, 4)
	values[index] = 1
	return snippet.VectorOf(values)
}

func (n windowDocument) put(tb testing.TB, b *Batch, c *snippet.Collection) {
	c.LastOrdinal++
	d := &snippet.Document{
		ID: n.id(), Owner: n.owner(), Ordinal: c.LastOrdinal, Title: fmt.Sprintf("BAŞLIĞI Ö%d", n),
		Metadata:  fmt.Appendf(nil, `{"şehir":%q}`, []string{"İzmir", "Köln", "Łódź"}[n%3]),
		UpdatedMs: int64(n), SnippetCount: 2, EmbeddedCount: 2,
	}
	for i, content := range n.contents() {
		must(tb, b.PutSnippet(c.ID, d, &snippet.Snippet{Index: i, Number: c.NextSnippet, Content: content,
			ContentHash: snippet.HashContent(content), Embedded: true, Model: "m", Vector: n.vector(i)}, true))
		c.NextSnippet++
	}
	must(tb, b.PutDocument(c.ID, d, nil))
}

// windowSearch is a search with the snippets that it must find.
type windowSearch struct {
	name  string
	query snippet.Search
	finds func(n windowDocument, index int) bool
}

// windowSearches returns a search for each option. recent is a document that was in the window a moment ago.
func windowSearches(tb testing.TB, recent windowDocument) []windowSearch {
	type search = snippet.Search
	both := func(windowDocument, int) bool { return true }
	first := func(_ windowDocument, index int) bool { return index == 0 }
	second := func(_ windowDocument, index int) bool { return index == 1 }
	inIzmir := func(n windowDocument, _ int) bool { return n%3 == 0 }
	odd := func(n windowDocument, _ int) bool { return n%2 == 1 }
	izmir, err := snippet.ParseFilter("filter", []byte(`{"şehir":"İzmir"}`))
	must(tb, err)
	notKoeln, err := snippet.ParseFilter("filter", []byte(`{"şehir":{"$not":{"$like":"Kö%"}}}`))
	must(tb, err)
	near, oddOwner := recent.vector(0), []snippet.Owner{windowDocument(1).owner()}
	return []windowSearch{
		{"terms", search{Text: "Größe Москва مدرسة"}, first},
		{"a new term", search{Text: fmt.Sprintf("+ĞÜL%d", recent)},
			func(n windowDocument, index int) bool { return n == recent && index == 0 }},
		{"typo", search{Text: "Мосвка", Typos: true}, first},
		{"title", search{Text: "BAŞLIĞI"}, both},
		{"required term", search{Text: "ÇİÇEKLİ +élèves"}, second},
		{"excluded term", search{Text: "ÇİÇEKLİ -Ελλάδα"}, second},
		{"plain syntax", search{Text: "élèves -Ελλάδα", Syntax: snippet.Plain}, both},
		{"prefix", search{Text: "Ελλ*"}, first},
		{"phrase", search{Text: `+"ÇİÇEKLİ Bahçe"`}, first},
		{"excluded phrase", search{Text: `Bahçe -"ÇİÇEKLİ Bahçe"`}, second},
		{"no spaces", search{Text: "東京"}, first},
		{"highlight", search{Text: "ÇİÇEKLİ", Highlight: true}, both},
		{"owner", search{Text: "ÇİÇEKLİ", Owners: oddOwner}, odd},
		{"owners", search{Text: "학교", Owners: append(oddOwner, windowDocument(0).owner())}, second},
		{"filter", search{Text: "ÇİÇEKLİ", Filter: izmir}, inIzmir},
		{"negated filter", search{Text: "ÇİÇEKLİ", Filter: notKoeln},
			func(n windowDocument, _ int) bool { return n%3 != 1 }},
		{"ids", search{Text: "ÇİÇEKLİ", IDs: []string{recent.id()}},
			func(n windowDocument, _ int) bool { return n == recent }},
		{"updated since", search{Text: "ÇİÇEKLİ", UpdatedSince: new(int64(recent))},
			func(n windowDocument, _ int) bool { return n >= recent }},
		{"updated before", search{Text: "ÇİÇEKLİ", UpdatedBefore: new(int64(recent))},
			func(n windowDocument, _ int) bool { return n < recent }},
		{"group", search{Text: "ÇİÇEKLİ élèves", OneADocument: true}, second},
		{"vector", search{Vector: near, Exact: true, WithEmbeddings: true}, both},
		{"approximate", search{Vector: near, Approximate: true}, both},
		{"minimum similarity", search{Vector: near, MinSimilarity: new(0.5)}, first},
		{"vector, filter", search{Vector: near, Filter: izmir}, inIzmir},
		{"vector, owner", search{Vector: near, Owners: oddOwner}, odd},
		{"relative fusion", search{Text: "élèves", Vector: near, Alpha: new(0.3)}, both},
		{"rrf", search{Text: "élèves", Vector: near, Fusion: snippet.RRF}, both},
		{"dbsf", search{Text: "élèves", Vector: near, Fusion: snippet.DBSF}, both},
		{"diversity", search{Text: "ÇİÇEKLİ", Vector: near, Diversity: 0.5, Highlight: true}, both},
		{"hybrid, owner, filter", search{Text: "élèves", Vector: near, Owners: oddOwner, Filter: izmir},
			func(n windowDocument, _ int) bool { return n%6 == 3 }},
	}
}

// check runs the search in the collection that is named after an analyzer.
func (s *windowSearch) check(t *testing.T, st *Store, analyzer snippet.Analyzer) error {
	q := s.query
	q.Limit = 4 * windowSize
	q.Syntax = cmp.Or(q.Syntax, snippet.Operators)
	if err := q.Normalize(); err != nil {
		return err
	}
	result, at, err := st.Search(t.Context(), string(analyzer), &q)
	if analyzer == snippet.AnalyzerNone && q.Text != "" {
		if _, refused := errors.AsType[*snippet.FieldError](err); !refused {
			return fmt.Errorf("a collection without a text index returns %v, want a FieldError", err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	var got, want []string
	for n := windowDocument(at.Index) - windowSize + 1; n <= windowDocument(at.Index); n++ {
		for index, content := range n.contents() {
			if s.finds(n, index) {
				want = append(want, fmt.Sprint(n.id(), "/", index, ": ", content))
			}
		}
	}
	for _, hit := range result.Hits {
		got = append(got, fmt.Sprint(hit.Document.ID, "/", hit.Index, ": ", hit.Content))
		if q.Highlight && !strings.Contains(strings.Join(hit.Highlights, ""), "<em>ÇİÇEKLİ</em>") {
			return fmt.Errorf("%q has the highlights %q", hit.Content, hit.Highlights)
		}
		if q.WithEmbeddings && !slices.Equal(hit.Vector, windowDocument(0).vector(hit.Index)) {
			return fmt.Errorf("%q has the vector %v", hit.Content, hit.Vector.Floats())
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("at index %d:\n got %q\nwant %q", at.Index, got, want)
	}
	return nil
}

// Searches with every option run in collections of every analyzer, while commits add and delete non-ASCII texts and the
// text index writes and merges segments. Under the race detector, this finds state that goroutines share by mistake.
func TestConcurrentWritesAndSearches_Race(t *testing.T) {
	o := small()
	o.SegmentSnippets = 10
	st := openStore(t, t.TempDir(), o)
	db, release := st.DB()
	defer release()
	var collections []*snippet.Collection
	slideWindow := func() {
		n := windowDocument(db.Position().Index + 1)
		commit(t, db, func(b *Batch) {
			for _, analyzer := range snippet.Analyzers[len(collections):] {
				id, err := b.NewCollectionID()
				must(t, err)
				collections = append(collections, &snippet.Collection{Name: string(analyzer), ID: id,
					Metric: snippet.Cosine, Analyzer: analyzer, Dimension: 4})
			}
			for _, c := range collections {
				n.put(t, b, c)
				if n > windowSize {
					oldest, err := b.Document(c.ID, (n - windowSize).id())
					must(t, err)
					must(t, b.DeleteDocument(c.ID, oldest))
				}
				must(t, b.PutCollection(c))
			}
		})
	}
	for range windowSize {
		slideWindow()
	}

	// All searchers work on the same analyzer at the same time, and so does the commit.
	const searchers = 3
	for _, analyzer := range snippet.Analyzers {
		searches := windowSearches(t, windowDocument(db.Position().Index))
		var running sync.WaitGroup
		for searcher := range searchers {
			running.Go(func() {
				for i := searcher; i < len(searches); i += searchers {
					if err := searches[i].check(t, st, analyzer); err != nil {
						t.Errorf("analyzer %s, %s: %v", analyzer, searches[i].name, err)
					}
				}
			})
		}
		func() {
			defer running.Wait() // also if a commit fails the test
			slideWindow()
			slideWindow()
		}()
	}
}
