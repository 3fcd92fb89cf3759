package dates

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// A date without a year is taken for the latest one. In "March last year" that is wrong, and a wrong date is worse than
// none. There are many ways to name another year, but nearly all have the noun: "vor zwei Jahren", "l'année d'avant".
// So a query that speaks of a year, other than by its number or as this year, has no date without a year. That also
// costs the date of "30 Jahre alt". English doesn't inflect its phrases, so they are listed instead of its noun.

// yearWords are the words with which a language speaks of years.
type yearWords struct {
	// nouns are the forms of "year", as nounKey returns them.
	nouns []string
	// this and other are folded phrases. Those for last and next year may lack the noun: "i fjor".
	this, other []string
}

// moreYearWords has the common forms that CLDR lacks, most of them in the genitive.
var moreYearWords = map[string]struct{ nouns, this, other string }{
	"ar": {nouns: "العام, عام", this: "هذا العام, هذه السنة"},
	"cs": {nouns: "loni, vloni, roce", this: "tohoto roku"},
	"de": {nouns: "jahres, jahre, vorjahr, vorjahres", this: "dieses jahres, diesen jahres, diesem jahr"},
	"en": {other: "last year, next year, previous year, prior year, past year, following year, coming year, " +
		"that year, same year, year ago, years ago, year back, years back, year before, years before, " +
		"year earlier, years earlier, year after, years after, year later, years later"},
	"fi": {nouns: "vuoden", this: "tämän vuoden"},
	"fr": {other: "l’an, un an"},
	"he": {nouns: "בשנה"},
	"hi": {nouns: "साल", this: "इस साल"},
	"hu": {nouns: "tavaly"},
	"pl": {this: "tego roku"},
	"pt": {this: "deste ano, neste ano"},
	"ro": {other: "un an"},
	"ru": {this: "этого года"},
	"sv": {nouns: "fjol"},
	"tr": {nouns: "sene, yılın"},
}

// yearWordsOf returns a language's words of moreYearWords.
func yearWordsOf(code string) yearWords {
	more := moreYearWords[code]
	return yearWords{nouns: nounKeys(more.nouns), this: phrases(more.this), other: phrases(more.other)}
}

// nounKey folds a word, unless it is so short that its accent tells it from a common one: the Swedish "år" and "är".
func nounKey(word string) string {
	if utf8.RuneCountInString(word) <= 2 {
		return strings.ToLower(word)
	}
	return fold(word)
}

// nounKeys returns the keys of the words of a list. It leaves out the French and Romanian "an", because a short English
// query with that article and "3 August" can't be told from a Romanian one.
func nounKeys(list string) (keys []string) {
	for _, w := range split(list).words {
		if w.written != "an" {
			keys = append(keys, nounKey(w.written))
		}
	}
	return keys
}

// otherNumberedYear matches another year than this one. 年 alone is a part of too many words.
var otherNumberedYear = regexp.MustCompile(
	`[去昨前明来來后後翌旧舊上下同那当當]一?年|年[前后後]|작년|내년|전년|지난 ?해|년 ?[전후]`)

// speaksOfOtherYear reports whether a text speaks of a year that it doesn't number, in a language of a date.
func (t *text) speaksOfOtherYear(f found) bool {
	if f.numbered {
		return otherNumberedYear.MatchString(t.s)
	}
	// The dot of "3. Mai" rules out French, in which the German word "ans" means years.
	hasDot := f.Day != 0 && t.hasDot(len(f.before))
	needsDot := hasDot && slices.ContainsFunc(f.languages, func(l *language) bool { return l.dot })
	candidates := slices.DeleteFunc(slices.Clone(f.languages), func(l *language) bool { return needsDot && !l.dot })

	// Languages that share a month may share the noun too, so this year counts in any of them.
	isThisYear := make([]bool, len(t.words))
	for _, l := range candidates {
		if slices.Contains(t.inPhrases(l.years.other), true) {
			return true
		}
		for i, in := range t.inPhrases(l.years.this) {
			isThisYear[i] = isThisYear[i] || in
		}
	}
	for i, w := range t.words {
		key := nounKey(w.written)
		isNoun := slices.ContainsFunc(candidates, func(l *language) bool { return slices.Contains(l.years.nouns, key) })
		isNumbered := year(t.key(i-1)) != 0 // "2023 года"
		if isNoun && !isNumbered && !isThisYear[i] {
			return true
		}
	}
	return false
}

// inPhrases reports for each word whether it is a part of one of some phrases.
func (t *text) inPhrases(phrases []string) []bool {
	in := make([]bool, len(t.keys))
	for _, phrase := range phrases {
		wanted := strings.Fields(phrase)
		for i := 0; i+len(wanted) <= len(t.keys); i++ {
			if !slices.Equal(t.keys[i:i+len(wanted)], wanted) {
				continue
			}
			for j := range wanted {
				in[i+j] = true
			}
		}
	}
	return in
}
