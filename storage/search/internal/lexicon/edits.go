package lexicon

import "unicode/utf8"

// OneEditApart reports whether exactly one edit turns a into b.
func OneEditApart(a string, b []byte) bool {
	same := CommonPrefix(a, b)
	a, b = a[same:], b[same:]
	x, sizeX := utf8.DecodeRuneInString(a)
	y, sizeY := utf8.DecodeRune(b)
	switch {
	case sizeX+sizeY == 0: // the words are equal
		return false
	case a[sizeX:] == string(b[sizeY:]), a[sizeX:] == string(b), a == string(b[sizeY:]):
		return true // x is replaced by y, x is deleted, or y is inserted
	case len(a) != len(b) || len(a) < sizeX+sizeY || a[sizeX+sizeY:] != string(b[sizeX+sizeY:]):
		// The only remaining edit is a swap of two letters, which would leave the length and the rest of the word
		// unchanged.
		return false
	}
	secondX, _ := utf8.DecodeRuneInString(a[sizeX:])
	secondY, _ := utf8.DecodeRune(b[sizeY:])
	return secondX == y && secondY == x
}

// CommonPrefix returns the length in bytes of the letters with which both a and b begin.
func CommonPrefix(a string, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	// Two different letters may begin with the same bytes.
	for n > 0 && n < len(a) && !utf8.RuneStart(a[n]) {
		n--
	}
	return n
}
