package speaker

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/dates"
)

// candidate is a word of a query that may be a speaker's name.
type candidate struct {
	word string
	at   int
	// capitalized: it has a capital letter that the beginning of the query doesn't explain.
	capitalized bool
}

// candidates returns the words of a query that are written like names. If the query has no capital letters at all, any
// word may be one.
func candidates(query string) (list []candidate) {
	anyCase := !strings.ContainsFunc(query, unicode.IsUpper)
	for at, word := range Words(query) {
		first, size := utf8.DecodeRuneInString(word)
		// An auxiliary verb is only told from a name by its capital letter within a sentence, or by a possessive.
		caseIsNoClue := at == 0 || anyCase
		switch {
		case size == len(word), !unicode.IsLetter(first): // a single letter, or a number
		case !anyCase && unicode.IsLower(first):
		case kindOf(word) != name: // a role or a heading
		case strings.HasSuffix(" "+query[:at], " -"): // an excluded word
		case caseIsNoClue && isAuxiliary(word) && possessive(query[at+len(word):]) == 0: // "Will it rain?"
		case marksOrdinaryWord(query[:at]):
		default:
			list = append(list, candidate{word, at, at > 0 && unicode.IsUpper(first)})
		}
	}
	return list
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
	list := candidates(query)
	if len(list) == 0 {
		return nil, nil
	}
	turns, err := docFreq(AnyTurn)
	if turns == 0 || err != nil {
		return nil, err
	}
	counts := map[string]int{AnyTurn: turns}
	for _, c := range list {
		for _, term := range []string{turnsTerm(c.word), spokenTerm(c.word)} {
			n, err := docFreq(term)
			if err != nil {
				return nil, err
			}
			if n == 0 { // a word without turns has no spoken ones either
				break
			}
			counts[term] = n
		}
	}
	return counts, nil
}

// speaks reports whether a candidate is a speaker. labels.txt can't list every label that isn't a person, and some of
// those show one of the three signs below. So a speaker must show two.
func (c candidate) speaks(counts map[string]int, snippets int64) bool {
	turns := counts[turnsTerm(c.word)]
	repeated := turns > 1
	spoken := turns > 0 && 4*counts[spokenTerm(c.word)] >= turns
	prominent := turns > 0 && c.capitalized && 10*int64(turns) >= snippets
	if repeated {
		return spoken || prominent
	}
	return spoken && prominent
}

// Named returns the speakers that a query names, as it writes them, and the query without their names. counts are those
// of Count, among so many snippets.
func Named(query string, counts map[string]int, snippets int64) (speakers []string, rest string) {
	if len(counts) == 0 {
		return nil, query
	}
	var kept strings.Builder
	copied := 0  // the query is handled up to this offset
	nameEnd := 0 // the end of the last name, or 0
	for _, c := range candidates(query) {
		if !c.speaks(counts, snippets) || slices.Contains(strings.Fields(dates.Words(query)), c.word) { // "in May"
			continue
		}
		between := query[nameEnd:c.at]
		adjacent := between == " " || between == "-"
		if nameEnd > 0 && adjacent { // "Ana Silva" and "Jean-Luc" are one speaker each
			speakers[len(speakers)-1] += between + c.word
		} else {
			speakers = append(speakers, c.word)
			kept.WriteString(query[copied:c.at])
		}
		nameEnd = c.at + len(c.word)
		copied = nameEnd + possessive(query[nameEnd:])
	}
	if len(speakers) == 0 {
		return nil, query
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
	query = strings.ToLower(query)
	for _, opening := range []string{"may i ask", "can i ask", "could i ask", "i wonder", "i want to know"} {
		query = strings.TrimPrefix(query, opening)
	}
	for _, word := range Words(query) {
		if word == "i" || word == "my" {
			return true
		}
	}
	return false
}
