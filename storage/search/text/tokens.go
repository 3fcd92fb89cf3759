package text

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/search/internal/language"
)

// Tokens are the tokens of a snippet, encoded for Delta.Add. They are immutable.
type Tokens struct {
	// b has the tokens of the text, and title those of the title. Each token is preceded by a uvarint: twice its
	// length, plus one if it is plain. Padding follows the last token, so that the first 16 bytes of any token can be
	// loaded without a check of its length.
	b, title   []byte
	titleBoost uint32 // see the constant
	// Count is the number of plain tokens of the text, without the title.
	Count int
}

// padding is the size of two uint64 values, which hold a short token completely.
const padding = 16

// titleBoost is how much a token of the title adds to the term frequency in each snippet of the document.
const titleBoost = 2

// boostOf returns the boost of a title in a text. It is one less if the text begins with the title, perhaps as a
// Markdown heading, because the text then already contains it once.
func boostOf(title, s string) uint32 {
	rest, found := strings.CutPrefix(strings.TrimLeft(s, "#* \n"), title)
	endsWord := rest == "" || ascii[rest[0]] == 0
	if title != "" && found && endsWord {
		return titleBoost - 1
	}
	return titleBoost
}

// AppendTokens tokenizes s, using b as the buffer. It returns the extended buffer, and the tokens of s and of its
// document's title. Those of a turn of a conversation include terms for its speaker.
func (a *Analyzer) AppendTokens(b []byte, title, s string) ([]byte, Tokens) {
	if title != a.title { // consecutive texts usually have the same title
		a.title = strings.Clone(title)
		a.titleTokens, _ = a.appendTokens(nil, title)
	}
	tokens := Tokens{title: a.titleTokens, titleBoost: boostOf(title, s)}
	from := len(b)
	if a.name != None {
		for _, term := range language.TurnTerms(s) {
			b = append(binary.AppendUvarint(b, uint64(len(term))<<1), term...)
		}
	}
	b, tokens.Count = a.appendTokens(b, s)
	tokens.b = b[from:]
	return b, tokens
}

// appendTokens appends the tokens that Each would emit, and returns how many are plain.
func (a *Analyzer) appendTokens(b []byte, s string) (_ []byte, count int) {
	if a.name == None {
		return b, 0
	}
	b = slices.Grow(b, len(s)+len(s)/8+padding) // with room for some variants
	p := tokenizer{Analyzer: a, s: s, fn: func(token Token) {
		head := uint64(len(token.Text)) << 1
		if token.Kind == Plain {
			head++
			count++
		}
		b = append(binary.AppendUvarint(b, head), token.Text...)
	}}
	for i := 0; i < len(s); i = p.step(i) {
		// The fast path copies words unchanged, past the tokenizer. So it can't be used with a stemmer, within a word,
		// or while a compound still has to emit its variants.
		afterSpace := i > 0 && s[i-1] == ' '
		if a.stem == nil && p.joined <= 1 && afterSpace {
			before := len(b)
			var words int
			b, words = appendSimple(b, s[i:])
			if words > 0 {
				i += len(b) - before // it has consumed as many bytes as it has appended
				count += words
				p.joined = 0
			}
		}
	}
	p.endCompound()
	return append(b, make([]byte, padding)...), count
}

// appendSimple appends the short words at the beginning of s that tokenizer.simple would accept, and returns their
// number. Each takes as many bytes in b as it does in s with its space, and the end of s is never consumed. It examines
// eight bytes at a time (SWAR), so that no branch depends on the length of a word: mispredicting such branches would
// take most of the time.
func appendSimple(b []byte, s string) (_ []byte, count int) {
	at := len(b)
	b = slices.Grow(b, len(s))[:at+len(s)]
	for ; len(s) > padding; count++ {
		low, high := load64(s), load64(s[8:])
		n := lowercaseRun(low)
		n += n >> 3 * lowercaseRun(high) // the second half counts only if n is 8
		if n == 0 || n == padding || s[n] != ' ' {
			break
		}
		// All 16 bytes are stored. What lies beyond the word is overwritten by the next token, or cut off.
		token := b[at : at+1+padding]
		token[0] = byte(n<<1 | 1)
		binary.LittleEndian.PutUint64(token[1:], low)
		binary.LittleEndian.PutUint64(token[9:], high)
		at += n + 1
		s = s[n+1:]
	}
	return b[:at], count
}

// load64 returns the first eight bytes of s as a little-endian number.
func load64(s string) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// lowercaseRun returns how many of eight bytes are a to z before the first byte that isn't.
func lowercaseRun(x uint64) int {
	const each = 0x0101010101010101
	low := x & (0x7f * each) // so that no sum carries into the next byte
	// The top bit of a byte is set if the byte is at least 'a', isn't above 'z', and is ASCII.
	letters := (low + (0x80-'a')*each) &^ (low + (0x7f-'z')*each) &^ x
	return bits.TrailingZeros64(^letters&(0x80*each)) >> 3
}

// Each calls fn for each token, with the amount that it adds to the term frequency. fn must not keep the token.
func (w Tokens) Each(fn func(token []byte, times uint32)) {
	for b := w.b; len(b) > padding; {
		var token []byte
		token, _, b = cutToken(b)
		fn(token, 1)
	}
	for b := w.title; len(b) > padding; {
		var token []byte
		token, _, b = cutToken(b)
		fn(token, w.titleBoost)
	}
}

// cutToken splits off the first token of Tokens.b or Tokens.title. The token's capacity is at least padding.
func cutToken(b []byte) (token []byte, plain bool, rest []byte) {
	head, n := uvarint(b)
	end := n + int(head>>1)
	return b[n:end], head&1 == 1, b[end:]
}

// IsTurn reports whether a snippet is a turn of a conversation, as "Ana: Yes, last week" is.
func IsTurn(s string) bool { return language.IsTurn(s) }
