package speaker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/internal/dates"
	"github.com/snipdb/snipdb/storage/internal/lang"
)

// candidate is a word of a query that may be a speaker's name.
type candidate struct {
	word string
	at   int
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
		case lang.Unspaced(first):
			list = appendSubstrings(list, word, at)
		case !anyCase && unicode.IsLower(first):
		case kindOf(word) != name: // a role or a heading
		case strings.HasSuffix(" "+query[:at], " -"): // an excluded word
		case caseIsNoClue && isAuxiliary(word) && possessive(query[at+len(word):]) == 0: // "Will it rain?"
		case marksOrdinaryWord(query[:at]) && (unicode.IsLower(first) || !followsForeignA(query, at)):
		default:
			list = append(list, candidate{word, at, at > 0 && unicode.IsUpper(first)})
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
			list = append(list, candidate{word: part, at: at + i})
			_, size := utf8.DecodeLastRuneInString(part)
			part = part[:len(part)-size]
		}
	}
	return list
}

// followsForeignA reports whether a word follows an "a" or "an" that isn't the English article: "a María", "an Lena".
func followsForeignA(query string, at int) bool {
	before := " " + query[:at]
	return (strings.HasSuffix(before, " a ") || strings.HasSuffix(before, " an ")) && !lang.IsEnglish(query)
}

// isAuxiliary reports whether a word is both a name and a verb with which questions begin.
func isAuxiliary(word string) bool {
	return strings.EqualFold(word, "will") || strings.EqualFold(word, "may")
}

// marksOrdinaryWord reports whether a text ends in words that no person's name follows: "the bill", "how to mark",
// "Which Python version".
func marksOrdinaryWord(before string) bool {
	return strings.EqualFold(before, "which ") ||
		slices.ContainsFunc([]string{"the", "a", "an", "my", "our", "your", "his", "their", "how to"},
			func(words string) bool { return strings.HasSuffix(" "+before, " "+words+" ") })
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

// Count returns the document frequencies that Named needs, by term, without those that are 0. docFreq returns one.
// If there are no turns, it is called once at most.
func Count(query string, docFreq func(term string) (int, error)) (map[string]int, error) {
	list := candidates(norm.NFC.String(query))
	if len(list) == 0 {
		return nil, nil
	}
	return count(list, docFreq)
}

func count(list []candidate, docFreq func(term string) (int, error)) (map[string]int, error) {
	turns, err := docFreq(AnyTurn)
	if turns == 0 || err != nil {
		return nil, err
	}
	counts := map[string]int{AnyTurn: turns}
	// has looks a term up once. The first error ends all lookups.
	has := func(term string) bool {
		if _, known := counts[term]; !known && err == nil {
			counts[term], err = docFreq(term)
		}
		return counts[term] > 0
	}
	for _, c := range list {
		if isUnspaced(c.word) && !has(prefixTerm(c.word)) || !has(turnsTerm(c.word)) {
			continue
		}
		if has(spokenTerm(c.word)) { // a question is spoken too
			has(questionTerm(c.word))
		}
		if !c.hasCase() {
			has(AnyQuestion)
		}
	}
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n == 0 })
	return counts, nil
}

// hasCase reports whether the candidate's script has capital letters.
func (c candidate) hasCase() bool {
	first, _ := utf8.DecodeRuneInString(c.word)
	return unicode.SimpleFold(first) != first
}

// speaks reports whether a candidate is a speaker. labels.txt can't list every label that isn't a person. A label that
// alternates with others is one. Otherwise it must show two of three signs, because many headings show one.
func (c candidate) speaks(counts map[string]int, snippets int64) bool {
	turns := counts[turnsTerm(c.word)]
	if turns == 0 {
		return false
	}
	repeated := turns > 1
	if repeated && onlyAsk(turns, counts[questionTerm(c.word)]) { // "Pregunta:"
		return false
	}
	if counts[exchangesKey(c.word)] >= minExchanges {
		return true
	}
	spoken := 4*counts[spokenTerm(c.word)] >= turns
	likeName := c.capitalized || !c.hasCase() && c.isAmongTalkers(counts)
	prominent := likeName && 10*int64(turns) >= snippets
	if repeated {
		return spoken || prominent
	}
	return spoken && prominent
}

