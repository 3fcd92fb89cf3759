package text

import (
	"slices"
	"strings"
	"sync"

	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// An analyzer without a language indexes words as they are written. A query finds their other forms by query-time
// stemming: each optional word is expanded to the words of the index that have the same English stem. Compared with an
// index of stems, the form in the query ranks above the others, operators and phrases stay exact, texts in other
// languages lose nothing, and writes don't pay for the stemmer.
//
// The analyzer english indexes stems. There a word is expanded only to the stems of its irregular forms.

// AddForms expands the optional words of a query to their other forms in the index. A short name has only its
// plural or singular, because another word with its stem is another name: Simone and Simon, Julie and July.
func (ix *Index) AddForms(q *Query) error {
	if !slices.ContainsFunc(q.Clauses, func(c Clause) bool { return c.Inflection != "" }) {
		return nil
	}
	v, err := ix.Vocabulary()
	if err != nil {
		return err
	}
	for i := range q.Clauses {
		c := &q.Clauses[i]
		if c.Inflection == "" {
			continue
		}
		shortName := c.Name && language.IsShortName(c.Terms[0])
		if !shortName {
			c.OtherForms = v.otherForms(c.Terms[0], c.Inflection)
		}
	}
	q.terms = nil // the cached set lacks the new forms
	return nil
}

// otherForms returns the union of a word's inflection and of the other words with the same stem.
func (v *Vocabulary) otherForms(word, inflection string) string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	var stem uint64
	if id, found := v.words.find(word); found {
		stem = v.stems[id]
	} else {
		stem = lexicon.StemHash(word)
	}
	union := make([]byte, 0, 256)
	// Leave out an inflection that no snippet has. The vocabulary can't tell that for a term that isn't a word.
	if _, found := v.words.find(inflection); found || lexicon.WordLength(inflection) == 0 {
		union = append(append(union, unionSeparator...), inflection...)
	}
	// byStem has only the lower half of each hash, so the whole hash is compared.
	for id := range v.byStem.with(uint32(stem)) {
		if form := v.words.term(id); v.stems[id] == stem && string(form) != word && string(form) != inflection {
			union = append(append(union, unionSeparator...), form...)
		}
	}
	return strings.TrimPrefix(string(union), unionSeparator)
}

// irregularStems returns the union of the stems that the analyzer english gives to the forms of a word, without the
// word's own stem.
func irregularStems(word, stem string) string {
	families := irregularFamilies()
	family, irregular := families.byForm[strings.ToLower(word)]
	if !irregular {
		family = families.byStem[stem]
	}
	others := slices.DeleteFunc(slices.Clone(family), func(s string) bool { return s == stem })
	return strings.Join(others, unionSeparator)
}

// stemFamilies has, for each irregular English word, the sorted stems of its forms.
type stemFamilies struct {
	// byStem is keyed by the stem of the base form, which its regular forms share. byForm is keyed by the irregular
	// form itself, not by its stem: "founded" has the stem "found", but isn't a form of "find".
	byStem, byForm map[string][]string
}

// irregularFamilies returns read-only maps.
var irregularFamilies = sync.OnceValue(func() stemFamilies {
	a, _ := New(englishName)
	families := stemFamilies{map[string][]string{}, map[string][]string{}}
	for form, base := range lexicon.IrregularForms() {
		own := a.stemFully(base)
		family := append(families.byStem[own], own, a.stemFully(form))
		family = slices.DeleteFunc(family, func(stem string) bool { return stopWords()[englishName][stem] })
		slices.Sort(family)
		families.byStem[own] = slices.Compact(family)
	}
	for form, base := range lexicon.IrregularForms() {
		families.byForm[form] = families.byStem[a.stemFully(base)]
	}
	return families
})
