// Package lang tells the little about a text's language that the rules for speakers and dates need.
package lang

import (
	"iter"
	"strings"
	"unicode"
)

// IsEnglish reports whether a text has a common word that only English has. Nearly every English question and most
// sentences do. "is", "was", "has" and "in" are missing because they are as common in other languages.
func IsEnglish(text string) bool {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !unicode.IsLetter(r) }) {
		isAcronym := word[len(word)-1] <= 'Z' // "IT", "WHO"
		if len(word) > len("where") || isAcronym {
			continue
		}
		switch strings.ToLower(word) {
		case "the", "and", "with", "from", "that", "this", "it", "you", "your", "does", "did", "were", "would",
			"what", "which", "who", "whose", "where", "when", "why", "how":
			return true
		}
	}
	return false
}

// Unspaced reports whether a character belongs to a script in which a word needn't end at a space. Korean has spaces,
// but attaches particles to its words.
func Unspaced(r rune) bool {
	if r < 0xE00 { // Thai is the first of these scripts
		return false
	}
	// The sign for a long vowel belongs to neither of the two Japanese scripts that use it.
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
