package markup

import (
	"strings"
	"testing"
)

func TestInlineNotation(t *testing.T) {
	formats := map[byte]RunFormat{
		'^': {Baseline: Raised}, '_': {Baseline: Lowered}, '~': {Struck: true}, '@': {URL: "https://example.org/a (b)"},
	}
	// Runs are divided by "|", and their first character may name a format.
	for runs, want := range map[string]string{
		"10|^6| cycles": "10^6 cycles", "10|^−|^3": "10^-3", "x|^n+1": "x^(n+1)", "10|^2|5": "10^(2)5",
		"m|^2 |each": "m^2 each", "Ca|^2+": "Ca^(2+)", "Na|^+": "Na^+", "2|^0.5|.": "2^0.5.", "50|^1,2,3": "50^(1,2,3)",
		"1|^st| May": "1st May", "Acme|^®": "Acme®", "50|^[1]": "50[1]", "a|^ |b": "a b",
		"2|^e| is 6.58": "2^e is 6.58", "x = 10|^e": "x = 10^e", "2|^st": "2^st",
		"22|^nd": "22nd", "1|^er| mai": "1er mai",
		"au 2|^e|.": "au 2e.", "Le 20|^e| jour": "Le 20e jour",
		"3|^e| étage": "3e étage", "XIX|^e| siècle": "XIXe siècle",
		"H|_2|O": "H2O", "Ca(OH)|_2": "Ca(OH)2", "PM|_2.5": "PM2.5", "NO|_x": "NOx", "SO|_4|^2-": "SO4^(2-)",
		"log|_2| 8": "log_2 8", "log|_2|8": "log_(2)8", "101|_2": "101_2", "(101)|_2": "(101)_2", "x|_i+1": "x_(i+1)",
		"3|^1|/|_2| cups": "3 1/2 cups", "^a+b|⁄|_c": "(a+b)/c", "^1|/|_2|x": "(1/2)x",
		"~4|~0 |35": "~~40~~ 35", "~a\nb": "~~a~~\n~~b~~", "~ ": " ",
		"see |@the |@page |now":      "see [the page](https://example.org/a%20%28b%29) now",
		"@https://example.org/a (b)": "https://example.org/a (b)",
	} {
		var text InlineText
		for run := range strings.SplitSeq(runs, "|") {
			format, ok := formats[run[0]]
			if ok {
				run = run[1:]
			}
			text.Add(run, format)
		}
		if got := text.String(); got != want {
			t.Errorf("%q: got %q, want %q", runs, got, want)
		}
	}
}

func TestSymbolFonts(t *testing.T) {
	for _, c := range [][3]string{
		{"Symbol", "m\uf06d W\uf0b1\uf0a3\uf0f2 5", "µµ Ω±≤∫ 5"}, {"Wingdings", "\uf0fe\uf0a8üJà", "[x][ ]✓☺→"},
		{"Wingdings 2", "R£", "[x][ ]"}, {"Webdings", "a", "✔"}, {"Arial", "m", "m"}, {"Symbol", "≤\n", "≤\n"},
	} {
		if got := FromSymbolFont(c[0], c[1]); got != c[2] {
			t.Errorf("%q in %s: got %q, want %q", c[1], c[0], got, c[2])
		}
	}
}

func TestListNumber(t *testing.T) {
	for _, c := range []struct {
		n           int
		style, want string
	}{
		{3, "a", "c"}, {28, "A", "AB"}, {1994, "I", "MCMXCIV"}, {4, "i", "iv"}, {0, "a", "0"},
		{1 << 30, "i", "1073741824"},
	} {
		if got := ListNumber(c.n, c.style); got != c.want {
			t.Errorf("%d as %s: got %s, want %s", c.n, c.style, got, c.want)
		}
	}
}

func TestNumeralsOfWord(t *testing.T) {
	for format, want := range map[string]string{
		"lowerLetter": "bb", "ordinal": "28th", "ordinalText": "Twenty-eighth", "chineseCounting": "二十八", "001": "028",
		"other": "28",
	} {
		if got := FormatNumeral(28, format); got != want {
			t.Errorf("%s: got %s, want %s", format, got, want)
		}
	}
}
