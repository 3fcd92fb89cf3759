package dates

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// text is a text in words.
type text struct {
	s         string // in NFKC, so without full-width digits
	isEnglish bool
	words     []word
	keys      []string // the words, folded
}

type word struct {
	written  string
	from, to int // the offsets in text.s
}

// found is a date in a text.
type found struct {
	Date
	// lastDay is the end of a range within the month that begins with Day, or 0.
	lastDay  int
	from, to int // the offsets in text.s
	// before are the folded words before it, and written are the words of the date itself.
	before, written []string
	// languages are those in which the words are this date, English first. A numbered date has none.
	languages []*language
	// numbered is set for a date such as 3月5日, and isBound if it is only one end of a time, or the subject.
	numbered, isBound bool
}

// inWord is true for the characters within 2023-05-08, 05/08/2023 and 10:30, so that their numbers aren't taken for
// days or years of their own.
func inWord(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '/' || r == ':' || unicode.IsMark(r)
}

func split(s string) *text {
	t := &text{s: withDashes(norm.NFKC.String(s)), isEnglish: langid.IsEnglish(s)}
	likelyWords := strings.Count(t.s, " ") + 1
	t.words = make([]word, 0, likelyWords)
	t.keys = make([]string, 0, likelyWords)
	for at, written := range lexicon.Words(t.s, inWord) {
		t.words = append(t.words, word{written, at, at + len(written)})
		t.keys = append(t.keys, fold(written))
	}
	return t
}

// fold returns a word in lower case, without accents, and with the digits 0 to 9.
func fold(word string) string {
	word = strings.ToLower(word)
	if !strings.ContainsFunc(word, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return word
	}
	return strings.Map(foldRune, norm.NFD.String(word))
}

func foldRune(r rune) rune {
	switch {
	case 0x300 <= r && r <= 0x36F, 0x64B <= r && r <= 0x655: // accents; Arabic vowel signs and hamza
		return -1
	case unicode.IsDigit(r): // Unicode encodes the ten digits of a script consecutively
		zero := r
		for unicode.IsDigit(zero-1) && r-zero < 9 {
			zero--
		}
		return '0' + r - zero
	}
	return r
}

// key returns a folded word, or "" if there is none at i.
func (t *text) key(i int) string {
	if i < 0 || i >= len(t.keys) {
		return ""
	}
	return strings.TrimSuffix(t.keys[i], ":")
}

// hasDot reports whether a dot follows a word.
func (t *text) hasDot(i int) bool { return strings.HasPrefix(t.s[t.words[i].to:], ".") }

// found returns a date that a language has read from the words in [first, end).
func (t *text) found(d Date, first, end int, l *language) found {
	f := found{Date: d, from: t.words[first].from, to: t.words[end-1].to, before: t.keys[:first]}
	f.languages = []*language{l}
	for _, w := range t.words[first:end] {
		f.written = append(f.written, w.written)
	}
	return f
}

// mayHaveDate is false only if parse would find nothing. It is much quicker, and rules out most texts in ASCII, where
// every date has a digit or the name of a month.
func mayHaveDate(s string) bool {
	for i := range len(s) {
		if c := s[i]; c >= utf8.RuneSelf || '0' <= c && c <= '9' {
			return true
		}
	}
	monthsOfWord := languages().monthsOfWord
	for _, word := range lexicon.Words(strings.ToLower(s), inWord) {
		key := strings.TrimSuffix(word, ":")
		if month(key) != 0 || monthsOfWord[key] != 0 {
			return true
		}
	}
	return false
}

// parse returns everything in a text that may be a date. Of overlapping ones, the first counts, and then the longest:
// "2023. március 5." is a day, and not a year.
func (t *text) parse() (list []found) {
	all := slices.Concat(t.englishDates(), t.digitDates(), t.namedDates(), t.numberedDates())
	slices.SortStableFunc(all, func(a, b found) int { return cmp.Or(a.from-b.from, b.to-a.to) })
	for _, f := range all {
		if len(list) == 0 || list[len(list)-1].to <= f.from {
			list = append(list, f)
			continue
		}
		// English shares some names with other languages, whose prepositions then count too: "im April".
		if last := &list[len(list)-1]; last.from == f.from && last.Date == f.Date {
			last.languages = append(last.languages, f.languages...)
		}
	}
	return list
}

// after reports whether the words before a date end in one of some phrases.
func (f found) after(phrases ...string) bool { return endsIn(f.before, phrases) }

// endsIn reports whether some words end in one of some phrases of up to two words.
func endsIn(words, phrases []string) bool {
	last := " " + strings.Join(words[max(len(words)-2, 0):], " ")
	return slices.ContainsFunc(phrases, func(phrase string) bool {
		rest, ends := strings.CutSuffix(last, phrase)
		return ends && strings.HasSuffix(rest, " ")
	})
}

// follows reports whether a date follows a preposition of some kind, and perhaps an article, in one of its languages.
func (f found) follows(kind preposition) bool {
	return slices.ContainsFunc(f.languages, func(l *language) bool {
		if f.after(l.prepositions[kind]...) {
			return true
		}
		hasArticle := f.Day != 0 && f.after(l.prepositions[article]...) // "seit dem 3. Mai"
		return hasArticle && endsIn(f.before[:len(f.before)-1], l.prepositions[kind])
	})
}
