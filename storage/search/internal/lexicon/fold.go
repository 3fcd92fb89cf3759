package lexicon

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// foldCase may be shared: cases.Fold is documented as stateless and safe for concurrent use. Other Casers are not, so
// each analyzer has its own (text.Analyzer.lowerTurkish).
var foldCase = cases.Fold()

// Fold normalizes a word: NFKC, case folding, and simplifyRune. lowerTurkish is nil unless the text is Turkish.
func Fold(s string, lowerTurkish *cases.Caser) string {
	turkish := lowerTurkish != nil
	s = norm.NFKC.String(strings.Map(visible, s))
	if turkish {
		s = lowerTurkish.String(s)
	}
	s = norm.NFKC.String(foldCase.String(s)) // case folding doesn't preserve the normal form
	s = strings.Map(simplifyRune, s)
	// The Turkish stemmer needs the dotless ı. For Turkish, text.Analyzer.stemmed replaces it after stemming.
	if !turkish {
		s = string(WithoutDotless([]byte(s)))
	}
	return equivalentLetters.Replace(s)
}

// equivalentLetters merges letters that users type interchangeably. Romanian ș and ț have a comma, but the Romanian
// stemmer expects the forms with a cedilla. Replacers are safe for concurrent use.
var equivalentLetters = strings.NewReplacer("œ", "oe", "ș", "ş", "ț", "ţ")

// WithoutDotless replaces the Turkish ı by i. The two are confused in uppercase text and on keyboards for other
// languages.
func WithoutDotless(word []byte) []byte {
	return []byte(strings.ReplaceAll(string(word), "ı", "i"))
}

// visible is a mapping for strings.Map that drops invisible characters.
func visible(r rune) rune {
	if r == 0xAD { // the soft hyphen, the only invisible character to drop below U+0300
		return -1
	}
	if r < 0x300 {
		return r
	}
	if unicode.In(r, unicode.Cf, unicode.Variation_Selector) || skinTone(r) {
		return -1
	}
	return r
}

// simplifyRune is a mapping for strings.Map that drops optional marks: the vowel signs of Arabic and Hebrew, the
// accents of Greek, stress marks, and the dots of the Russian ё. It merges Arabic letters that are commonly confused or
// typed on a Persian keyboard, and maps the digits of all scripts to ASCII.
func simplifyRune(r rune) rune {
	switch {
	case r < 0x300:
		return r
	case r < 0x370, // combining marks that NFKC could not compose with their letter
		r >= 0x591 && r <= 0x5C7, r >= 0x610 && r <= 0x61A, r == 0x640, r >= 0x64B && r <= 0x65F, r == 0x670,
		r >= 0x6D6 && r <= 0x6ED && unicode.IsMark(r):
		return -1
	case r < 0x400, r >= 0x1F00 && r < 0x2000: // Greek, and Greek Extended
		base, _ := utf8.DecodeRuneInString(norm.NFD.String(string(r)))
		return base
	case r == 'ё':
		return 'е'
	case r >= 0x622 && r <= 0x6CC:
		if same, ok := arabicLetters[r]; ok {
			return same
		}
	case r >= 0x30A1 && r <= 0x30F6: // Katakana becomes Hiragana: users type either
		return r - 0x60
	case unicode.IsDigit(r):
		return '0' + digitOf(r)
	}
	return r
}

var arabicLetters = map[rune]rune{'آ': 'ا', 'أ': 'ا', 'إ': 'ا', 'ٱ': 'ا', 'ى': 'ي', 'ی': 'ي', 'ک': 'ك', 'ة': 'ه'}

// digitOf returns the value of a decimal digit. Unicode encodes the ten digits of a script consecutively.
func digitOf(r rune) rune {
	zero := r
	for unicode.IsDigit(zero-1) && r-zero < 9 {
		zero--
	}
	return r - zero
}
