package tokenizer

import (
	"iter"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A model can't read what is out of its vocabulary. That is text which becomes the unknown token, and also a script of
// which the vocabulary has little more than the letters: an English model spells Korean or Hindi letter by letter, and
// finds all texts in such a script alike.
const (
	// A vocabulary covers a script if it has minScriptSubwords tokens of several of its letters, or minScriptTokens in
	// all, as one for Chinese has.
	minScriptSubwords = 100
	minScriptTokens   = 1000
	// enoughLetters, in bytes, make a text readable whatever else it has. They are about a sentence.
	enoughLetters = 40
	// shortWord is the length up to which a word of ASCII characters is taken as known, without a lookup. WordPiece
	// gives up on words of over 100 characters, such as hashes.
	shortWord = 64
)

// CanRead reports whether the model can read most of a text, or at least about a sentence of it. Letters count by their
// bytes, because a Chinese character says more than a Latin one. Anything else that is unknown, such as an emoji,
// counts as one byte. A word before a colon doesn't count: it is a label, such as a speaker's name.
func (t *Tokenizer) CanRead(text string) bool {
	var known, unknown int
	var lastKnown int // what the last piece has added to known
	for piece, readable := range t.pieces(text) {
		if piece == ":" {
			known -= lastKnown // that piece was a label
		}
		lastKnown = 0
		if !readable {
			first, size := utf8.DecodeRuneInString(piece)
			isOneLetter := unicode.IsLetter(first) && size == len(piece)
			if isOneLetter {
				unknown += size
			} else {
				unknown++
			}
			continue
		}
		for _, r := range piece {
			if unicode.IsLetter(r) && t.covers(r) {
				lastKnown += utf8.RuneLen(r)
			}
		}
		known += lastKnown
		if known >= enoughLetters {
			return true
		}
	}
	return known >= unknown
}

// Readable returns a text with a space in place of each passage that the model can't read, and of the punctuation
// after it.
func (t *Tokenizer) Readable(text string) string {
	var kept strings.Builder
	skipping := false
	for piece, readable := range t.pieces(text) {
		switch {
		case !readable:
			if !skipping {
				kept.WriteByte(' ')
			}
			skipping = true
		case skipping && !strings.ContainsFunc(piece, isAlphanumeric):
			// Spaces and punctuation belong to the passage that is being skipped.
		default:
			kept.WriteString(piece)
			skipping = false
		}
	}
	return kept.String()
}

func isAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// pieces cuts a text into pieces, and says for each whether the model can read it. An unreadable piece is one
// character, or a whole word that is unknown although its characters are not.
func (t *Tokenizer) pieces(text string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		if _, isByteLevel := t.model.(*bpe); isByteLevel { // no text is out of its vocabulary
			yield(text, true)
			return
		}
		for word := range cutAt(text, isSeparator) {
			if t.readsWord(word) {
				if !yield(word, true) {
					return
				}
				continue
			}
			// One unknown character makes a whole word unknown, as in "pizza🍕". The rest may be known.
			for part := range cutAt(word, func(r rune) bool { return !t.readsRune(r) }) {
				first, _ := utf8.DecodeRuneInString(part)
				if !yield(part, t.readsRune(first) && t.readsWord(part)) {
					return
				}
			}
		}
	}
}

func isSeparator(r rune) bool {
	if r < utf8.RuneSelf {
		return !isAlphanumeric(r)
	}
	return unicode.IsSpace(r) || unicode.IsPunct(r)
}

// cutAt splits a text at delimiters. It yields each delimiter by itself, and the runs of other characters between them.
func cutAt(text string, isDelimiter func(rune) bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		for text != "" {
			end := strings.IndexFunc(text, isDelimiter)
			if end < 0 {
				end = len(text)
			} else if end == 0 {
				_, end = utf8.DecodeRuneInString(text)
			}
			if !yield(text[:end]) {
				return
			}
			text = text[end:]
		}
	}
}

func (t *Tokenizer) readsRune(r rune) bool {
	if r < utf8.RuneSelf {
		return true
	}
	return t.covers(r) && !t.hasUnknown(string(r))
}

func (t *Tokenizer) readsWord(word string) bool {
	isShortASCII := len(word) <= shortWord && utf8.RuneCountInString(word) == len(word)
	if isShortASCII {
		return true
	}
	greek := 0
	for _, r := range word {
		switch {
		case t.covers(r):
		case unicode.Is(unicode.Greek, r) && greek < 2: // a symbol in any language, as in "TNFα" or "γδ T cells"
			greek++
		default:
			return false
		}
	}
	return !t.hasUnknown(word)
}

func (t *Tokenizer) hasUnknown(text string) bool {
	return slices.Contains(t.tokenize(text, math.MaxInt), t.model.unknownID())
}

// covers reports whether a character is of a script that the vocabulary covers.
func (t *Tokenizer) covers(r rune) bool { return r < utf8.RuneSelf || unicode.In(r, t.scripts()...) }

// coveredScripts returns the scripts that a vocabulary covers. Every vocabulary covers Latin, and the digits, signs and
// accents that scripts share.
func coveredScripts(tokens iter.Seq[string]) []*unicode.RangeTable {
	covered := []*unicode.RangeTable{unicode.Latin, unicode.Common, unicode.Inherited}
	type count struct{ tokens, subwords int }
	byLetter := map[rune]count{} // the tokens that end in each letter
	for token := range tokens {
		last, size := utf8.DecodeLastRuneInString(token)
		if unicode.In(last, covered...) {
			continue
		}
		c := byLetter[last]
		c.tokens++
		// Before a single letter, there is at most the mark of a word's start or continuation, which is of no script.
		if before, _ := utf8.DecodeLastRuneInString(token[:len(token)-size]); !unicode.In(before, covered...) {
			c.subwords++
		}
		byLetter[last] = c
	}
	for _, script := range unicode.Scripts {
		var sum count
		for letter, c := range byLetter {
			if unicode.Is(script, letter) {
				sum = count{sum.tokens + c.tokens, sum.subwords + c.subwords}
			}
		}
		if sum.tokens >= minScriptTokens || sum.subwords >= minScriptSubwords {
			covered = append(covered, script)
		}
	}
	return covered
}
