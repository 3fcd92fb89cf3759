package text

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// indexOf returns an index of texts, whose numbers are their positions in the list.
func indexOf(t *testing.T, analyzer string, texts ...string) *Index {
	t.Helper()
	a, err := New(analyzer)
	if err != nil {
		t.Fatal(err)
	}
	d := NewDelta(0)
	total := 0
	for i, s := range texts {
		_, tokens := a.AppendTokens(nil, "", s)
		d.Add(uint64(i), 1, tokens)
		total += tokens.Count
	}
	v := NewVocabulary(analyzer)
	v.AddDelta(d, 0)
	return &Index{
		Analyzer: a, Tombstones: NewTombstones(), Snippets: uint64(len(texts)), Tokens: uint64(total),
		Parts:      []Part{whole(d)},
		Text:       func(number uint64) (string, error) { return texts[number], nil },
		Vocabulary: func() (*Vocabulary, error) { return v, nil },
	}
}

// parsed returns a query with the forms that an index has.
func parsed(t *testing.T, ix *Index, query string) *Query {
	t.Helper()
	q := Parse(ix.Analyzer, query)
	if err := ix.AddForms(q); err != nil {
		t.Fatal(err)
	}
	return q
}

func TestEachFormOfAWordFindsTheOthersAndItselfFirst(t *testing.T) {
	for _, family := range []string{
		"paint paints painted painting paintings",
		"run runs running ran",
		"study studies studied studying",
		"adopt adopted adoption",
		"hike hiking hiked",
		"buy buying bought",
		"go going goes went gone",
		"child children",
		"happy happiness",
		"café cafés",
		"mp3file mp3files",
	} {
		forms := strings.Fields(family)
		texts := append(slices.Clone(forms), "pain", "rung", "student", "adapt", "good", "chill")
		for _, analyzer := range []string{Standard, CJK} {
			for i, form := range forms {
				if got := ranked(t, analyzer, form, texts...); len(got) != len(forms) || got[0] != i ||
					slices.Max(got) >= len(forms) {
					t.Errorf("%s: %q finds %v of %q", analyzer, form, got, texts)
				}
				if others := slices.Delete(slices.Clone(forms), i, i+1); len(ranked(t, analyzer, form, others...)) != len(others) {
					t.Errorf("%s: %q doesn't find all of %q", analyzer, form, others)
				}
			}
		}
	}
}

func TestBothAnalyzersFindIrregularForms(t *testing.T) {
	families := []string{
		"add adds added adding", "stuff stuffs stuffed stuffing", "embed embeds embedded embedding", "bus buses",
		"quiz quizzes quizzed", "panic panics panicked panicking", "glue glues glued gluing", "menu menus",
		"experience experiences experienced", "buy buys buying bought", "pay pays paid", "child children",
		"go goes going went gone",
	}
	formsOf := map[string]string{}
	for form, base := range lexicon.IrregularForms() {
		formsOf[base] += " " + form
	}
	for base, forms := range formsOf {
		families = append(families, base+forms)
	}
	for _, analyzer := range []string{Standard, "english"} {
		for _, family := range families {
			forms := strings.Fields(family)
			for _, form := range forms {
				if got := ranked(t, analyzer, capitalize(form), forms...); len(got) != len(forms) {
					t.Errorf("%s: %q finds %v of %q", analyzer, form, got, forms)
				}
			}
		}
		for query, other := range map[string]string{"founded": "find", "+buy": "bought", "ads": "add"} {
			if len(ranked(t, analyzer, query, other)) > 0 {
				t.Errorf("%s: %q finds %q", analyzer, query, other)
			}
		}
	}
}

func TestOperatorsStopWordsAndNamesHaveNoOtherForms(t *testing.T) {
	texts := []string{"she painted walls", "she paints walls", "my own way"}
	for query, want := range map[string][]int{
		"+painted":         {0},
		"walls -painted":   {1},
		`+"painted walls"`: {0},
		"painte*":          {0},
		"owned":            nil,
		"is Paint here":    {1}, // a name has only its plural
		"Painting":         {0, 1},
		"How to Paint It":  {0, 1}, // in title case, a capital letter says nothing
	} {
		if got := ranked(t, Standard, query, texts...); !slices.Equal(got, want) {
			t.Errorf("%q finds %v, want %v", query, got, want)
		}
	}
}

func TestOtherFormsAreHighlighted(t *testing.T) {
	const content = "She painted what he bought"
	ix := indexOf(t, Standard, content)
	got := Highlight(ix.Analyzer, parsed(t, ix, "buy paintings"), content)
	if want := []string{"She <em>painted</em> what he <em>bought</em>"}; !slices.Equal(got, want) {
		t.Errorf("the highlights are %q, want %q", got, want)
	}
}

// Each shard has forms that the other lacks.
func TestShardsScoreOtherFormsAsOneIndex(t *testing.T) {
	texts := []string{"paint it", "painted and painting", "paints", "a painting of paintings", "walls", "painted walls"}
	scores := func(ix *Index, query string, first int, into []float64) {
		err := ix.Search(t.Context(), parsed(t, ix, query), math.MaxInt, func(hits []Hit) {
			for _, hit := range hits {
				into[first+int(hit.Number)] = hit.Score
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, query := range []string{"paint", "paintings wall", "painted paints", "walled"} {
		want := make([]float64, len(texts))
		scores(indexOf(t, Standard, texts...), query, 0, want)
		for cut := range texts {
			shards := []*Index{indexOf(t, Standard, texts[:cut]...), indexOf(t, Standard, texts[cut:]...)}
			global := &Counts{DocFreq: map[string]int{}}
			for _, ix := range shards {
				counts, err := ix.Count(t.Context(), parsed(t, ix, query))
				if err != nil {
					t.Fatal(err)
				}
				global.Add(counts)
			}
			got := make([]float64, len(texts))
			for i, ix := range shards {
				ix.Global = global
				scores(ix, query, i*cut, got)
			}
			if !slices.Equal(got, want) || slices.Max(want) == 0 {
				t.Errorf("%q, split at %d: the scores are %v, want %v", query, cut, got, want)
			}
		}
	}
}
