package text

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Names in code and numbers are written in one piece: readFile, read_file, utf-8, 3.10, 10GB. Their
// words are plain words, as everywhere. The words of this file are added to them, so that each way
// to write a name finds the others, and 3.10 is not 10.3.

// maxParts is how many parts of a name become words. What has more is rather an encoded value.
const maxParts = 8

// connect takes note of a plain word.
func (p *tokenizer) connect(from, to int) {
	if p.joined > 0 && from-p.last <= maxConnection && p.s[p.last] != ' ' && p.connected(p.last, from) {
		p.joined++
		p.last = to
		return
	}
	if p.joined > 1 {
		p.addName()
	}
	p.joined, p.first, p.last = 1, from, to
}

// endName ends the words that are written in one piece.
func (p *tokenizer) endName() {
	if p.joined > 1 {
		p.addName()
	}
	p.joined = 0
}

// maxConnection is the length of the longest text that connects two words, a hyphen.
const maxConnection = 3

// connected reports whether the text between two words connects them.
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

// addName adds the words for the connected ones: all together without what connects them, if there is a letter, and
// the first two numbers, the first three, and so on.
func (p *tokenizer) addName() {
	s := p.s[p.first:p.last]
	if len(s) > maxTokenBytes || p.joined > maxParts {
		return
	}
	var numbers []string
	var signs []rune // between the numbers
	start, letters := -1, false
	end := func(i int) {
		if start >= 0 {
			numbers = append(numbers, s[start:i])
			start = -1
		}
	}
	before := rune(0) // the last character that isn't a digit
	between := 0      // how many there are since the last number
	whole := strings.Map(func(r rune) rune {
		if classOf(r) == none {
			return -1
		}
		return r
	}, s)
	for i, r := range s {
		if r < utf8.RuneSelf && isDigit(byte(r)) {
			if start < 0 {
				// A T separates date and time.
				if len(numbers) > 0 && (between != 1 || classOf(before) != none && before != 'T') {
					p.numbers(numbers, signs)
					numbers, signs = nil, nil
				}
				if len(numbers) > 0 {
					signs = append(signs, before)
				}
				start = i
			}
			between = 0
			continue
		}
		end(i)
		before = r
		between++
		letters = letters || unicode.IsLetter(r)
	}
	end(len(s))
	p.numbers(numbers, signs)
	if letters {
		p.addVariant(whole, p.first, p.last)
	}
}

// numbers adds the words for numbers that are written in one piece, such as a version, a date or an
// address. What is between them and zeros in front don't matter.
func (p *tokenizer) numbers(list []string, signs []rune) {
	if len(list) < 2 {
		return
	}
	add := func(word string) { p.fn(Token{Text: []byte(word), From: p.first, To: p.last, Kind: Variant}) }
	last := len(signs) - 1
	one := allSame(signs)
	switch {
	case one && inThousands(list): // 1,000 or 1.000
		add(strings.Join(list, ""))
	case one && signs[0] == '-': // 555-0142, also typed without
		add(strings.Join(list, ""))
	case !one && allSame(signs[:last]) && (signs[last] == '.' || signs[last] == ',') &&
		inThousands(list[:last+1]): // 1,000.50
		whole := strings.Join(list[:last+1], "")
		add(whole)
		list = []string{whole, list[last+1]}
	}
	joined := trimZeros(list[0])
	for _, number := range list[1:] {
		joined += "." + trimZeros(number)
		add(joined)
	}
}

func allSame(signs []rune) bool {
	return !slices.ContainsFunc(signs, func(r rune) bool { return r != signs[0] })
}

// inThousands reports whether numbers are the parts of one with a sign before each three digits.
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

// also adds another way to write the text from one place to another.
func (p *tokenizer) addVariant(s string, from, to int) {
	p.emitFolded(p.fold(s), Variant, from, to)
}

// parts adds the parts of a single word: read and file for readFile, 10 and gb for 10GB.
func (p *tokenizer) parts(from, to int) {
	s := p.s[from:to]
	var starts [maxParts]int // of all parts but the first
	n, digits := 0, 0        // how many there are, and how many of them begin or end a number
	var two, one rune        // the last characters
	at := 0                  // where the last one is
	word := false            // whether the parts say something on their own
	for i, r := range s {
		if classOf(r) == joiner {
			continue
		}
		cut := -1
		switch {
		case one == 0:
		case unicode.IsDigit(r) != unicode.IsDigit(one):
			cut = i
			if digits++; (one == 'x' || one == 'X') && unicode.IsDigit(two) && s[0] != '0' { // 10x15cm
				word = true
				digits -= 2
			}
		case unicode.IsUpper(r) && unicode.IsLower(one):
			cut = i
		case unicode.IsLower(r) && unicode.IsUpper(one) && unicode.IsUpper(two):
			if cut = at; s[i:] == "s" { // IDs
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
		two, one, at = one, r, i
	}
	if n == 0 || digits > 2 {
		return
	}
	ends := append(starts[:n:n], len(s))
	begin := 0
	for _, end := range ends {
		if isDigit(s[begin]) {
			word = word || end-begin > 2 // 1080p and 1920x1080
		} else {
			word = word || utf8.RuneCountInString(s[begin:end]) > 1
		}
		begin = end
	}
	if !word { // T7 and x86 aren't names with parts
		return
	}
	begin = 0
	letters := 0 // where the letters since the last number begin
	for _, end := range ends {
		if isDigit(s[begin]) || utf8.RuneCountInString(s[begin:end]) > 1 {
			p.addVariant(s[begin:end], from+begin, from+end)
		}
		if isDigit(s[begin]) {
			letters = end
		} else if digits > 0 && letters < begin && (end == len(s) || isDigit(s[end])) {
			p.addVariant(s[letters:end], from+letters, from+end) // oauth for OAuth2
		}
		begin = end
	}
}

// signs adds the word at a place with the sign before or behind it, which makes it another word:
// -x, .net, c++, c#.
func (p *tokenizer) withSymbols(from, to int) {
	s := p.s
	if to < len(s) && (s[to] == '+' || s[to] == '#') {
		end := to + 1
		if s[to] == '+' && strings.HasPrefix(s[end:], "+") {
			end++
		}
		if s[end-1] != '+' || end == to+2 {
			if end == len(s) || ascii[s[end]] == 0 {
				p.addWithSymbol(s[from:to]+s[to:end], from, end)
			}
		}
	}
	if from > 0 && (s[from-1] == '-' || s[from-1] == '.') {
		at := from - 1
		for s[at] == '-' && at > 0 && s[at-1] == '-' {
			at--
		}
		if at == 0 || s[at-1] <= ' ' || strings.IndexByte("`\"'([", s[at-1]) >= 0 {
			p.addWithSymbol(s[from-1:to], at, to)
		}
	}
}

func (p *tokenizer) addWithSymbol(s string, from, to int) {
	p.fn(Token{Text: []byte(strings.ToLower(s)), From: from, To: to, Kind: Variant})
}
