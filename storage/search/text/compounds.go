package text

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// A compound is several words or numbers written without spaces: readFile, read_file, utf-8, 3.10, 10GB. The tokenizer
// emits plain tokens for it as for any text. This file adds variants, like Lucene's word delimiter filter, so that each
// spelling of a compound finds the others, and so that 3.10 is distinct from 10.3.

// maxParts is the largest number of parts for which variants are added. A compound with more is probably an encoded
// value.
const maxParts = 8

// connect adds the plain token at [from, to) to the current compound, or ends that compound and begins a new one.
func (p *tokenizer) connect(from, to int) {
	// Most tokens follow a space, which is ruled out here without the cost of a call.
	mayContinue := p.joined > 0 && from-p.last <= maxConnection && p.s[p.last] != ' '
	if mayContinue && p.connected(p.last, from) {
		p.joined++
		p.last = to
		return
	}
	if p.joined > 1 {
		p.addCompound()
	}
	p.joined = 1
	p.first, p.last = from, to
}

// endCompound ends the current compound, and emits its variants.
func (p *tokenizer) endCompound() {
	if p.joined > 1 {
		p.addCompound()
	}
	p.joined = 0
}

// maxConnection is the length in bytes of the longest connector between two parts, a Unicode hyphen.
const maxConnection = 3

