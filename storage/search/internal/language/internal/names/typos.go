package names

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// Many names are one edit away from another name: Mario and Maria, Bryan and Brian, Ireland and Iceland. A search for
// one must not find the other. So if the query or the snippets capitalize a word, it is corrected only if the edit
// looks like a typing slip, such as swapped letters or a neighbouring key. Such slips rarely produce a real name. The
// rule also affects German nouns, and words that occur only in headings.

// If a name has at least longNameLetters letters, dropping an inner letter or inflecting the name rarely gives another
// name. If it has at least veryLongNameLetters, the same holds for any edit after the first letter.
const longNameLetters, veryLongNameLetters = 8, 10

// IsShort reports whether a name is so short that a word with the same stem is probably another name.
func IsShort(name string) bool { return lexicon.WordLength(name) < longNameLetters }

// IsAnother reports whether a typed word and its candidate correction are probably two different names, so that the
// word must not be corrected. storedAsName means that the candidate is always capitalized in the snippets.
func IsAnother(typed, candidate string, storedAsName bool) bool {
	typedAsName := lexicon.IsCapitalized(typed)
	if !typedAsName && !storedAsName {
		return false
	}
	word := []rune(lexicon.Fold(typed, nil))
	stored := []rune(candidate)
	if len(word) == 0 || len(stored) == 0 || word[0] != stored[0] {
		return true // the first letters differ: Jason, Mason
	}
	at := 0 // the first letter that differs
	for at < len(word) && at < len(stored) && word[at] == stored[at] {
		at++
	}
	sameLength := len(word) == len(stored)
	// The words are one edit apart. So if the next letter differs too, the edit is a swap of these two letters.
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
		return true // the last letters differ: Mario, Maria
	case sameLength: // one letter is replaced
		return !areAdjacentKeys(word[at], stored[at]) // a typo only if the keys are adjacent, unlike Marta, Maria
	// Only one side is capitalized, so the word may not be a name at all: "budgt" for the heading "Budget", or "Recive"
	// at the start of a sentence.
	case !typedAsName || !storedAsName:
		return false
	case len(word) > len(stored):
		return word[at] != word[at-1] // an extra letter gives another name (Marisa, Maria), unless it is doubled
	}
	return len(stored) < longNameLetters // a missing letter turns a short name into another: Marina, Martina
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
