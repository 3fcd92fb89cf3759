package text

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// class says how a character takes part in words.
type class uint8

const (
	// none separates words.
	none class = iota
	// letter is a letter or digit of a script with spaces between words.
	letter
	// ideograph is a Chinese or Japanese character.
	ideograph
	// paired is a character of another script without spaces between words, or of Korean, which
	// has spaces, but puts endings behind its words.
	paired
	// joiner belongs to the character before it: a mark, or something invisible.
	joiner
	// emoji is a picture. Each is a word.
	emoji
)

// pairedScripts are the scripts whose characters are paired.
var pairedScripts = []*unicode.RangeTable{
	unicode.Hangul, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar,
	unicode.Tai_Le, unicode.New_Tai_Lue, unicode.Tai_Tham, unicode.Tai_Viet, unicode.Javanese, unicode.Balinese,
}

// classes has the classes of most characters.
var classes = func() (table [1 << 16]class) {
	for r := range table {
		table[r] = findClass(rune(r))
	}
	return table
}()

func classOf(r rune) class {
	if int(r) < len(classes) {
		return classes[r]
	}
	return findClass(r)
}

func findClass(r rune) class {
	switch {
	case r < 0x300:
		if r == 0xAD { // soft hyphen
			return joiner
		}
		if (unicode.IsLetter(r) || unicode.IsNumber(r)) && !(r >= 0x2B9 && r <= 0x2BF) { // these are apostrophes
			return letter
		}
		return none
	case unicode.IsMark(r) || unicode.Is(unicode.Cf, r) || secondJamo(r) || r == 0xFF9E || r == 0xFF9F || skinTone(r):
		return joiner
	case unicode.Is(unicode.So, r) && (r >= 0x2600 && r < 0x27C0 || r >= 0x1F000 && r < 0x1FB00):
		return emoji
	case unicode.IsDigit(r):
		return letter
	case !unicode.IsLetter(r) && !unicode.IsNumber(r):
		return none
	case r < 0xE00:
		return letter
	case r == 0x30FC || r == 0xFF70 || unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana):
		return ideograph // also the sign for a long vowel, which belongs to two scripts
	case unicode.In(r, pairedScripts...):
		return paired
	}
	return letter
}

// secondJamo reports whether a Korean letter continues a syllable.
func secondJamo(r rune) bool { return r >= 0x1160 && r <= 0x11FF }

// skinTone reports whether a character is the colour of the emoji before it.
func skinTone(r rune) bool { return r >= 0x1F3FB && r <= 0x1F3FF }

// cluster returns the end of the character at i with all that belongs to it.
func clusterEnd(s string, i int) int {
	_, size := utf8.DecodeRuneInString(s[i:])
	for i += size; i < len(s); i += size {
		var r rune
		if r, size = utf8.DecodeRuneInString(s[i:]); classOf(r) != joiner {
			break
		}
	}
	return i
}

// foldCase may be shared: cases.Fold is documented as stateless and safe for concurrent use. Other Casers are not, so
// each analyzer has its own (Analyzer.lowerTurkish).
var foldCase = cases.Fold()