// connected reports whether the text between two tokens joins them into a compound.
func (p *tokenizer) connected(from, to int) bool {
	switch p.s[from:to] {
	case ".", "-", "_", "'", "‐", "‑", "–", "’", "ʼ", "ʻ", "׳", "״":
		return true
	case ",", ":", "/", "\u00a0", "\u2009", "\u202f": // the last are spaces within a number
		return isDigit(p.s[from-1]) && isDigit(p.s[to])
	}
	return false
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// addCompound emits the variants of the current compound: the concatenation of its parts, if it contains a letter, and
// the variants of each sequence of numbers in it.
func (p *tokenizer) addCompound() {
	s := p.s[p.first:p.last]
	if len(s) > maxTokenBytes || p.joined > maxParts {
		return
	}
	var numbers []string
	var separators []rune // between the numbers
	var hasLetter bool
	start := -1 // of the current number; -1 between numbers
	endNumber := func(i int) {
		if start >= 0 {
			numbers = append(numbers, s[start:i])
			start = -1
		}
	}
	before := rune(0) // the last character that isn't a digit
	between := 0      // the number of characters since the last digit
	whole := strings.Map(func(r rune) rune {
		if lexicon.ClassOf(r) == lexicon.Separator {
			return -1
		}
		return r
	}, s)
	for i, r := range s {
		if r < utf8.RuneSelf && isDigit(byte(r)) {
			if start < 0 {
				// A sequence of numbers continues across a single separator, or across the T between a date and
				// a time.
				continues := between == 1 && (lexicon.ClassOf(before) == lexicon.Separator || before == 'T')
				if len(numbers) > 0 && !continues {
					p.numbers(numbers, separators)
					numbers = nil
					separators = nil
				}
				if len(numbers) > 0 {
					separators = append(separators, before)
				}
				start = i
			}
			between = 0
			continue
		}
		endNumber(i)
		before = r
		between++
		hasLetter = hasLetter || unicode.IsLetter(r)
	}
	endNumber(len(s))
	p.numbers(numbers, separators)
	if hasLetter {
		p.addVariant(whole, p.first, p.last)
	}
}

// numbers emits the variants of a sequence of numbers, such as a version, a date or an IP address: the first two
// numbers, the first three, and so on. Separators and leading zeros are normalized. separators[i] stands between
// list[i] and list[i+1].
func (p *tokenizer) numbers(list []string, separators []rune) {
	if len(list) < 2 {
		return
	}
	add := func(word string) { p.fn(Token{Text: []byte(word), From: p.first, To: p.last, Kind: Variant}) }
	last := len(separators) - 1
	uniform := allSame(separators)
	endsInFraction := !uniform && allSame(separators[:last]) && (separators[last] == '.' || separators[last] == ',')
	switch {
	case uniform && inThousands(list): // 1,000 or 1.000
		add(strings.Join(list, ""))
	case uniform && separators[0] == '-': // 555-0142, also typed without the hyphen
		add(strings.Join(list, ""))
	case endsInFraction && inThousands(list[:last+1]): // 1,000.50
		whole := strings.Join(list[:last+1], "")
		add(whole)
		list = []string{whole, list[last+1]}
	}
	var joined strings.Builder
	joined.WriteString(trimZeros(list[0]))
	for _, number := range list[1:] {
		joined.WriteString("." + trimZeros(number))
		add(joined.String())
	}
}

func allSame(separators []rune) bool {
	return !slices.ContainsFunc(separators, func(r rune) bool { return r != separators[0] })
}

// inThousands reports whether the numbers are the digit groups of one number with thousands separators.
func inThousands(list []string) bool {
	return len(list[0]) <= 3 && list[0][0] != '0' &&
		!slices.ContainsFunc(list[1:], func(number string) bool { return len(number) != 3 })
}

func trimZeros(number string) string {
	if short := strings.TrimLeft(number, "0"); short != "" {
		return short
	}
	return "0"
}

// addVariant emits s as a variant of the text at [from, to).
func (p *tokenizer) addVariant(s string, from, to int) {
	p.emitFolded(p.fold(s), Variant, from, to)
}

// parts splits a token at changes of case and between letters and digits, and emits the parts as variants: read and
// file for readFile, 10 and gb for 10GB.
func (p *tokenizer) parts(from, to int) {
	s := p.s[from:to]
	var starts [maxParts]int  // of all parts but the first
	n := 0                    // how many of starts are set
	numberEdges := 0          // how many cuts are between a letter and a digit
	var beforeLast, last rune // the two previous characters
	at := 0                   // the offset of last
	meaningful := false       // whether the parts are meaningful on their own
	for i, r := range s {
		if lexicon.ClassOf(r) == lexicon.Joiner {
			continue
		}
		cut := -1
		switch {
		case last == 0:
		case unicode.IsDigit(r) != unicode.IsDigit(last):
			cut = i
			numberEdges++
			// The x of 10x15cm is a multiplication sign, so its two edges don't count. That of 0x15 isn't.
			afterTimes := (last == 'x' || last == 'X') && unicode.IsDigit(beforeLast) && s[0] != '0'
			if afterTimes {
				meaningful = true
				numberEdges -= 2
			}
		case unicode.IsUpper(r) && unicode.IsLower(last): // readFile
			cut = i
		case unicode.IsLower(r) && unicode.IsUpper(last) && unicode.IsUpper(beforeLast):
			// The last capital after an acronym begins the next word, as in HTTPServer, but not in the plural IDs.
			cut = at
			if s[i:] == "s" {
				cut = i
			}
		}
		if cut >= 0 {
			if n == len(starts) {
				return
			}
			starts[n] = cut
			n++
		}
		beforeLast, last = last, r
		at = i
	}
	if n == 0 {
		return
	}
	if numberEdges > 2 { // letters and digits keep alternating, as in a hash
		return
	}
	ends := append(starts[:n:n], len(s))
	begin := 0
	for _, end := range ends {
		if isDigit(s[begin]) {
			meaningful = meaningful || end-begin > 2 // 1080p and 1920x1080
		} else {
			meaningful = meaningful || utf8.RuneCountInString(s[begin:end]) > 1
		}
		begin = end
	}
	if !meaningful { // T7 and x86 aren't compounds
		return
	}
	begin = 0
	letters := 0 // where the letters since the last number begin
	for _, end := range ends {
		if isDigit(s[begin]) || utf8.RuneCountInString(s[begin:end]) > 1 {
			p.addVariant(s[begin:end], from+begin, from+end)
		}
		endsLetters := end == len(s) || isDigit(s[end])
		if isDigit(s[begin]) {
			letters = end
		} else if numberEdges > 0 && letters < begin && endsLetters {
			// Several parts stand between two numbers, or next to one. They are a variant together: oauth for OAuth2.
			p.addVariant(s[letters:end], from+letters, from+end)
		}
		begin = end
	}
}

// withSymbols emits the token at [from, to) together with an adjacent symbol that changes its meaning: -x, .net, c++,
// c#.
func (p *tokenizer) withSymbols(from, to int) {
	s := p.s
	hasSuffix := to < len(s) && (s[to] == '+' || s[to] == '#')
	if hasSuffix {
		end := to + 1
		if s[to] == '+' && strings.HasPrefix(s[end:], "+") {
			end++
		}
		// The symbol is # or ++, and no letter or digit follows: a+b and page#top have no such variant.
		singlePlus := s[end-1] == '+' && end != to+2
		endsWord := end == len(s) || ascii[s[end]] == 0
		if !singlePlus && endsWord {
			p.addWithSymbol(s[from:to]+s[to:end], from, end)
		}
	}
	hasPrefix := from > 0 && (s[from-1] == '-' || s[from-1] == '.')
	if hasPrefix {
		// The variant of --amend has one dash, like that of -amend, but its offsets cover all of them.
		at := from - 1
		for s[at] == '-' && at > 0 && s[at-1] == '-' {
			at--
		}
		// Within a word, as in utf-8 or main.go, the symbol is only a connector.
		beginsWord := at == 0 || s[at-1] <= ' ' || strings.IndexByte("`\"'([", s[at-1]) >= 0
		if beginsWord {
			p.addWithSymbol(s[from-1:to], at, to)
		}
	}
}

func (p *tokenizer) addWithSymbol(s string, from, to int) {
	p.fn(Token{Text: []byte(strings.ToLower(s)), From: from, To: to, Kind: Variant})
}
