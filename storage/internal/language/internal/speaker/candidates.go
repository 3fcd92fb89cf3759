package speaker

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// candidate is a word of a query that may be a speaker's name.
type candidate struct {
	// word is the name as a label would have it. The query has it from at to end, perhaps with a case ending.
	word    string
	at, end int
	// capitalized: it has a capital letter that the beginning of the query doesn't explain.
	capitalized bool
}

// candidates returns the words of a query that are written like names. If the query has no capital letters at all, any
// word may be one. So may any part of a word in a script without spaces. The query is in NFC.
func candidates(query string) (list []candidate) {
	anyCase := !strings.ContainsFunc(query, unicode.IsUpper)
	for at, word := range Words(query) {
		first, size := utf8.DecodeRuneInString(word)
		// An auxiliary verb is only told from a name by its capital letter within a sentence, or by a possessive.
		caseIsNoClue := at == 0 || anyCase
		switch {
		case size == len(word), !unicode.IsLetter(first): // a single letter, or a number
		case lexicon.Unspaced(first):
			list = appendSubstrings(list, word, at)
		case !anyCase && unicode.IsLower(first):
		case kindOf(word) != name: // a role or a heading
		case endsInWords(query[:at], "-"): // an excluded word
		case caseIsNoClue && isAuxiliary(word) && possessive(query[at+len(word):]) == 0: // "Will it rain?"
		case marksOrdinaryWord(query[:at]) && !isNameAfterForeignA(query, at):
		case followsGermanDeterminer(query[:at]) && !langid.IsEnglish(query):
		default: // the word as it is written comes first, so Named prefers it
			end := at + len(word)
			for _, form := range append([]string{word}, nominatives(query, at, end)...) {
				list = append(list, candidate{form, at, end, at > 0 && unicode.IsUpper(first)})
			}
		}
	}
	return list
}

// appendSubstrings appends the parts of a word that are as long as names: by their offsets, and the longest first.
func appendSubstrings(list []candidate, word string, at int) []candidate {
	for i, first := range word {
		if i > 0 && unicode.Is(unicode.Hangul, first) { // Korean attaches particles only to the end of a name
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

// caseEnding is an ending of inflected names, with the endings of the nominative that it may stand for.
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

// nominatives returns the names of which a capitalized word of a query may be another case: "Lenas Auto", "у Ольги",
// "auto Anny". The Polish endings are tried only in Polish, because elsewhere they tell people apart: Jenny and Jenna.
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

// isLowerCase is false for a script without case, as lexicon.IsCapitalized is.
func isLowerCase(word string) bool {
	first, _ := utf8.DecodeRuneInString(word)
	return unicode.IsLower(first)
}

// germanDeterminer leaves out the articles that are also words of other languages, such as "des" and "den".
var germanDeterminer = regexp.MustCompile(`(?i)^(der|die|das|dem|zu[mr]|(k?ein|welch)(e[mnrs]?)?)$`)

// followsGermanDeterminer reports whether the next word is a common noun, which German capitalizes like a name. After a
// comma, an article is a relative pronoun: "das Buch, das Lena mag".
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

// marksOrdinaryWord reports whether a text ends in words that no person's name follows: "the bill", "how to mark",
// "Which Python version".
func marksOrdinaryWord(before string) bool {
	return strings.EqualFold(before, "which ") ||
		slices.ContainsFunc([]string{"the ", "a ", "an ", "my ", "our ", "your ", "his ", "their ", "how to "},
			func(words string) bool { return endsInWords(before, words) })
}

// endsInWords reports whether a text ends in a suffix that begins the text or follows a space.
func endsInWords(text, suffix string) bool {
	rest, ends := strings.CutSuffix(text, suffix)
	return ends && (rest == "" || strings.HasSuffix(rest, " "))
}

// possessive returns the length of the 's with which a text begins, or 0.
func possessive(text string) int {
	for _, ending := range []string{"'s", "’s"} {
		if strings.HasPrefix(text, ending) {
			return len(ending)
		}
	}
	return 0
}
