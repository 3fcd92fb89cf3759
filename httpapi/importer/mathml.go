package importer

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/html"
)

// This file writes the equations of pages and books (presentation markup, MathML 3, chapter 3) as omml.go does.

// localName returns the name of an element without the prefix of its namespace, which XHTML may have: m:math.
func localName(node *html.Node) string { return node.Data[strings.IndexByte(node.Data, ':')+1:] }

func isMath(node *html.Node) bool { return node.Type == html.ElementNode && localName(node) == "math" }

func mathML(node *html.Node) string {
	return cmp.Or(oneLine(mathMLRow(node, 0)), oneLine(attribute(node, "alttext")))
}

// mathMLRow returns the children of an element, one after the other.
func mathMLRow(node *html.Node, depth int) string { return joinMathParts(mathMLParts(node, depth)) }

func mathMLParts(node *html.Node, depth int) (parts []mathPart) {
	for child := range node.ChildNodes() {
		parts = appendMathPart(parts, mathMLPart(child, depth+1))
	}
	return parts
}

func mathMLPart(node *html.Node, depth int) mathPart {
	switch {
	case node.Type == html.TextNode:
		return mathPart{text: oneLine(node.Data)}
	case node.Type != html.ElementNode:
		return mathPart{}
	case depth > maxEquationDepth:
		return mathPart{text: " " + textOf(node, " ") + " "}
	}
	switch name := localName(node); name {
	case "annotation", "annotation-xml", "mphantom", "none":
		return mathPart{}
	case "mspace":
		return mathPart{text: " "}
	case "mi", "mn", "mo", "ms", "mtext":
		return mathMLToken(name, textOf(node, ""))
	case "menclose":
		if strings.Contains(attribute(node, "notation"), "strike") {
			return mathPart{text: struckOut(oneLine(mathMLRow(node, depth)))}
		}
	case "msqrt":
		return wordPart("sqrt(" + oneLine(mathMLRow(node, depth)) + ")")
	case "mfrac", "mroot", "msub", "msup", "msubsup", "munder", "mover", "munderover", "mmultiscripts", "mfenced",
		"mtable", "mtr", "mlabeledtr", "maction", "apply", "mstack", "mlongdiv":
		var arguments []string
		for child := range node.ChildNodes() {
			if child.Type == html.ElementNode {
				arguments = append(arguments, oneLine(joinMathParts(appendMathPart(nil, mathMLPart(child, depth+1)))))
			}
		}
		return mathMLLayout(node, arguments)
	case "mprescripts":
		return mathPart{text: prescripts}
	case "math", "mrow", "mstyle", "mpadded", "mtd", "merror", "semantics":
	default:
		if node.FirstChild == nil && name[:min(len(name), 1)] != "m" { // an operator of content markup: <plus/>
			return mathPart{text: name}
		}
	}
	return mathPart{row: mathMLParts(node, depth)}
}

// prescripts stands among the arguments of mmultiscripts before those that are left of the base.
const prescripts = "\u200b"

// apartFromDigits returns a part of an equation with spaces where it would run into a number: 3 and 1/2 are not 31/2.
func apartFromDigits(before, text, after string) string {
	if text != "" && isDigit(text[0]) && endsWithDigit(before) {
		text = " " + text
	}
	if endsWithDigit(text) && strings.ContainsAny(text, "/^_") && joinsOperand(after) {
		text += " "
	}
	return text
}

func mathMLToken(name, text string) mathPart {
	text = minusSigns.Replace(strings.Map(plainMathLetter, text))
	if name != "mtext" {
		text = oneLine(text)
	}
	switch first, size := utf8.DecodeRuneInString(text); {
	case name == "mn":
		return dependentPart(func(before, _ string) string { return apartFromDigits(before, text, "") })
	case size < len(text) && isAlphanumeric(first): // the name of a function, or words
		return wordPart(text)
	}
	return mathPart{text: text}
}

// accents maps the signs above a base to their combining forms.
var accents = map[string]string{
	"^": "\u0302", "ˆ": "\u0302", "\u0302": "\u0302", "~": "\u0303", "˜": "\u0303", "\u0303": "\u0303", "¯": "\u0305",
	"‾": "\u0305", "ˉ": "\u0305", "\u0304": "\u0305", "˙": "\u0307", "¨": "\u0308", "→": "\u20d7", "\u20d7": "\u20d7",
}

// mathMLLayout returns an element whose children have their meaning by their position.
func mathMLLayout(node *html.Node, arguments []string) mathPart {
	at := func(i int) string { return cmp.Or(arguments[min(i, len(arguments)):min(i+1, len(arguments))]...) }
	if len(arguments) == 2 && at(1) != "" && strings.Contains("⏞⏟︷︸⎴⎵", at(1)) { // a brace only groups its base
		return mathPart{text: grouped(at(0))}
	}
	switch localName(node) {
	case "mfrac":
		if line := attribute(node, "linethickness"); line != "" && strings.Trim(line, "0.ptxem") == "" {
			return mathPart{text: at(0) + "; " + at(1)} // a binomial coefficient
		}
		return dependentPart(func(before, after string) string { return fraction(before, at(0), at(1), after) })
	case "mroot":
		return wordPart("root(" + at(1) + ", " + at(0) + ")")
	case "msub", "munder":
		return dependentPart(func(_, after string) string {
			return grouped(at(0)) + subscript(grouped(at(0)), at(1), after)
		})
	case "mover":
		if accent := accents[at(1)]; accent != "" {
			return mathPart{text: grouped(at(0)) + accent}
		}
		return scriptedPart(at(0), "", at(1))
	case "msup":
		return scriptedPart(at(0), "", at(1))
	case "msubsup", "munderover":
		return scriptedPart(at(0), at(1), at(2))
	case "mmultiscripts":
		var left, right strings.Builder
		side := &right
		for i := 1; i < len(arguments); i += 2 {
			if at(i) == prescripts {
				side, i = &left, i+1
			}
			side.WriteString(scripts(at(i), at(i+1), "x"))
		}
		return mathPart{text: " " + left.String() + grouped(at(0)) + right.String()}
	case "mfenced":
		sign := func(name, usual string) string {
			if !hasAttribute(node, name) {
				return usual
			}
			text := strings.TrimSpace(attribute(node, name))
			_, size := utf8.DecodeRuneInString(text)
			return text[:size]
		}
		return mathPart{text: sign("open", "(") + strings.Join(arguments, sign("separators", ",")) + sign("close", ")")}
	case "mtable":
		return mathPart{text: "[" + strings.Join(arguments, "; ") + "]"}
	case "maction":
		return mathPart{text: at(0)}
	case "apply":
		return wordPart(at(0) + "(" + strings.Join(arguments[min(1, len(arguments)):], ", ") + ")")
	}
	return mathPart{text: strings.Join(slices.DeleteFunc(arguments, isBlank), ", ")}
}