// fold returns the form in which a word is compared, whatever the characters and the case it is
// typed in. It keeps the accents of Latin letters.
func (a *Analyzer) fold(s string) string {
	if a.name != turkishName && isASCII(s) {
		return strings.ToLower(s)
	}
	folded, ok := a.folded[s]
	if !ok {
		if len(a.folded) >= maxCachedWords {
			clear(a.folded)
		}
		folded = fold(s, a.lowerTurkish)
		a.folded[strings.Clone(s)] = folded
	}
	return folded
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// fold normalizes a word: NFKC, case folding, and simplifyRune. lowerTurkish is nil unless the text is Turkish.
func fold(s string, lowerTurkish *cases.Caser) string {
	turkish := lowerTurkish != nil
	s = norm.NFKC.String(strings.Map(visible, s))
	if turkish {
		s = lowerTurkish.String(s)
	}
	s = norm.NFKC.String(foldCase.String(s))
	s = strings.Map(simplifyRune, s)
	if !turkish {
		s = string(withoutDotless([]byte(s)))
	}
	return equivalentLetters.Replace(s)
}

// sameLetters has letters that people mistake for others, or replace by them. Romanian's have a comma, and its stemmer
// knows those with a cedilla.
var equivalentLetters = strings.NewReplacer("œ", "oe", "ș", "ş", "ț", "ţ")

// unlike has the base letters of Latin letters that Unicode doesn't decompose.
var undecomposable = strings.NewReplacer("ł", "l", "ø", "o", "đ", "d", "ð", "d", "ħ", "h", "æ", "ae", "þ", "th")

// twoLetters has what people write where a keyboard or a system lacks these letters.
var digraphs = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue", "ø", "oe", "å", "aa")

// withTwoLetters are the analyzers for languages in which that is usual, or for any language.
var withDigraphs = []string{Standard, "german", "danish", "norwegian", "swedish"}

// withoutAccents returns the words that people type for a folded word if they leave out its accents, stemmed. It is
// empty if that makes no difference.
func (a *Analyzer) withoutAccents(word string) []string {
	bare, ok := a.unaccented[word]
	if ok {
		return bare
	}
	if len(a.unaccented) >= maxCachedWords {
		clear(a.unaccented)
	}
	forms := []string{word, baseLetters(word)}
	if slices.Contains(withDigraphs, a.name) {
		forms = append(forms, baseLetters(digraphs.Replace(word)))
	}
	for i, form := range forms {
		if a.stem != nil {
			forms[i] = string(a.stemmed([]byte(form)))
		}
		if !slices.Contains(forms[:i], forms[i]) && i > 0 {
			bare = append(bare, forms[i])
		}
	}
	a.unaccented[strings.Clone(word)] = bare
	return bare
}

// baseLetters returns a word without the accents of its Latin letters.
func baseLetters(word string) string {
	var b strings.Builder
	latin := false
	for _, r := range norm.NFD.String(undecomposable.Replace(word)) {
		if latin && unicode.Is(unicode.Mn, r) {
			continue
		}
		latin = unicode.Is(unicode.Latin, r)
		b.WriteRune(r)
	}
	return norm.NFC.String(b.String())
}

// withoutDotless replaces the Turkish ı by i. People type either in capitals and in other languages.
func withoutDotless(word []byte) []byte {
	return []byte(strings.ReplaceAll(string(word), "ı", "i"))
}

// visible drops characters that can't be seen.
func visible(r rune) rune {
	if r == 0xAD || r >= 0x300 && (unicode.In(r, unicode.Cf, unicode.Variation_Selector) || skinTone(r)) {
		return -1
	}
	return r
}

// plain drops what people leave out as they like: the vowel signs of Arabic and Hebrew, the accents
// of Greek, stress marks, and the dots of the Russian ё. Arabic letters that are mistaken for each other, or typed on a
// Persian keyboard, become the same. Digits of all scripts become ASCII.
func simplifyRune(r rune) rune {
	switch {
	case r < 0x300:
		return r
	case r < 0x370, // what has no composed form with its letter
		r >= 0x591 && r <= 0x5C7, r >= 0x610 && r <= 0x61A, r == 0x640, r >= 0x64B && r <= 0x65F, r == 0x670,
		r >= 0x6D6 && r <= 0x6ED && unicode.IsMark(r):
		return -1
	case r < 0x400 || r >= 0x1F00 && r < 0x2000: // Greek
		base, _ := utf8.DecodeRuneInString(norm.NFD.String(string(r)))
		return base
	case r == 'ё':
		return 'е'
	case r >= 0x622 && r <= 0x6CC:
		if same, ok := arabicLetters[r]; ok {
			return same
		}
	case r >= 0x30A1 && r <= 0x30F6: // Katakana becomes Hiragana: people type either
		return r - 0x60
	case unicode.IsDigit(r):
		return '0' + digitOf(r)
	}
	return r
}

var arabicLetters = map[rune]rune{'آ': 'ا', 'أ': 'ا', 'إ': 'ا', 'ٱ': 'ا', 'ى': 'ي', 'ی': 'ي', 'ک': 'ك', 'ة': 'ه'}

// digitOf returns the value of a decimal digit. The ten digits of a script follow each other.
func digitOf(r rune) rune {
	zero := r
	for unicode.IsDigit(zero-1) && r-zero < 9 {
		zero--
	}
	return r - zero
}
