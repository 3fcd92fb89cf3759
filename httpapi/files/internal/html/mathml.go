package html

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file writes the equations of pages and books (presentation markup, MathML 3, chapter 3) in one line, in
// the notation of package markup.

// localName returns the name of an element without the prefix of its namespace, which XHTML may have: m:math.
func localName(node *html.Node) string { return node.Data[strings.IndexByte(node.Data, ':')+1:] }

func isMath(node *html.Node) bool { return node.Type == html.ElementNode && localName(node) == "math" }

// mathML returns an equation as text. One without MathML in it has its attribute alttext.
func mathML(node *html.Node) string {
	return cmp.Or(markup.OneLine(mathMLRow(node, 0)), markup.OneLine(attribute(node, "alttext")))
}

// mathMLRow returns the children of an element, one after the other.
func mathMLRow(node *html.Node, depth int) string {
	return markup.JoinMathParts(mathMLParts(node, depth))
}

func mathMLParts(node *html.Node, depth int) (parts []markup.MathPart) {
	for child := range node.ChildNodes() {
		parts = markup.AppendMathPart(parts, mathMLPart(child, depth+1))
	}
	return parts
}

func mathMLPart(node *html.Node, depth int) markup.MathPart {
	switch {
	case node.Type == html.TextNode:
		return markup.MathPart{Text: markup.OneLine(node.Data)}
	case node.Type != html.ElementNode:
		return markup.MathPart{}
	case depth > markup.MaxEquationDepth:
		return markup.MathPart{Text: " " + textOf(node, " ") + " "}
	}
	switch name := localName(node); name {
	case "annotation", "annotation-xml", "mphantom", "none": // they aren't shown
		return markup.MathPart{}
	case "mspace":
		return markup.MathPart{Text: " "}
	case "mi", "mn", "mo", "ms", "mtext":
		return mathMLToken(name, textOf(node, ""))
	case "menclose":
		if strings.Contains(attribute(node, "notation"), "strike") {
			return markup.MathPart{Text: markup.StruckOut(markup.OneLine(mathMLRow(node, depth)))}
		}
	case "msqrt":
		return markup.WordPart("sqrt(" + markup.OneLine(mathMLRow(node, depth)) + ")")
	case "mfrac", "mroot", "msub", "msup", "msubsup", "munder", "mover", "munderover", "mmultiscripts", "mfenced",
		"mtable", "mtr", "mlabeledtr", "maction", "apply", "mstack", "mlongdiv":
		var arguments []string
		for child := range node.ChildNodes() {
			if child.Type == html.ElementNode {
				parts := markup.AppendMathPart(nil, mathMLPart(child, depth+1))
				arguments = append(arguments, markup.OneLine(markup.JoinMathParts(parts)))
			}
		}
		return mathMLLayout(node, arguments)
	case "mprescripts":
		return markup.MathPart{Text: prescripts}
	case "math", "mrow", "mstyle", "mpadded", "mtd", "merror", "semantics": // they only group their children
	default:
		if node.FirstChild == nil && !strings.HasPrefix(name, "m") { // an operator of content markup: <plus/>
			return markup.MathPart{Text: name}
		}
	}
	return markup.MathPart{Row: mathMLParts(node, depth)}
}

// prescripts stands among the arguments of mmultiscripts before those that are left of the base.
const prescripts = "\u200b"

// apartFromDigits returns a part of an equation with spaces where it would run into a number: 3 and 1/2 are not 31/2.
func apartFromDigits(before, text, after string) string {
	if text != "" && isDigit(text[0]) && markup.EndsWithDigit(before) {
		text = " " + text
	}
	if markup.EndsWithDigit(text) && strings.ContainsAny(text, "/^_") && markup.JoinsOperand(after) {
		text += " "
	}
	return text
}

