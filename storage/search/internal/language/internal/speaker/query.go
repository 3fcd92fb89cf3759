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

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/dates"
	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
)

// Count returns the document frequencies that Named needs, by term. It omits terms whose frequency is 0. If no snippet
// is a turn, docFreq is called only once.
func Count(query string, docFreq func(term string) (int, error)) (map[string]int, error) {
	// Check for turns first, because that usually ends the work: most collections have no turns, whereas nearly every
	// query has a word that may be a name.
	turns, err := docFreq(AnyTurn)
	if turns == 0 || err != nil {
		return nil, err
	}
	return count(candidates(norm.NFC.String(query)), turns, docFreq)
}

// count implements Count for a list of candidates. turns is the document frequency of AnyTurn.
func count(list []candidate, turns int, docFreq func(term string) (int, error)) (_ map[string]int, err error) {
	if turns == 0 {
		return nil, nil
	}
	counts := map[string]int{AnyTurn: turns}
	// has reports whether any snippet has a term, and caches the frequency in counts. After an error, it looks up
	// nothing more.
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
		if has(spokenTerm(c.word)) { // every question is Spoken, so without spoken turns there are no questions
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

// speaks reports whether a candidate is a speaker rather than a heading, since labels.txt can't list all headings. A
// label that only asks questions, as in an FAQ, is not a speaker. A label that alternates with others is one. Any other
// label needs two of three signs, because many headings show one: it is repeated, its turns sound like speech, or it is
// prominent (it looks like a name and labels a tenth of the snippets).
func (c candidate) speaks(counts map[string]int, snippets int64) bool {
	turns := counts[turnsTerm(c.word)]
	if turns == 0 {
		return false
	}
	repeated := turns > 1
	if repeated && onlyAsk(turns, counts[questionTerm(c.word)]) { // an FAQ's label, such as "Pregunta:"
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

// onlyAsk reports whether at least 90 % of the turns are bare questions, as with the "Question:" label of an FAQ.
func onlyAsk(turns, questions int) bool { return 10*questions >= 9*turns }

// isAmongTalkers guesses whether a label is a name in a script that has no capital letters to show it. The label must
// have at least three turns, and the other labels' turns must mix questions and statements. That rules out notes, which
// have hardly any questions, and an FAQ, whose other label has only questions.
func (c candidate) isAmongTalkers(counts map[string]int) bool {
	own := counts[turnsTerm(c.word)]
	turns := counts[AnyTurn] - own
	questions := counts[AnyQuestion] - counts[questionTerm(c.word)]
	return own >= 3 && 10*questions >= turns && !onlyAsk(turns, questions)
}

// Speaks reports whether a label names a speaker. It judges only by document frequencies, and reads no snippets.
// snippets is the total number of snippets that docFreq covers.
func Speaks(label string, snippets int64, docFreq func(term string) (int, error)) (bool, error) {
	c, counts, err := countLabel(label, docFreq)
	// Be stricter than Named, because here no query has used the label as a name. A heading must not pass just by
	// being frequent.
	talks := counts[turnsTerm(c.word)] >= 3 && counts[spokenTerm(c.word)] > 0
	return talks && c.speaks(counts, snippets), err
}

// MaySpeak is a lenient Speaks. The label must begin several snippets. Unless most snippets have labels, as in a chat,
// it needs a further sign of a speaker too, because pages that follow a template repeat their headings.
func MaySpeak(label string, snippets int64, docFreq func(term string) (int, error)) (bool, error) {
	c, counts, err := countLabel(label, docFreq)
	inChat := 2*int64(counts[AnyTurn]) >= snippets
	return counts[turnsTerm(c.word)] > 1 && (inChat || c.speaks(counts, snippets)), err
}

// countLabel returns the first word of a label as a candidate, and its document frequencies.
func countLabel(label string, docFreq func(term string) (int, error)) (candidate, map[string]int, error) {
	for _, word := range Words(label) {
		c := candidate{word: word, capitalized: word != strings.ToLower(word)}
		turns, err := docFreq(AnyTurn)
		if err != nil {
			return c, nil, err
		}
		counts, err := count([]candidate{c}, turns, docFreq)
		return c, counts, err
	}
	return candidate{}, nil, nil
}

// Named returns the speakers that a query names, spelled as in the query but without case endings. rest is the query
// without these names. counts comes from Count and CountExchanges, and snippets is the number of searched snippets.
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
		if slices.Contains(strings.Fields(dates.Words(query)), query[c.at:c.end]) { // the word is a date: "in May"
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

// foreignI matches the pronoun "I" in other languages than English, where the word is distinctive enough. The Chinese 我
// also means "me", so it counts only at the start of the query, and not in openings such as "I want to know".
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
