package text

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

// If all terms of a phrase are common, only the likeliest candidates are verified. An excluded phrase is refused
// instead, because the unverified candidates would wrongly remain among the hits.
func TestAPhraseOfCommonTerms(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	const snippets = maxPhraseRead + 10
	content := func(i uint64) string {
		if i == 7 {
			return "of the of the"
		}
		return "the of"
	}
	d := NewDelta(0)
	for i := range uint64(snippets) {
		_, tokens := a.AppendTokens(nil, "", content(i))
		d.Add(i, 1, tokens)
	}
	read := 0
	ix := &Index{
		Analyzer: a, Tombstones: NewTombstones(), Snippets: snippets, Tokens: 2 * snippets,
		Parts: []Part{whole(d)},
		Text: func(i uint64) (string, error) {
			read++
			return content(i), nil
		},
	}
	var found []uint64
	search := func(c Clause) error {
		return ix.Search(t.Context(), &Query{Clauses: []Clause{c}}, math.MaxInt, func(hits []Hit) {
			for _, h := range hits {
				found = append(found, h.Number)
			}
		})
	}
	phrase := Clause{Terms: []string{"of", "the"}, Times: 1}
	if err := search(phrase); err != nil || !slices.Equal(found, []uint64{7}) || !ix.Partial || read != likelyPhrases {
		t.Errorf("found %v, partial %t, %d texts read, %v", found, ix.Partial, read, err)
	}
	phrase.Not = true
	if broad, ok := errors.AsType[*TooBroadError](search(phrase)); !ok {
		t.Errorf("an excluded phrase: %v, want a TooBroadError", broad)
	}
}

// Only texts that contain all terms of the phrase are read.
func TestAPhraseIsLookedUpByItsRarestTerm(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	d := NewDelta(0)
	var texts []string
	for i := range uint64(1000) {
		s := "common word"
		if i%100 == 5 {
			s = fmt.Sprintf("word zebra common %d", i)
		}
		texts = append(texts, s)
		_, tokens := a.AppendTokens(nil, "", s)
		d.Add(i, 1, tokens)
	}
	s := &search{Index: &Index{Analyzer: a, Tombstones: NewTombstones(),
		Parts: []Part{whole(d)},
		Text:  func(i uint64) (string, error) { return texts[i], nil },
	}, ctx: t.Context()}
	found, err := s.phrase(Clause{Terms: []string{"zebra", "common"}})
	if err != nil || len(found) != 10 || found[3].Number != 305 || s.phraseTexts != 10 {
		t.Errorf("%d texts read, found %v, %v", s.phraseTexts, found, err)
	}
}

func TestAPhraseIsCounted(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		phrase, text string
		want         uint32
	}{
		{"a b", "a b, a a b", 2},
		{"a a", "a a a b a a", 3},
		{"a b a b c", "a b a b a b c", 1},
		{"a b a", "a b a b a", 2},
		{"a b", "b a", 0},
	} {
		if got := newPattern(Clause{Terms: strings.Fields(test.phrase)}).count(a, test.text); got != test.want {
			t.Errorf("%q is %d times in %q, want %d", test.phrase, got, test.text, test.want)
		}
	}
}

// Frequent terms may come from the title, which a signature doesn't cover. The text is read only if the title does have
// the phrase, or the signature allows it.
func TestASignatureSparesTextsWithFrequentTerms(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	snippets := []struct{ title, text string }{
		{"", "two two one one"},
		{"two, one", "nothing"},
		{"one two", "nothing"},
		{"One two", "# One two\nand then some more words with one two and others behind them"},
		{"", "one two one two"},
	}
	d := NewDelta(0)
	var signatures PhraseSignatures
	for i, s := range snippets {
		_, tokens := a.AppendTokens(nil, s.title, s.text)
		d.Add(uint64(i), 1, tokens)
		signatures.Add(uint64(i), tokens)
	}
	var read []uint64
	s := &search{Index: &Index{Analyzer: a, Tombstones: NewTombstones(), Parts: []Part{whole(d)},
		Signatures: func(uint64) *PhraseSignatures { return &signatures },
		Title:      func(i uint64) (string, error) { return snippets[i].title, nil },
		Text: func(i uint64) (string, error) {
			read = append(read, i)
			return snippets[i].text, nil
		},
	}, ctx: t.Context()}
	found, err := s.phrase(Clause{Terms: []string{"one", "two"}})
	want := []Posting{{2, 2, 1}, {3, 3, 14}, {4, 2, 4}}
	if err != nil || !slices.Equal(found, want) || !slices.Equal(read, []uint64{2, 3, 4}) {
		t.Errorf("found %v, want %v; read %v, %v", found, want, read, err)
	}
}
