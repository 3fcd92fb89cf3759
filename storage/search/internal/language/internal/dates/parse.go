package dates

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// text is a text that has been split into words.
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
	// lastDay is usually 0. For a range within a month, such as "March 3–5", Day is the first day and lastDay the last.
	lastDay  int
	from, to int // the offsets in text.s
	// before holds the folded words that precede the date. written holds the date's own words, as the text has them.
	before, written []string
	// languages lists the languages in which the words mean this date, English first. It is empty for a numbered date.
	languages []*language
	// numbered is set for a date such as 3月5日. isBound is set if such a date is an open-ended bound ("since March") or
	// the query's topic ("about March").
	numbered, isBound bool
}

// inWord reports whether a character can be part of a word. It accepts "-", "/" and ":", so that 2023-05-08, 05/08/2023
// and 10:30 are one word each, and their numbers aren't mistaken for separate days or years.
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

// fold returns a word in lower case, without accents, and with the digits of any script converted to ASCII.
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

// key returns the folded word at index i, or "" if i is out of range.
func (t *text) key(i int) string {
	if i < 0 || i >= len(t.keys) {
		return ""
	}
	return strings.TrimSuffix(t.keys[i], ":")
}

// hasDot reports whether a dot follows a word.
func (t *text) hasDot(i int) bool { return strings.HasPrefix(t.s[t.words[i].to:], ".") }

// found records that the words in [first, end) mean the date d in language l.
func (t *text) found(d Date, first, end int, l *language) found {
	f := found{Date: d, from: t.words[first].from, to: t.words[end-1].to, before: t.keys[:first]}
	f.languages = []*language{l}
	for _, w := range t.words[first:end] {
		f.written = append(f.written, w.written)
	}
	return f
}

// mayHaveDate is a quick test that is false only if parse would find nothing. It rules out ASCII texts that have
// neither a digit nor the name of a month.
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

// parse returns all possible dates in a text. If dates overlap, the one that begins first wins, and the longest wins a
// tie: "2023. március 5." is read as a day, not as the year 2023.
func (t *text) parse() (list []found) {
	all := slices.Concat(t.englishDates(), t.digitDates(), t.namedDates(), t.numberedDates())
	slices.SortStableFunc(all, func(a, b found) int { return cmp.Or(a.from-b.from, b.to-a.to) })
	for _, f := range all {
		if len(list) == 0 || list[len(list)-1].to <= f.from {
			list = append(list, f)
			continue
		}
		// Several languages may read the same words as the same date. Keep them all, so that each one's prepositions
		// apply: "April" is English, but also German in "im April".
		if last := &list[len(list)-1]; last.from == f.from && last.Date == f.Date {
			last.languages = append(last.languages, f.languages...)
		}
	}
	return list
}

// after reports whether the date directly follows one of the phrases.
func (f found) after(phrases ...string) bool { return endsIn(f.before, phrases) }

// endsIn reports whether words ends with one of the phrases. A phrase has at most two words.
func endsIn(words, phrases []string) bool {
	last := " " + strings.Join(words[max(len(words)-2, 0):], " ")
	return slices.ContainsFunc(phrases, func(phrase string) bool {
		rest, ends := strings.CutSuffix(last, phrase)
		return ends && strings.HasSuffix(rest, " ")
	})
}

// follows reports whether the date follows a preposition of the given kind, in one of the date's languages. An article
// may stand between the preposition and a day.
func (f found) follows(kind preposition) bool {
	return slices.ContainsFunc(f.languages, func(l *language) bool {
		if f.after(l.prepositions[kind]...) {
			return true
		}
		hasArticle := f.Day != 0 && f.after(l.prepositions[article]...) // "seit dem 3. Mai"
		return hasArticle && endsIn(f.before[:len(f.before)-1], l.prepositions[kind])
	})
}
