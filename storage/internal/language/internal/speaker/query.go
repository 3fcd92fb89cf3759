package speaker

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/internal/language/internal/dates"
	"github.com/snipdb/snipdb/storage/internal/language/internal/langid"
)

// Count returns the document frequencies that Named needs, by term, without those that are 0.
// If there are no turns, docFreq is called only once.
func Count(query string, docFreq func(term string) (int, error)) (map[string]int, error) {
	// Most collections have no turns, and nearly every query has a candidate, so the turns are counted first.
	turns, err := docFreq(AnyTurn)
	if turns == 0 || err != nil {
		return nil, err
	}
	return count(candidates(norm.NFC.String(query)), turns, docFreq)
}

// count is Count for some candidates, given the number of turns.
func count(list []candidate, turns int, docFreq func(term string) (int, error)) (_ map[string]int, err error) {
	if len(list) == 0 || turns == 0 {
		return nil, nil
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
		mayBeLabel := !isUnspaced(c.word) || has(prefixTerm(c.word))
		if !mayBeLabel || !has(turnsTerm(c.word)) {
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

// Speaks reports whether a label is that of a speaker, by the signs that need no other snippet to be read. snippets
// is the number of snippets among which docFreq counts.
func Speaks(label string, snippets int64, docFreq func(term string) (int, error)) (bool, error) {
	for _, word := range Words(label) { // the first word stands for the label
		c := candidate{word: word, capitalized: word != strings.ToLower(word)}
		turns, err := docFreq(AnyTurn)
		if err != nil {
			return false, err
		}
		counts, err := count([]candidate{c}, turns, docFreq)
		// No query has marked this label as a name, so a frequent heading must not be enough.
		talks := counts[turnsTerm(word)] >= 3 && counts[spokenTerm(word)] > 0
		return talks && c.speaks(counts, snippets), err
	}
	return false, nil
}

// Named returns the speakers that a query names, as it writes them but without case endings, and the query without
// their names. counts are those of Count and CountExchanges, and snippets is the number of searched snippets.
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
		if c.at < nameEnd { // a part of a longer name, or another reading of the same word
			continue
		}
		if !c.speaks(counts, snippets) {
			continue
		}
		if slices.Contains(strings.Fields(dates.Words(query)), query[c.at:c.end]) { // "in May"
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
		nameEnd = c.end
		copied = nameEnd + possessive(query[nameEnd:])
	}
	if len(speakers) == 0 {
		return nil, written
	}
	var distinct []string
	for _, s := range speakers {
		if !slices.ContainsFunc(distinct, func(other string) bool { return isSameName(s, other) }) {
			distinct = append(distinct, s)
		}
	}
	return distinct, strings.Join(strings.Fields(kept.String()+query[copied:]), " ")
}

var capitalI = regexp.MustCompile(`(^| )I\b`)

// foreignI matches "I" in the languages in which it is a word that few others have. 我 is also "me", so it must
// begin the query, and not as a part of "I want to know".
var foreignI = regexp.MustCompile(`(^| )(ich|yo|я|내가|제가|أنا) |(^| )j['’]|^我[^想要]|[私僕][はが]`)

// IsAboutAsker reports whether a query has "I" or "my", other than in a polite opening. Then the answer may be the
// asker's own turn: what answers "What did I tell Ana?" was not said by Ana.
func IsAboutAsker(query string) bool {
	lower := strings.ToLower(query)
	isEnglish := langid.IsEnglish(query)
	// In lower case, "i" is a common word of Polish, Italian, Swedish and others.
	mayBeI := isEnglish || lower == query || capitalI.MatchString(query)
	if !isEnglish && foreignI.MatchString(lower) {
		return true
	}
	for _, opening := range []string{"may i ask", "can i ask", "could i ask", "i wonder", "i want to know"} {
		lower = strings.TrimPrefix(lower, opening)
	}
	for _, word := range Words(lower) {
		isI := word == "i" && mayBeI
		if isI || word == "my" {
			return true
		}
	}
	return false
}
