package text

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Many names are one edit away from another name: Mario and Maria, Bryan and Brian, Ireland and Iceland. A search for
// one must not find the other. So if either the query or the snippets write a word with a capital letter, it is
// corrected only for a slip of the fingers, which rarely gives a real name. German nouns and words that only occur in
// headings fall under this rule too.

const (
	// maxNameTexts is how many snippets are read to see whether a word occurs in lower case.
	maxNameTexts = 16
	// From longNameLetters on, dropping a letter within a name rarely gives another name, and neither does inflecting
	// it (AddForms). From veryLongNameLetters on, that holds for any edit after the first letter.
	longNameLetters, veryLongNameLetters = 8, 10
)

// isAnotherName reports whether a typed word and a candidate for its correction are more likely two names than a typo
// and its correction. storedAsName means that the snippets have the candidate only with a capital letter.
func isAnotherName(typed, candidate string, storedAsName bool) bool {
	typedAsName := isCapitalized(typed)
	if !typedAsName && !storedAsName {
		return false
	}
	word := []rune(fold(typed, nil))
	stored := []rune(candidate)
	if len(word) == 0 || len(stored) == 0 || word[0] != stored[0] {
		return true // Jason, Mason
	}
	at := 0 // the first letter that differs
	for at < len(word) && at < len(stored) && word[at] == stored[at] {
		at++
	}
	sameLength := len(word) == len(stored)
	// The words are one edit apart, so a second letter that differs means that the two are swapped.
	swapped := sameLength && at+1 < len(word) && word[at+1] != stored[at+1]
	switch {
	case len(stored) >= veryLongNameLetters:
		return false
	case at == len(word) || at == len(stored): // one has an extra letter at the end
		return true // Julia, Julian
	case swapped:
		// A swap is nearly always a typo. But many women's names end in a, so swapping an a into or out of the last
		// place may give another name: Christian, Christina. The price is that "Marai" isn't corrected to Maria.
		return at+2 == len(word) && slices.Contains(word[at:], 'a')
	case word[len(word)-1] != stored[len(stored)-1]:
		return true // Mario, Maria
	case sameLength: // one letter is replaced
		return !areAdjacentKeys(word[at], stored[at]) // Marta, Maria
	case !typedAsName || !storedAsName: // it may not be a name: "budgt" for a heading, "Recive" to begin a sentence
		return false
	case len(word) > len(stored):
		return word[at] != word[at-1] // Marisa, Maria; but a key may be pressed twice
	}
	return len(stored) < longNameLetters // Marina, Martina
}

// markNames marks the clauses of the words that the query has with a capital first letter within a sentence. It is for
// analyzers that expand a word to its other forms.
func (p *parser) markNames(query string) {
	if p.analyzer.stem != nil || isInTitleCase(query) {
		return
	}
	inSentence := false
	for piece := range strings.FieldsSeq(query) {
		word := strings.TrimLeft(piece, "([¿¡'‘\"“")
		if end := strings.IndexFunc(word, func(r rune) bool { return !unicode.IsLetter(r) }); end >= 0 {
			word = word[:end]
		}
		if inSentence && isCapitalized(word) && isOrdinaryWord(word) {
			if at, ok := p.seen[clauseKey{terms: p.analyzer.fold(word)}]; ok {
				p.query.Clauses[at].Name = true
			}
		}
		inSentence = !endsSentence(piece)
	}
}

// isInTitleCase reports whether a query is written like a heading: at least three words have a capital letter, and only
// short ones have none.
func isInTitleCase(query string) bool {
	capitalized := 0
	for piece := range strings.FieldsSeq(query) {
		if isCapitalized(piece) {
			capitalized++
		} else if isOrdinaryWord(strings.TrimRightFunc(piece, unicode.IsPunct)) {
			return false
		}
	}
	return capitalized >= 3
}

// areAdjacentKeys reports whether two letters are side by side on a QWERTY keyboard.
func areAdjacentKeys(a, b rune) bool {
	const rows = "qwertyuiop asdfghjkl zxcvbnm"
	i := strings.IndexRune(rows, a)
	j := strings.IndexRune(rows, b)
	if i < 0 || j < 0 {
		return false
	}
	return i == j+1 || j == i+1
}

// isName reports whether some snippets and their titles have a term only with a capital letter.
func (s *search) isName(term string, numbers []uint64) (bool, error) {
	for _, number := range numbers {
		for _, read := range []func(uint64) (string, error){s.Text, s.Title} {
			if read == nil {
				continue
			}
			content, err := read(number)
			if err != nil {
				return false, err
			}
			if s.Analyzer.hasInLowerCase(content, term) {
				return false, nil
			}
		}
	}
	return true, nil
}

// hasInLowerCase reports whether a text has a term as a word without a capital letter. A part of an address, a path or
// an identifier doesn't count, because names are in lower case there too.
func (a *Analyzer) hasInLowerCase(s, term string) (found bool) {
	a.Each(s, func(w Token) {
		if found { // Each can't be stopped
			return
		}
		isTerm := w.Kind != Variant && string(w.Text) == term
		if !isTerm || isCapitalized(s[w.From:]) {
			return
		}
		before := s[max(w.From-1, 0):w.From]
		after := s[w.To:min(w.To+2, len(s))] // two bytes tell the dot in maria.org from the end of a sentence
		inAddress := len(after) == 2 && after[0] == '.' && ascii[after[1]] != 0
		connected := strings.ContainsAny(before+after[:min(len(after), 1)], "@/_") || before == "."
		found = !inAddress && !connected
	})
	return found
}

func isCapitalized(word string) bool {
	first, _ := utf8.DecodeRuneInString(word)
	return unicode.IsUpper(first)
}

// capitalize returns a folded word with a capital letter, if that is folded to the same letter again.
func capitalize(word string) string {
	first, size := utf8.DecodeRuneInString(word)
	if upper := unicode.ToUpper(first); unicode.ToLower(upper) == first {
		return string(upper) + word[size:]
	}
	return word
}
