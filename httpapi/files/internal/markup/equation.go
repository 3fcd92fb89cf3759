package markup

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// This file joins the parts of an equation, from Office or MathML, in one line: x=(-b±sqrt(b^2-4ac))/(2a).

// MaxEquationDepth is how deeply the parts of an equation are nested. Each level copies the text inside it, so only
// the characters of deeper ones are kept.
const MaxEquationDepth = 32

// MathPart is a part of an equation. Its text may depend on its neighbours, which it must not run into.
type MathPart struct {
	Text   string
	beside func(before, after string) string // returns the text between its neighbours; nil if they don't matter
	// Row is set instead of the other fields for an element that only encloses parts, such as a box. Those parts are
	// spliced into the enclosing row, so that they see the element's neighbours.
	Row []MathPart
}

// AppendMathPart appends a part, or the parts that it only encloses.
func AppendMathPart(parts []MathPart, part MathPart) []MathPart {
	if part.Text == "" {
		return append(parts, part.Row...)
	}
	return append(parts, part)
}

// JoinMathParts returns the text of a row of parts.
func JoinMathParts(parts []MathPart) string {
	var out strings.Builder
	for i, part := range parts {
		if part.beside != nil {
			after := ""
			if i+1 < len(parts) {
				after = parts[i+1].Text
			}
			part.Text = part.beside(out.String(), after)
		}
		out.WriteString(part.Text)
	}
	return out.String()
}

// DependentPart returns a part whose text depends on the texts before and after it.
func DependentPart(beside func(before, after string) string) MathPart {
	return MathPart{Text: beside("", ""), beside: beside}
}

// WordPart returns a part that begins with a name, and is set off by spaces from operands beside it.
func WordPart(text string) MathPart {
	return DependentPart(func(before, after string) string {
		out := text
		if r, _ := utf8.DecodeLastRuneInString(before); IsAlphanumeric(r) {
			out = " " + out
		}
		if JoinsOperand(after) && !strings.HasSuffix(text, ")") {
			out += " "
		}
		return out
	})
}

// PlainMathLetter replaces the italic letters in which PowerPoint stores variables, and drops invisible operators.
func PlainMathLetter(r rune) rune {
	switch {
	case r >= 0x1d400 && r <= 0x1d7ff, r == 'ℎ': // Mathematical Alphanumeric Symbols, which lack the italic h
		r, _ = utf8.DecodeRuneInString(norm.NFKC.String(string(r)))
	case unicode.Is(unicode.Cf, r):
		return -1
	}
	return r
}

// Scripts returns an index and an exponent, either of which may be "".
func Scripts(index, exponent, after string) string {
	if exponent == "" {
		return Script("_", index, after)
	}
	return Script("_", index, "") + Script("^", exponent, after)
}

// ScriptedPart returns a base with its index and exponent.
func ScriptedPart(base, index, exponent string) MathPart {
	base = Grouped(base)
	onlyPrimes := exponent != "" && strings.Trim(exponent, "′″'") == ""
	if onlyPrimes { // a prime is already raised: f′, not f^′
		return MathPart{Text: base + Script("_", index, "") + exponent}
	}
	return DependentPart(func(_, after string) string { return base + Scripts(index, exponent, after) })
}