// mathMLToken returns an identifier, a number, an operator or a text. name is that of its element.
func mathMLToken(name, text string) markup.MathPart {
	text = markup.PlainMinus(strings.Map(markup.PlainMathLetter, text))
	if name != "mtext" {
		text = markup.OneLine(text)
	}
	switch first, size := utf8.DecodeRuneInString(text); {
	case name == "mn":
		return markup.DependentPart(func(before, _ string) string { return apartFromDigits(before, text, "") })
	case size < len(text) && markup.IsAlphanumeric(first): // the name of a function, or words
		return markup.WordPart(text)
	}
	return markup.MathPart{Text: text}
}

// accents maps the signs above a base to their combining forms.
var accents = map[string]string{
	"^": "\u0302", "ˆ": "\u0302", "\u0302": "\u0302", "~": "\u0303", "˜": "\u0303", "\u0303": "\u0303", "¯": "\u0305",
	"‾": "\u0305", "ˉ": "\u0305", "\u0304": "\u0305", "˙": "\u0307", "¨": "\u0308", "→": "\u20d7", "\u20d7": "\u20d7",
}

// mathMLLayout returns an element whose children have their meaning by their position.
func mathMLLayout(node *html.Node, arguments []string) markup.MathPart {
	at := func(i int) string {
		if i >= len(arguments) { // the element lacks a child
			return ""
		}
		return arguments[i]
	}
	if len(arguments) == 2 && at(1) != "" && strings.Contains("⏞⏟︷︸⎴⎵", at(1)) { // a brace only groups its base
		return markup.MathPart{Text: markup.Grouped(at(0))}
	}
	switch localName(node) {
	case "mfrac":
		if line := attribute(node, "linethickness"); line != "" && strings.Trim(line, "0.ptxem") == "" {
			return markup.MathPart{Text: at(0) + "; " + at(1)} // a binomial coefficient
		}
		return markup.DependentPart(func(before, after string) string {
			return markup.Fraction(before, at(0), at(1), after)
		})
	case "mroot":
		return markup.WordPart("root(" + at(1) + ", " + at(0) + ")")
	case "msub", "munder":
		return markup.DependentPart(func(_, after string) string {
			return markup.Grouped(at(0)) + markup.Subscript(markup.Grouped(at(0)), at(1), after)
		})
	case "mover":
		if accent := accents[at(1)]; accent != "" {
			return markup.MathPart{Text: markup.Grouped(at(0)) + accent}
		}
		return markup.ScriptedPart(at(0), "", at(1))
	case "msup":
		return markup.ScriptedPart(at(0), "", at(1))
	case "msubsup", "munderover":
		return markup.ScriptedPart(at(0), at(1), at(2))
	case "mmultiscripts": // the base, and then pairs of a subscript and a superscript
		var left, right strings.Builder
		side := &right
		for i := 1; i < len(arguments); i += 2 {
			if at(i) == prescripts {
				side = &left
				i++
			}
			side.WriteString(markup.Scripts(at(i), at(i+1), "x"))
		}
		return markup.MathPart{Text: " " + left.String() + markup.Grouped(at(0)) + right.String()}
	case "mfenced":
		sign := func(name, usual string) string {
			if !hasAttribute(node, name) {
				return usual
			}
			text := strings.TrimSpace(attribute(node, name))
			_, size := utf8.DecodeRuneInString(text)
			return text[:size]
		}
		list := strings.Join(arguments, sign("separators", ","))
		return markup.MathPart{Text: sign("open", "(") + list + sign("close", ")")}
	case "mtable":
		return markup.MathPart{Text: "[" + strings.Join(arguments, "; ") + "]"}
	case "maction":
		return markup.MathPart{Text: at(0)}
	case "apply":
		return markup.WordPart(at(0) + "(" + strings.Join(arguments[min(1, len(arguments)):], ", ") + ")")
	}
	return markup.MathPart{Text: strings.Join(slices.DeleteFunc(arguments, isBlank), ", ")}
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
