package names

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// Many names are one edit away from another name: Mario and Maria, Bryan and Brian, Ireland and Iceland. A search for
// one must not find the other. So if either the query or the snippets write a word with a capital letter, it is
// corrected only for a slip of the fingers, which rarely gives a real name. German nouns and words that only occur in
// headings fall under this rule too.

// From longNameLetters on, dropping a letter within a name rarely gives another name, and neither does inflecting it.
// From veryLongNameLetters on, that holds for any edit after the first letter.
const longNameLetters, veryLongNameLetters = 8, 10

// IsShort reports whether a name is so short that a word with the same stem is probably another name.
func IsShort(name string) bool { return lexicon.WordLength(name) < longNameLetters }

// IsAnother reports whether a typed word and a candidate for its correction are more likely two names than a typo
// and its correction. storedAsName means that the snippets have the candidate only with a capital letter.
func IsAnother(typed, candidate string, storedAsName bool) bool {
	typedAsName := lexicon.IsCapitalized(typed)
	if !typedAsName && !storedAsName {
		return false
	}
	word := []rune(lexicon.Fold(typed, nil))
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
		// position may give another name: Christian, Christina. The price is that "Marai" isn't corrected to Maria.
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