// onlyAsk reports whether nearly all of some turns are bare questions, as those of an FAQ are.
func onlyAsk(turns, questions int) bool { return 10*questions >= 9*turns }

// isAmongTalkers stands in for the capital letter that tells a name from a noun: the label has three turns or more,
// and the other labels both ask and tell. Notes have hardly any questions, and the other label of an FAQ nothing else.
func (c candidate) isAmongTalkers(counts map[string]int) bool {
	own := counts[turnsTerm(c.word)]
	turns := counts[AnyTurn] - own
	questions := counts[AnyQuestion] - counts[questionTerm(c.word)]
	return own >= 3 && 10*questions >= turns && !onlyAsk(turns, questions)
}

// Speaks reports whether a label is that of a speaker, by the signs that need no other snippet to be read. docFreq
// counts among so many snippets.
func Speaks(label string, snippets int64, docFreq func(term string) (int, error)) (bool, error) {
	for _, word := range Words(label) { // the first word stands for the label
		c := candidate{word: word, capitalized: word != strings.ToLower(word)}
		counts, err := count([]candidate{c}, docFreq)
		// No query has marked this label as a name, so two notes with one heading must not be enough.
		return counts[turnsTerm(word)] >= 3 && c.speaks(counts, snippets), err
	}
	return false, nil
}

// Named returns the speakers that a query names, as it writes them, and the query without their names. counts are those
// of Count and CountExchanges, among so many snippets.
func Named(query string, counts map[string]int, snippets int64) (speakers []string, rest string) {
	if len(counts) == 0 {
		return nil, query
	}
	written := query
	query = norm.NFC.String(query)
	var kept strings.Builder
	copied := 0  // the query is handled up to this offset
	nameEnd := 0 // the end of the last name, or 0
	for _, c := range candidates(query) {
		if c.at < nameEnd { // a part of a longer name
			continue
		}
		if !c.speaks(counts, snippets) || slices.Contains(strings.Fields(dates.Words(query)), c.word) { // "in May"
			continue
		}
		between := query[nameEnd:c.at]
		adjacent := slices.Contains([]string{" ", "-", "", "·", "・"}, between)
		if nameEnd > 0 && adjacent { // "Ana Silva" and "Jean-Luc" are one speaker each
			speakers[len(speakers)-1] += cmp.Or(between, " ") + c.word
		} else {
			speakers = append(speakers, c.word)
			kept.WriteString(query[copied:c.at])
		}
		nameEnd = c.at + len(c.word)
		copied = nameEnd + possessive(query[nameEnd:])
	}
	if len(speakers) == 0 {
		return nil, written
	}
	var distinct []string
	for _, s := range speakers {
		if !slices.ContainsFunc(distinct, func(other string) bool { return strings.EqualFold(s, other) }) {
			distinct = append(distinct, s)
		}
	}
	return distinct, strings.Join(strings.Fields(kept.String()+query[copied:]), " ")
}

// IsAboutAsker reports whether a query has "I" or "my", other than in a polite opening. Then the answer may be the
// asker's own turn: what answers "What did I tell Ana?" was not said by Ana.
func IsAboutAsker(query string) bool {
	// In lower case, "i" is a common word of Polish, Italian, Swedish and others.
	mayBeI := lang.IsEnglish(query) || strings.Contains(" "+query, " I ")
	query = strings.ToLower(query)
	for _, opening := range []string{"may i ask", "can i ask", "could i ask", "i wonder", "i want to know"} {
		query = strings.TrimPrefix(query, opening)
	}
	for _, word := range Words(query) {
		if word == "i" && mayBeI || word == "my" {
			return true
		}
	}
	return false
}
