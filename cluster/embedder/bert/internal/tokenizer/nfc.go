package tokenizer

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// toNFC returns a text in Normalization Form C. Package norm makes the Stream-Safe Text Format, which has a grapheme
// joiner after every 30 combining marks. The tokenizers library doesn't, so such a text is composed here.
func toNFC(text string) string {
	composed := norm.NFC.String(text)
	if strings.Count(composed, norm.GraphemeJoiner) == strings.Count(text, norm.GraphemeJoiner) {
		return composed
	}
	var out []rune
	starter := -1       // the index in out of the last character of class 0
	var lastClass uint8 // of the last character in out
	for _, r := range decompose(text) {
		class := combiningClass(r)
		// Canonical composition (Unicode Standard Annex 15): a character may combine with the last starter, unless a
		// mark of the same or a higher class stands between them.
		blocked := starter != len(out)-1 && lastClass >= class
		if starter >= 0 && !blocked {
			if pair := []rune(norm.NFC.String(string([]rune{out[starter], r}))); len(pair) == 1 {
				out[starter] = pair[0]
				continue
			}
		}
		if class == 0 {
			starter = len(out)
		}
		out = append(out, r)
		lastClass = class
	}
	return string(out)
}

// decompose returns a text in Normalization Form D.
func decompose(text string) (runes []rune) {
	for _, r := range text {
		runes = append(runes, []rune(norm.NFD.String(string(r)))...)
	}
	// Canonical ordering: sort each run of combining marks by class.
	for start := 0; start < len(runes); {
		end := start
		for end < len(runes) && combiningClass(runes[end]) != 0 {
			end++
		}
		slices.SortStableFunc(runes[start:end], func(a, b rune) int {
			return cmp.Compare(combiningClass(a), combiningClass(b))
		})
		start = end + 1
	}
	return runes
}

func combiningClass(r rune) uint8 { return norm.NFD.PropertiesString(string(r)).CCC() }
