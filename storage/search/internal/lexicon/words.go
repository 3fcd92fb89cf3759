package lexicon

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Unspaced reports whether a character belongs to a script in which a word needn't end at a space. Korean has spaces,
// but attaches particles to its words.
func Unspaced(r rune) bool {
	if r < 0xE00 { // none of these scripts comes before Thai (U+0E00)
		return false
	}
	// Unicode assigns the long vowel sign ー to neither Hiragana nor Katakana, although both use it.
	return r == 'ー' || unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul,
		unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar)
}

// Words yields the runs of the characters that inWord accepts, with their offsets. A run also ends where an Unspaced
// script begins or ends, so "Tom喜欢" has two words.
func Words(text string, inWord func(rune) bool) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		from := -1
		wasUnspaced := false
		for i, r := range text {
			in := inWord(r)
			unspaced := Unspaced(r)
			endsWord := !in || unspaced != wasUnspaced
			if from >= 0 && endsWord {
				if !yield(from, text[from:i]) {
					return
				}
				from = -1
			}
			if from < 0 && in {
				from = i
			}
			wasUnspaced = unspaced
		}
		if from >= 0 {
			yield(from, text[from:])
		}
	}
}

// SeparatesWords reports whether a character is neither a letter, a digit nor a mark.
func SeparatesWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
}

// IsASCII reports whether a text has only ASCII characters.
func IsASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// IsCapitalized reports whether a word begins with a capital letter.
func IsCapitalized(word string) bool {
	first, _ := utf8.DecodeRuneInString(word)
	return unicode.IsUpper(first)
}

// MaxWordLetters is the length of the longest word in a vocabulary. Longer terms are assumed to be encoded data, not
// words.
const MaxWordLetters = 40

// WordLength returns the number of letters in a term, or 0 if the term doesn't belong in a vocabulary. A term belongs
// there if it has no digits or symbols, and is in a script with spaces between words.
//
// The text index stores lists of these terms, so changing the rule requires a new text.Version.
func WordLength(term string) (letters int) {
	for _, r := range term {
		if r < 'a' || r > 'z' {
			c := ClassOf(r)
			inWord := c == Letter || c == Joiner
			if !inWord || unicode.IsNumber(r) { // the class Letter includes digits
				return 0
			}
		}
		letters++
	}
	if letters < 2 || letters > MaxWordLetters {
		return 0
	}
	return letters
}

// minOrdinaryLetters is the minimum length of an ordinary word. Shorter words are never treated as typos, and a heading
// in title case may leave them in lower case.
const minOrdinaryLetters = 4

// IsOrdinaryWord reports whether s consists only of letters, has at least minOrdinaryLetters of them, and has no
// capital letter after the first position.
func IsOrdinaryWord(s string) bool {
	_, first := utf8.DecodeRuneInString(s)
	if len(s) < minOrdinaryLetters || strings.ContainsFunc(s[first:], unicode.IsUpper) {
		return false
	}
	return WordLength(s) >= minOrdinaryLetters
}
