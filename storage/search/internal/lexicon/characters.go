package lexicon

import (
	"sync/atomic"
	"unicode"
	"unicode/utf8"
)

// Class says what role a character has in tokens.
type Class uint8

// The classes.
const (
	// Separator separates words.
	Separator Class = iota
	// Letter is a letter or digit of a script with spaces between words.
	Letter
	// Ideograph is a Chinese or Japanese character.
	Ideograph
	// Paired is a character that is indexed in bigrams. That applies to the other scripts without spaces between words,
	// such as Thai, and to Korean, which has spaces but attaches particles to its words.
	Paired
	// Joiner belongs to the preceding character: a combining mark, or an invisible format character.
	Joiner
	// Emoji is a pictograph. Each is a token of its own.
	Emoji
)

// pairedScripts are the scripts that are indexed in bigrams.
var pairedScripts = []*unicode.RangeTable{
	unicode.Hangul, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar,
	unicode.Tai_Le, unicode.New_Tai_Lue, unicode.Tai_Tham, unicode.Tai_Viet, unicode.Javanese, unicode.Balinese,
}

// classes memoizes the classes of the Basic Multilingual Plane, plus one. Filling it at once would take a third of the
// program's start.
var classes [1 << 16]atomic.Uint32

// ClassOf returns the class of a character.
func ClassOf(r rune) Class {
	if int(r) >= len(classes) {
		return findClass(r)
	}
	if known := classes[r].Load(); known != 0 {
		return Class(known - 1)
	}
	class := findClass(r)
	classes[r].Store(uint32(class) + 1)
	return class
}

func findClass(r rune) Class {
	switch {
	case r < 0x300:
		if r == 0xAD { // soft hyphen
			return Joiner
		}
		alphanumeric := unicode.IsLetter(r) || unicode.IsNumber(r)
		apostrophe := r >= 0x2B9 && r <= 0x2BF // Unicode calls these modifier letters
		if alphanumeric && !apostrophe {
			return Letter
		}
		return Separator
	case unicode.IsMark(r), unicode.Is(unicode.Cf, r), secondJamo(r), halfwidthVoicing(r), skinTone(r):
		return Joiner
	case unicode.Is(unicode.So, r) && inEmojiBlock(r):
		return Emoji
	case unicode.IsDigit(r):
		return Letter
	case !unicode.IsLetter(r) && !unicode.IsNumber(r):
		return Separator
	case r < 0xE00: // no script without spaces comes before Thai (U+0E00), so skip the lookups below
		return Letter
	case r == 0x30FC || r == 0xFF70 || unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana):
		return Ideograph // includes the long vowel sign ー, which Hiragana and Katakana share
	case unicode.In(r, pairedScripts...):
		return Paired
	}
	return Letter
}

// secondJamo reports whether a Korean letter continues a syllable.
func secondJamo(r rune) bool { return r >= 0x1160 && r <= 0x11FF }

// halfwidthVoicing reports whether a character is a voicing mark of halfwidth Katakana. Unicode classifies these two
// as letters, not as marks.
func halfwidthVoicing(r rune) bool { return r == 0xFF9E || r == 0xFF9F }

// inEmojiBlock reports whether a character is in one of the Unicode blocks of symbols, dingbats and pictographs.
func inEmojiBlock(r rune) bool { return r >= 0x2600 && r < 0x27C0 || r >= 0x1F000 && r < 0x1FB00 }

// skinTone reports whether a character is the colour of the emoji before it.
func skinTone(r rune) bool { return r >= 0x1F3FB && r <= 0x1F3FF }

// ClusterEnd returns the end of the character at i, including the joiners that follow it.
func ClusterEnd(s string, i int) int {
	_, size := utf8.DecodeRuneInString(s[i:])
	for i += size; i < len(s); i += size {
		var r rune
		r, size = utf8.DecodeRuneInString(s[i:])
		if ClassOf(r) != Joiner {
			break
		}
	}
	return i
}
