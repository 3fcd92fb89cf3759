package text

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/internal/lang"
)

// class says what role a character has in tokens.
type class uint8

const (
	// none separates words.
	none class = iota
	// letter is a letter or digit of a script with spaces between words.
	letter
	// ideograph is a Chinese or Japanese character.
	ideograph
	// paired is a character that is indexed in bigrams: one of another script without spaces between words, or of
	// Korean, which has spaces but attaches particles to its words.
	paired
	// joiner belongs to the preceding character: a combining mark, or an invisible format character.
	joiner
	// emoji is a pictograph. Each is a token of its own.
	emoji
)

// pairedScripts are the scripts that are indexed in bigrams.
var pairedScripts = []*unicode.RangeTable{
	unicode.Hangul, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar,
	unicode.Tai_Le, unicode.New_Tai_Lue, unicode.Tai_Tham, unicode.Tai_Viet, unicode.Javanese, unicode.Balinese,
}

// classes is a lookup table for the Basic Multilingual Plane.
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
		alphanumeric := unicode.IsLetter(r) || unicode.IsNumber(r)
		apostrophe := r >= 0x2B9 && r <= 0x2BF // Unicode calls these modifier letters
		if alphanumeric && !apostrophe {
			return letter
		}
		return none
	case unicode.IsMark(r), unicode.Is(unicode.Cf, r), secondJamo(r), halfwidthVoicing(r), skinTone(r):
		return joiner
	case unicode.Is(unicode.So, r) && inEmojiBlock(r):
		return emoji
	case unicode.IsDigit(r):
		return letter
	case !unicode.IsLetter(r) && !unicode.IsNumber(r):
		return none
	case r < 0xE00: // Thai is the first script without spaces, so this saves the lookups below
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

// halfwidthVoicing reports whether a character is a voicing mark of halfwidth Katakana. Unicode classifies these two
// as letters, not as marks.
func halfwidthVoicing(r rune) bool { return r == 0xFF9E || r == 0xFF9F }

// inEmojiBlock reports whether a character is in one of the Unicode blocks of symbols, dingbats and pictographs.
func inEmojiBlock(r rune) bool { return r >= 0x2600 && r < 0x27C0 || r >= 0x1F000 && r < 0x1FB00 }

// skinTone reports whether a character is the colour of the emoji before it.
func skinTone(r rune) bool { return r >= 0x1F3FB && r <= 0x1F3FF }

// clusterEnd returns the end of the character at i, including the joiners that follow it.
func clusterEnd(s string, i int) int {
	_, size := utf8.DecodeRuneInString(s[i:])
	for i += size; i < len(s); i += size {
		var r rune
		r, size = utf8.DecodeRuneInString(s[i:])
		if classOf(r) != joiner {
			break
		}
	}
	return i
}

// foldCase may be shared: cases.Fold is documented as stateless and safe for concurrent use. Other Casers are not, so
// each analyzer has its own (Analyzer.lowerTurkish).
var foldCase = cases.Fold()

// fold returns the normalized form of a word, which doesn't depend on its case or on the choice among equivalent
// Unicode characters. It keeps the accents of Latin letters.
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
	s = norm.NFKC.String(foldCase.String(s)) // case folding doesn't preserve the normal form
	s = strings.Map(simplifyRune, s)
	if !turkish { // the Turkish stemmer needs the ı, so there Analyzer.stemmed replaces it afterwards
		s = string(withoutDotless([]byte(s)))
	}
	return equivalentLetters.Replace(s)
}

// equivalentLetters merges letters that users type interchangeably. Romanian ș and ț have a comma, but the Romanian
// stemmer expects the forms with a cedilla. Replacers are safe for concurrent use.
var equivalentLetters = strings.NewReplacer("œ", "oe", "ș", "ş", "ț", "ţ")

// digraphs maps letters to the two-letter spellings that are used where a keyboard or a system lacks them.
var digraphs = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue", "ø", "oe", "å", "aa")

// withDigraphs lists the analyzers that index these spellings: the languages in which they are usual, and the
// language-neutral analyzer.
var withDigraphs = []string{Standard, "german", "danish", "norwegian", "swedish"}

// withoutAccents returns the stemmed spellings of a folded word without its accents. It leaves out spellings that have
// the same stem as the word itself.
func (a *Analyzer) withoutAccents(word string) []string {
	bare, ok := a.unaccented[word]
	if ok {
		return bare
	}
	if len(a.unaccented) >= maxCachedWords {
		clear(a.unaccented)
	}
	forms := []string{word, lang.BaseLetters(word)}
	if slices.Contains(withDigraphs, a.name) {
		forms = append(forms, lang.BaseLetters(digraphs.Replace(word)))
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

// withoutDotless replaces the Turkish ı by i. The two are confused in uppercase text and on keyboards for other
// languages.
func withoutDotless(word []byte) []byte {
	return []byte(strings.ReplaceAll(string(word), "ı", "i"))
}

// visible is a mapping for strings.Map that drops invisible characters.
func visible(r rune) rune {
	if r == 0xAD { // the soft hyphen, the only one below U+0300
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
