package dates

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// A date without a year normally means its most recent occurrence. In "March last year" that may be wrong, and a wrong
// date is worse than none. There are many ways to refer to another year, but nearly all contain the noun "year": "vor
// zwei Jahren", "l'année d'avant". So if a query has that noun, its dates without a year are ignored, unless the noun
// follows a year's number or is part of "this year". The price is that an unrelated phrase such as "30 Jahre alt" has
// the same effect. English phrases aren't inflected, so for English whole phrases are listed instead of the noun.

// yearWords are the words with which a language speaks of years.
type yearWords struct {
	// nouns are the forms of "year", as nounKey returns them.
	nouns []string
	// this holds the folded phrases for "this year", and other the phrases for other years, such as "last year". A
	// phrase needn't contain the noun: the Norwegian "i fjor" doesn't.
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

// yearWordsOf parses a language's entry in moreYearWords.
func yearWordsOf(code string) yearWords {
	more := moreYearWords[code]
	return yearWords{nouns: nounKeys(more.nouns), this: phrases(more.this), other: phrases(more.other)}
}

// nounKey normalizes a word for comparison with the nouns for "year". A word of one or two letters keeps its accents,
// because the Swedish "år" (year) would otherwise equal "är" (is).
func nounKey(word string) string {
	if utf8.RuneCountInString(word) <= 2 {
		return strings.ToLower(word)
	}
	return fold(word)
}

// nounKeys returns the nounKey of each word in a list. It leaves out "an", which means "year" in French and Romanian.
// Otherwise a short English query with the article "an" and "3 August" could be taken for Romanian, and lose its date.
func nounKeys(list string) (keys []string) {
	for _, w := range split(list).words {
		if w.written != "an" {
			keys = append(keys, nounKey(w.written))
		}
	}
	return keys
}

// otherNumberedYear matches Chinese, Japanese and Korean phrases such as "last year" and "years ago". It can't just
// match 年 (year), which is part of too many other words.
var otherNumberedYear = regexp.MustCompile(
	`[去昨前明来來后後翌旧舊上下同那当當]一?年|年[前后後]|작년|내년|전년|지난 ?해|년 ?[전후]`)

// speaksOfOtherYear reports whether the text refers to another year without giving its number, as "last year" does.
// Only the languages of the date f are tried.
func (t *text) speaksOfOtherYear(f found) bool {
	if f.numbered {
		return otherNumberedYear.MatchString(t.s)
	}
	// If the day has a dot, as in "3. Mai", try only the languages that write this dot. Otherwise the German word "ans"
	// would be read as the French for "years".
	hasDot := f.Day != 0 && t.hasDot(len(f.before))
	needsDot := hasDot && slices.ContainsFunc(f.languages, func(l *language) bool { return l.dot })
	candidates := slices.DeleteFunc(slices.Clone(f.languages), func(l *language) bool { return needsDot && !l.dot })

	// Languages that share a month's name may share the noun "year" too. So a word that is part of "this year" in one
	// candidate language is ignored in all of them.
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
		isNumbered := year(t.key(i-1)) != 0 // the noun follows the year's number: "2023 года"
		if isNoun && !isNumbered && !isThisYear[i] {
			return true
		}
	}
	return false
}

// inPhrases reports, for each word of the text, whether it lies within an occurrence of one of the phrases.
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
