package split

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

// Text loses no letter or digit, no piece is empty or too large, and no rune is cut.
func FuzzSplit(f *testing.F) {
	f.Add("# Title\n\ntext. more text! and more?\n\n```\ncode\n\ncode\n```\n", 10)
	f.Add("one long line without any end that must be cut in the middle of a wordwordwordwordword", 8)
	f.Add("日本語。日本語。日本語。", 4)
	f.Add("## A\n### B\n\n#### C\n", 1)
	f.Add("## Heading\n```\n\n\n# word```\näöü. "+strings.Repeat("x", 200)+"\n\n漢字漢字。   word", 30)
	f.Add("\r\n\r\n\u00a0x\u2029y", 3)
	f.Add("\u6002\xe6   \xaa\x9e00", 4)
	f.Add("Do:\n\n1. a\n   ```\n   b\n   ```\n> - c\n>\n> d|e\n> -|-\n> f|g\n\n\th\n\ni\n===\n<div>\nj", 12)
	f.Fuzz(func(t *testing.T, text string, target int) {
		o := Options{Target: target % (1 << 12), Window: target >> 12 % 300}
		_, largest := o.limits()
		text, _ = WithoutPictures(text)
		for name, pieces := range map[string][]string{
			"Markdown": Text(text, o),
			"text":     o.Snippets(PlainSections(text, o)),
			"code":     o.Snippets(CodeSections(text, "", o)),
		} {
			missing := map[rune]int{}
			for _, r := range text {
				if unicode.IsLetter(r) || unicode.IsDigit(r) {
					missing[r]++
				}
			}
			for _, p := range pieces {
				for _, r := range p {
					missing[r]--
				}
				cutsCharacter := utf8.ValidString(text) && !utf8.ValidString(p)
				exceedsWindow := o.Window > 60 && estimateTokens(p) > o.Window
				tooLong := o.Target > 20 && (len(p) > largest.bytes-2 || exceedsWindow)
				if strings.TrimSpace(p) == "" || cutsCharacter || tooLong {
					t.Errorf("%s with %+v: a piece is %q", name, o, p)
				}
			}
			for r, n := range missing {
				if n > 0 {
					t.Fatalf("%s with %+v: %q loses %q: %q", name, o, text, r, pieces)
				}
			}
		}
	})
}
