package text

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"
)

// Words are the words of a snippet, encoded for Delta. Nobody changes them later.
type Tokens struct {
	// b and title have the words of the text and of the title. Each begins with a uvarint: twice its length, plus one if
	// it is plain. Behind the last one is padding, so that the first bytes of each can be read at once.
	b, title   []byte
	titleBoost uint32 // how often those of the title count
	// Count is the number of plain words of the text, without the title.
	Count int
}

// padding is the length of two numbers, which have all of a short word.
const padding = 16

// titleTimes is how often the words of a title count in each snippet of the document.
const titleBoost = 2

// beginsWith reports whether a text begins with its title, perhaps as a heading. Then the title counts once less.
func beginsWith(s, title string) bool {
	rest, found := strings.CutPrefix(strings.TrimLeft(s, "#* \n"), title)
	return found && (rest == "" || ascii[rest[0]] == 0)
}

// AppendWords appends the words of s to b, and returns b and the words of s and of its document's title.
func (a *Analyzer) AppendTokens(b []byte, title, s string) ([]byte, Tokens) {
	if title != a.title { // most texts have that of the one before
		a.title = strings.Clone(title)
		a.titleTokens, _ = a.appendTokens(nil, title)
	}
	words := Tokens{title: a.titleTokens, titleBoost: titleBoost}
	if title != "" && beginsWith(s, title) {
		words.titleBoost--
	}
	from := len(b)
	b, words.Count = a.appendTokens(b, s)
	words.b = b[from:]
	return b, words
}

// appendWords appends the words that Each finds, and returns how many are plain.
func (a *Analyzer) appendTokens(b []byte, s string) (_ []byte, count int) {
	if a.name == None {
		return b, 0
	}
	b = slices.Grow(b, len(s)+len(s)/8+padding) // some words have other forms, too
	p := tokenizer{Analyzer: a, s: s, fn: func(word Token) {
		head := uint64(len(word.Text)) << 1
		if word.Kind == Plain {
			head++
			count++
		}
		b = append(binary.AppendUvarint(b, head), word.Text...)
	}}
	for i := 0; i < len(s); i = p.step(i) {
		if a.stem == nil && p.joined <= 1 && i > 0 && s[i-1] == ' ' {
			before, n := len(b), 0
			if b, n = appendSimple(b, s[i:]); n > 0 {
				i, count, p.joined = i+len(b)-before, count+n, 0
			}
		}
	}
	p.endName()
	return append(b, make([]byte, padding)...), count
}

// appendSimple appends the short words at the beginning of s that splitter.simple would split off, and returns how
// many there are. Each takes as many bytes in b as it does in s with its space, and something of s is left. No branch
// depends on the length of a word: guessing that wrong would take most of the time.
func appendSimple(b []byte, s string) (_ []byte, count int) {
	at := len(b)
	b = slices.Grow(b, len(s))[:at+len(s)]
	for ; len(s) > padding; count++ {
		low, high := eight(s), eight(s[8:])
		n := smallLetters(low)
		n += n >> 3 * smallLetters(high)
		if n == 0 || n == padding || s[n] != ' ' {
			break
		}
		word := b[at : at+1+padding]
		word[0] = byte(n<<1 | 1)
		binary.LittleEndian.PutUint64(word[1:], low)
		binary.LittleEndian.PutUint64(word[9:], high)
		at, s = at+n+1, s[n+1:]
	}
	return b[:at], count
}

// eight returns the first bytes of s as a number, the first one lowest.
func eight(s string) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// smallLetters returns how many of eight bytes are a to z before the first other one.
func smallLetters(x uint64) int {
	const each = 0x0101010101010101
	low := x & (0x7f * each) // so that no sum carries into the next byte
	letters := (low + (0x80-'a')*each) &^ (low + (0x7f-'z')*each) &^ x
	return bits.TrailingZeros64(^letters&(0x80*each)) >> 3
}

// Each calls fn for each word, with how often it counts. fn must not keep it.
func (w Tokens) Each(fn func(word []byte, times uint32)) {
	for b := w.b; len(b) > padding; {
		var word []byte
		word, _, b = cutToken(b)
		fn(word, 1)
	}
	for b := w.title; len(b) > padding; {
		var word []byte
		word, _, b = cutToken(b)
		fn(word, w.titleBoost)
	}
}

// cutWord returns the first word of Words.b or Words.title. Its capacity is padding or more.
func cutToken(b []byte) (word []byte, plain bool, rest []byte) {
	head, n := uvarint(b)
	end := n + int(head>>1)
	return b[n:end], head&1 == 1, b[end:]
}
