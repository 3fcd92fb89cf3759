package split

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// The importer doesn't have the vocabulary of the collection's model, so it estimates how many tokens a text has. The
// estimate is modelled on WordPiece with BERT's English vocabulary, which needs more tokens than most other
// tokenizers, and it errs on the high side.

// The estimate counts in twelfths of a token.
const (
	oneToken = 12
	// A word of ASCII letters takes one token, plus this much for each letter after the third in English, and after
	// the second in other languages.
	perEnglishLetter = 2
	perForeignLetter = 6
	// perCodeLetter is the cost of each character of a word with digits, such as a hash.
	perCodeLetter = 10
	// englishRun is how many words after an English function word count as English.
	englishRun = 4
	// longWord is the length above which a word is unlikely to be in the vocabulary.
	longWord = 12
)

// functionWords are frequent in English, and rare in other languages.
var functionWords = func() map[string]bool {
	words := map[string]bool{}
	for word := range strings.FieldsSeq("the and that with this from are not you your have has which they their its " +
		"it or if when what can be been would there than then these each only does into about after before") {
		words[word] = true
	}
	return words
}()

// estimateTokens returns the estimated number of tokens of a text.
func estimateTokens(text string) int {
	_, tokens := fitTokens(text, len(text)*3) // no text reaches this limit
	return tokens
}

// fitTokens returns the length of the longest prefix of text that has at most limit tokens, and its tokens.
func fitTokens(text string, limit int) (length, tokens int) {
	left := limit * oneToken
	english := 0 // how many more words count as English
	for length < len(text) {
		var cost int
		n := wordLength(text[length:])
		if n > 0 {
			word := text[length : length+n]
			if functionWords[word] || word == "The" {
				cost = oneToken
				english = englishRun
			} else {
				cost = wordCost(word, english > 0)
				english--
			}
		} else {
			var r rune
			r, n = utf8.DecodeRuneInString(text[length:])
			cost = runeCost(r)
		}
		if cost > left {
			break
		}
		length += n
		left -= cost
	}
	return length, limit - left/oneToken
}

// wordLength returns the number of ASCII letters and digits at the start of text. A very long word counts as several,
// so that it can be cut.
func wordLength(text string) (n int) {
	const longest = 32
	for n < min(len(text), longest) && isLetterOrDigit(text[n]) {
		n++
	}
	return n
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// isLetterOrDigit tests for ASCII only. Setting the bit 0x20 turns a letter to lower case.
func isLetterOrDigit(c byte) bool {
	isLetter := c|0x20 >= 'a' && c|0x20 <= 'z'
	return isLetter || isDigit(c)
}

// wordCost returns the cost of a word of ASCII letters and digits. english says whether the text around it is English.
func wordCost(word string, english bool) int {
	var digits, capitals, vowels int // a capital at the start doesn't count
	for i := range len(word) {
		switch c := word[i]; {
		case isDigit(c):
			digits++
		case c <= 'Z' && i > 0:
			capitals++
		}
		if strings.IndexByte("aeiouy", word[i]|0x20) >= 0 {
			vowels++
		}
	}
	n := len(word)
	// A word with few vowels is probably an abbreviation or a code. In English text, one vowel is enough: "string".
	unpronounceable := vowels*4 < n && (!english || vowels == 0)
	switch {
	case digits > 0, unpronounceable:
		return max(oneToken, n*perCodeLetter)
	case english && capitals == 0 && n <= longWord:
		return oneToken + max(0, n-3)*perEnglishLetter
	default:
		return oneToken + max(0, n-2)*perForeignLetter
	}
}

// runeCost returns the cost of a character that is no ASCII letter or digit.
func runeCost(r rune) int {
	switch {
	case unicode.IsSpace(r):
		return 0
	case r >= 0xac00 && r <= 0xd7a3: // a Korean syllable is decomposed into up to three letters
		return 3 * oneToken
	}
	return oneToken
}
