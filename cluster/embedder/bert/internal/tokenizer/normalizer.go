package tokenizer

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// A normalizer rewrites a text before it is split into words.
type normalizer func(text string) string

type normalizerDefinition struct {
	Type string `json:"type"`

	// Sequence
	Normalizers []*normalizerDefinition `json:"normalizers"`

	// BertNormalizer
	CleanText    bool  `json:"clean_text"`
	SplitChinese bool  `json:"handle_chinese_chars"`
	StripAccents *bool `json:"strip_accents"` // nil: as LowerCase
	LowerCase    bool  `json:"lowercase"`

	// Precompiled
	CharsMap []byte `json:"precompiled_charsmap"`

	// Replace
	Pattern struct{ String, Regex string } `json:"pattern"`
	Content string                         `json:"content"`

	// Strip
	Left  bool `json:"strip_left"`
	Right bool `json:"strip_right"`
}

func newNormalizer(d *normalizerDefinition) (normalizer, error) {
	if d == nil {
		return func(text string) string { return text }, nil
	}
	switch d.Type {
	case "Sequence":
		return newNormalizerSequence(d.Normalizers)
	case "BertNormalizer":
		return d.normalizeAsBERT, nil
	case "NFC":
		return toNFC, nil
	case "Precompiled":
		m, err := newCharsMap(d.CharsMap)
		if err != nil {
			return nil, err
		}
		return m.normalize, nil
	case "Replace":
		if d.Pattern.Regex == "" { // a model may have dozens of these, and a regexp copies even a text without a match
			return func(text string) string { return strings.ReplaceAll(text, d.Pattern.String, d.Content) }, nil
		}
		pattern, err := regexp.Compile(d.Pattern.Regex)
		if err != nil {
			return nil, fmt.Errorf("the normalizer Replace: %w", err)
		}
		return func(text string) string { return pattern.ReplaceAllLiteralString(text, d.Content) }, nil
	case "Strip":
		return d.strip, nil
	}
	return nil, fmt.Errorf("the normalizer %q is not supported", d.Type)
}

func newNormalizerSequence(definitions []*normalizerDefinition) (_ normalizer, err error) {
	steps := make([]normalizer, len(definitions))
	for i, d := range definitions {
		if steps[i], err = newNormalizer(d); err != nil {
			return nil, err
		}
	}
	return func(text string) string {
		for _, step := range steps {
			text = step(text)
		}
		return text
	}, nil
}

func (d *normalizerDefinition) strip(text string) string {
	if d.Left {
		text = strings.TrimLeftFunc(text, unicode.IsSpace)
	}
	if d.Right {
		text = strings.TrimRightFunc(text, unicode.IsSpace)
	}
	return text
}

func (d *normalizerDefinition) normalizeAsBERT(text string) string {
	var b strings.Builder
	b.Grow(len(text))
	for _, r := range text {
		switch {
		case r >= ' ' && r <= '~': // printable ASCII needs no Unicode tables
			b.WriteByte(byte(r))
		case d.CleanText && isControl(r): // dropped
		case d.CleanText && unicode.IsSpace(r):
			b.WriteByte(' ')
		case d.SplitChinese && unicode.Is(ideographs, r):
			b.WriteString(" " + string(r) + " ")
		default:
			b.WriteRune(r)
		}
	}
	text = b.String()
	if *cmp.Or(d.StripAccents, &d.LowerCase) {
		text = strings.Map(dropAccent, norm.NFD.String(text))
	}
	if d.LowerCase {
		// U+0130 is the only letter whose lower case has two code points.
		text = strings.ToLower(strings.ReplaceAll(text, "\u0130", "i\u0307"))
	}
	return text
}

// isControl reports whether BERT drops a character. Tabs and line breaks count as white space instead.
func isControl(r rune) bool {
	if r == '\t' || r == '\n' || r == '\r' {
		return false
	}
	return r == unicode.ReplacementChar || unicode.In(r, unicode.Cc, unicode.Cf, unicode.Co)
}

func dropAccent(r rune) rune {
	if r > unicode.MaxASCII && unicode.Is(unicode.Mn, r) {
		return -1
	}
	return r
}

// ideographs are the CJK characters that BERT treats as one word each. They are fewer than unicode.Han.
var ideographs = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x3400, Hi: 0x4DBF, Stride: 1},
		{Lo: 0x4E00, Hi: 0x9FFF, Stride: 1},
		{Lo: 0xF900, Hi: 0xFAFF, Stride: 1},
	},
	R32: []unicode.Range32{
		{Lo: 0x20000, Hi: 0x2A6DF, Stride: 1},
		{Lo: 0x2A700, Hi: 0x2B81F, Stride: 1},
		{Lo: 0x2B920, Hi: 0x2CEAF, Stride: 1},
		{Lo: 0x2F800, Hi: 0x2FA1F, Stride: 1},
	},
}
