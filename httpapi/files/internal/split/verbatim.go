package split

import "strings"

// Cut cuts a text into snippets of the size that Text makes, but adds and drops nothing: their concatenation
// is the text. It cuts before a heading, after a paragraph, or else where Text cuts a long paragraph.
func Cut(text string, o Options) (snippets []string) {
	target, largest := o.limits()
	for text != "" {
		at := len(text)
		if !largest.holds(text) {
			first, _ := cutFirst(text, target, true)
			at = blockEnd(first)
		}
		snippets = append(snippets, text[:at])
		text = text[at:]
	}
	return snippets
}

// blockEnd returns the end of the last section or paragraph in the second half of a text, or else the text's length.
func blockEnd(text string) int {
	for _, boundary := range []struct{ before, after string }{{"\n\n", "#"}, {"\n\n", ""}, {"\n\r\n", ""}} {
		if at := strings.LastIndex(text, boundary.before+boundary.after); at >= len(text)/2 {
			return at + len(boundary.before)
		}
	}
	return len(text)
}

// Bisect cuts a text of at least two characters in two near its middle, at a line, a sentence or a word if possible.
func Bisect(text string) (first, rest string) {
	at := CutPoint(text, len(text)*2/3) // CutPoint searches back to half its limit, so the cut is in the middle third
	return text[:at], text[at:]
}
