package speaker

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// candidate is a word of a query that may be a speaker's name.
type candidate struct {
	// word is the name in its base form, as a turn's label would have it. query[at:end] is the name as the query writes
	// it, possibly inflected.
	word    string
	at, end int
	// capitalized is set if the word begins with a capital letter and isn't at the start of the query.
	capitalized bool
}

// candidates returns the words of a query that may be names, which are usually its capitalized words. If the query has
// no capital letters at all, any word may be a name. In a script without spaces, any part of a word may be one. The
// query must be in NFC.
func candidates(query string) (list []candidate) {
	anyCase := !strings.ContainsFunc(query, unicode.IsUpper)
	for at, word := range Words(query) {
		first, size := utf8.DecodeRuneInString(word)
		// "Will" and "May" are both verbs and names. They count as names only if they are capitalized after the start
		// of the query, or have a possessive 's.
		caseIsNoClue := at == 0 || anyCase
		switch {
		case size == len(word), !unicode.IsLetter(first): // a single letter, or a number
		case lexicon.Unspaced(first):
			list = appendSubstrings(list, word, at)
		case !anyCase && unicode.IsLower(first):
		case kindOf(word) != name: // a role or a heading
		case endsInWords(query[:at], "-"): // the query excludes the word: -Ana
		case caseIsNoClue && isAuxiliary(word) && possessive(query[at+len(word):]) == 0: // "Will it rain?"
		case marksOrdinaryWord(query[:at]) && !isNameAfterForeignA(query, at):
		case followsGermanDeterminer(query[:at]) && !langid.IsEnglish(query):
		default: // list the word as written before its base forms, so that Named prefers it
			end := at + len(word)
			for _, form := range append([]string{word}, nominatives(query, at, end)...) {
				list = append(list, candidate{form, at, end, at > 0 && unicode.IsUpper(first)})
			}
		}
	}
	return list
}

// appendSubstrings appends each substring of a word that has the length of a name, from 2 to maxUnspacedRunes
// characters. The substrings are ordered by offset, and longest first at each offset.
func appendSubstrings(list []candidate, word string, at int) []candidate {
	for i, first := range word {
		// A Korean name always begins its word, because particles are attached only at the end.
		if i > 0 && unicode.Is(unicode.Hangul, first) {
			continue
		}
		for part := firstRunes(word[i:], maxUnspacedRunes); len(part) > utf8.RuneLen(first); {
			list = append(list, candidate{word: part, at: at + i, end: at + i + len(part)})
			_, size := utf8.DecodeLastRuneInString(part)
			part = part[:len(part)-size]
		}
	}
	return list
}

// caseEnding is an ending of an inflected name, with the endings that the name's base form (the nominative) may have.
type caseEnding struct {
	ending      string
	nominatives []string
}

var russianCases = []caseEnding{
	{"а", []string{""}}, {"ом", []string{""}}, {"я", []string{"й", "ь"}}, {"ем", []string{"й", "ь"}},
	{"ы", []string{"а"}}, {"и", []string{"а", "я"}}, {"ой", []string{"а"}}, {"ей", []string{"а", "я"}},
	{"у", []string{"", "а"}}, {"ю", []string{"й", "ь", "я"}}, {"е", []string{"", "а", "я", "й", "ь"}},
}

var polishCases = []caseEnding{
	{"a", []string{""}}, {"em", []string{""}}, {"owi", []string{""}}, {"ie", []string{"", "a"}},
	{"ka", []string{"ek"}}, {"kiem", []string{"ek"}}, {"kowi", []string{"ek"}},
	{"y", []string{"a"}}, {"i", []string{"a", "ia"}}, {"ę", []string{"a"}}, {"ą", []string{"a"}},
}

// polish matches the letters and the question words that show a query to be Polish.
var polish = regexp.MustCompile(`(?i)[ąęłńśźż]|(^| )(co|czy|gdzie|ile|jak|jaka|jakie?|kiedy|kto) `)

// nominatives returns the possible base forms of the capitalized word query[at:end], if it may be an inflected name:
// Lena for "Lenas Auto", Ольга for "у Ольги", Anna for "auto Anny". The Polish endings are tried only in a Polish
// query, because in other languages Jenny and Jenna are different people.
func nominatives(query string, at, end int) (names []string) {
	word := query[at:end]
	if !lexicon.IsCapitalized(word) {
		return nil
	}
	if stem, ok := strings.CutSuffix(word, "s"); ok {
		next, spaced := strings.CutPrefix(query[end:], " ")
		beforeNoun := spaced && lexicon.IsCapitalized(next)
		if beforeNoun && !langid.IsEnglish(query) {
			return []string{stem}
		}
	}
	cases := russianCases
	if !langid.IsEnglish(query) && polish.MatchString(query) {
		cases = polishCases
	}
	for _, c := range cases {
		if stem, ok := strings.CutSuffix(word, c.ending); ok {
			for _, ending := range c.nominatives {
				names = append(names, stem+ending)
			}
		}
	}
	return names
}

// isLowerCase reports whether a word begins with a lowercase letter. In a script without case, both it and
// lexicon.IsCapitalized are false.
func isLowerCase(word string) bool {
	first, _ := utf8.DecodeRuneInString(word)
	return unicode.IsLower(first)
}

// germanDeterminer matches German articles and similar words. It omits those that are also words in other languages,
// such as "des" and "den".
var germanDeterminer = regexp.MustCompile(`(?i)^(der|die|das|dem|zu[mr]|(k?ein|welch)(e[mnrs]?)?)$`)

// followsGermanDeterminer reports whether the text before a word ends in a German determiner. The word is then a common
// noun, which German capitalizes like a name. A determiner after a comma doesn't count, because it is a relative
// pronoun: "das Buch, das Lena mag".
func followsGermanDeterminer(before string) bool {
	before = strings.TrimSuffix(before, " ")
	space := strings.LastIndexByte(before, ' ')
	return germanDeterminer.MatchString(before[space+1:]) && !strings.HasSuffix(before[:space+1], ", ")
}

// isNameAfterForeignA reports whether a capitalized word follows an "a" or "an" that isn't the English article:
// "a María", "an Lena".
func isNameAfterForeignA(query string, at int) bool {
	followsA := endsInWords(query[:at], "a ") || endsInWords(query[:at], "an ")
	return followsA && lexicon.IsCapitalized(query[at:]) && !langid.IsEnglish(query)
}

// isAuxiliary reports whether a word is both a name and a verb with which questions begin.
func isAuxiliary(word string) bool {
	return strings.EqualFold(word, "will") || strings.EqualFold(word, "may")
}

// marksOrdinaryWord reports whether the text before a word shows that the word isn't a person's name, as in "the bill",
// "how to mark" and "Which Python version".
func marksOrdinaryWord(before string) bool {
	return strings.EqualFold(before, "which ") ||
		slices.ContainsFunc([]string{"the ", "a ", "an ", "my ", "our ", "your ", "his ", "their ", "how to "},
			func(words string) bool { return endsInWords(before, words) })
}

// endsInWords reports whether text ends with suffix, and the suffix starts at the beginning of text or after a space.
func endsInWords(text, suffix string) bool {
	rest, ends := strings.CutSuffix(text, suffix)
	return ends && (rest == "" || strings.HasSuffix(rest, " "))
}

// possessive returns the length in bytes of a leading "'s" in text, or 0 if there is none.
func possessive(text string) int {
	for _, ending := range []string{"'s", "’s"} {
		if strings.HasPrefix(text, ending) {
			return len(ending)
		}
	}
	return 0
}
