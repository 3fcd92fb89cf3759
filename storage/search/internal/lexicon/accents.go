package lexicon

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// undecomposable maps Latin letters that have no Unicode decomposition to their base letters.
var undecomposable = strings.NewReplacer("ł", "l", "ø", "o", "đ", "d", "ð", "d", "ħ", "h", "æ", "ae", "þ", "th")

// BaseLetters removes the accents from the Latin letters of a word, which must be in lower case. Text indexes store its
// results, so changing it requires a new text.Version.
func BaseLetters(word string) string {
	if !strings.ContainsFunc(word, mayBeAccent) {
		return word
	}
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

func mayBeAccent(r rune) bool { return r >= utf8.RuneSelf && unicode.In(r, unicode.Latin, unicode.Mn) }

// digraphs maps letters to the two-letter spellings that are used where a keyboard or a system lacks them.
var digraphs = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue", "ø", "oe", "å", "aa")

// WithDigraphs spells out the umlauts of a word in lower case: "müller" becomes "mueller".
func WithDigraphs(word string) string { return digraphs.Replace(word) }
