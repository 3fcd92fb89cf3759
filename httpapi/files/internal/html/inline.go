package html

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file writes the notation of package markup into the text nodes of a page. It depends on the texts before and
// after, which may be in other elements, so it is written when their line is complete.

// piece is a text node in a line.
type piece struct {
	node     *html.Node
	baseline markup.Baseline
	struck   bool
	equation bool
	// markup is the innermost element around it that Markdown has marks for, or nil.
	markup *html.Node
}

// htmlLine has the pieces between two blocks or line breaks.
type htmlLine []piece

func (l htmlLine) textAt(i int) string {
	if i < 0 || i >= len(l) {
		return ""
	}
	return l[i].node.Data
}

// add appends a piece. Editors divide an exponent anywhere, so it joins raised or lowered neighbours.
func (l *htmlLine) add(p piece) {
	const longest = 64 // bytes; each join copies the text
	last := len(*l) - 1
	continuesScript := p.baseline != markup.OnBaseline && last >= 0 && (*l)[last].baseline == p.baseline
	if continuesScript && len(l.textAt(last)) < longest {
		(*l)[last].node.Data += p.node.Data
		p.node.Data = ""
	} else if p.node.Data != "" {
		*l = append(*l, p)
	}
}

// end writes the notation, and empties the line.
func (l *htmlLine) end() {
	for i := range *l {
		l.writeNotation(i)
	}
	line := slices.DeleteFunc(*l, func(p piece) bool { return isBlank(p.node.Data) })
	line.markStruckOut()
	*l = line[:0]
}

// writeNotation rewrites a piece that is raised, lowered or an equation, or that continues the word before it.
func (l htmlLine) writeNotation(i int) {
	p := l[i]
	text := p.node.Data
	before, after := l.textAt(i-1), l.textAt(i+1)
	if i+1 < len(l) && l[i+1].baseline != markup.OnBaseline {
		after = "" // the next piece begins with its own superscript or subscript sign
	}
	markupChanges := i > 0 && l[i-1].markup != p.markup && l[i-1].baseline == markup.OnBaseline
	switch {
	case text == "": // it has become part of a fraction
	case l.beginsFraction(i):
		p.node.Data = markup.Fraction(before, text, l.textAt(i+2), l.textAt(i+3))
		l[i+1].node.Data = ""
		l[i+2].node.Data = ""
	case p.baseline == markup.Raised:
		p.node.Data = markup.Superscript(before, text, after)
	case p.baseline == markup.Lowered:
		p.node.Data = markup.Subscript(before, text, after)
	case p.equation:
		p.node.Data = apartFromDigits(before, text, after)
	case markupChanges && continuesWord(before, text):
		for _, element := range []*html.Node{l[i-1].markup, p.markup} {
			if isElement(element, "b", "strong", "i", "em") {
				element.Data = "span" // its marks would divide the word
			}
		}
	}
}

// beginsFraction reports whether a piece is raised, and followed by a slash and a lowered piece.
func (l htmlLine) beginsFraction(i int) bool {
	if i+2 >= len(l) || l[i].baseline != markup.Raised || l[i+2].baseline != markup.Lowered {
		return false
	}
	slash := strings.TrimSpace(l.textAt(i + 1))
	return slash == "/" || slash == "⁄"
}

// markStruckOut puts "~~" around each run of struck pieces. A run ends with the element around it, because the marks of
// Markdown must be nested.
func (l htmlLine) markStruckOut() {
	sameRun := func(a, b int) bool {
		return a >= 0 && b < len(l) && l[a].struck == l[b].struck && l[a].markup == l[b].markup
	}
	for i, p := range l {
		if p.struck && !sameRun(i-1, i) {
			p.node.Data = markup.InsideSpaces(p.node.Data, func(core string) string { return "~~" + core })
		}
		if p.struck && !sameRun(i, i+1) {
			p.node.Data = markup.InsideSpaces(p.node.Data, func(core string) string { return core + "~~" })
		}
	}
}

// continuesWord reports whether a text continues the word or number that another ends with.
func continuesWord(before, text string) bool {
	last, _ := utf8.DecodeLastRuneInString(before)
	next, _ := utf8.DecodeRuneInString(text)
	inWord := unicode.IsLetter(last) && unicode.IsLower(next)
	inNumber := unicode.IsDigit(last) && unicode.IsDigit(next)
	afterDropCap := isInitial(before) && unicode.IsUpper(last) && unicode.IsUpper(next)
	return inWord || inNumber || afterDropCap
}

// isInitial reports whether a text may be a drop cap: one capital letter, perhaps after a quotation mark.
func isInitial(text string) bool {
	text = strings.TrimLeft(strings.TrimSpace(text), `"'“‘„«»¿¡`)
	letter, size := utf8.DecodeRuneInString(text)
	return size == len(text) && unicode.IsUpper(letter)
}

// baselineOf returns where an inline element stands. Styles also shift icons and drop caps, so a shift by a length
// counts only for smaller text.
func baselineOf(e *styledElement) markup.Baseline {
	align := e.style["vertical-align"]
	size := e.style["font-size"]
	switch {
	case e.tag == "sup", align == "super":
		return markup.Raised
	case e.tag == "sub", align == "sub":
		return markup.Lowered
	}
	scale := cssNumber(size)
	shift := cssNumber(align)
	if e.style["position"] == "relative" {
		shift += cssNumber(e.style["bottom"]) - cssNumber(e.style["top"])
	}
	scaledDown := strings.HasSuffix(size, "%") && scale < 90 || strings.HasSuffix(size, "em") && scale < 0.9
	smaller := scaledDown || e.tag == "small" || strings.Contains(size, "small")
	// Word and TextEdit write absolute sizes. The size of the line is unknown then, so the shift must be large.
	smallPrint := strings.HasSuffix(size, "pt") && scale < 10 || strings.HasSuffix(size, "px") && scale < 13
	farShifted := smallPrint && math.Abs(shift) > scale/5
	switch {
	case !smaller && !farShifted:
	case shift > 0, align == "top", align == "text-top":
		return markup.Raised
	case shift < 0:
		return markup.Lowered
	}
	return markup.OnBaseline
}

// cssNumber returns a length without its unit, or 0.
func cssNumber(value string) float64 {
	n, _ := strconv.ParseFloat(strings.TrimRight(value, "%abcdefghijklmnopqrstuvwxyz"), 64)
	return n
}

// hasRole reports whether an element has a meaning of EPUB's structural semantics, or the same role of DPUB-ARIA.
func hasRole(node *html.Node, role string) bool {
	return strings.Contains(attribute(node, "epub:type"), role) || attribute(node, "role") == "doc-"+role
}

// isNoteLink reports whether an element is a link with a #fragment, as a footnote's marker is.
func isNoteLink(node *html.Node) bool {
	return isElement(node, "a") && strings.Contains(attribute(node, "href"), "#")
}

// noteMark returns the mark of a note, which neither reads as an exponent nor joins a number.
func noteMark(text string) string { return " [" + strings.Trim(markup.OneLine(text), "[]() ") + "]" }

// controlText returns what a control of a form shows.
func controlText(node *html.Node) string {
	if node.Data == "select" {
		var chosen []string
		for option := range node.Descendants() {
			if isElement(option, "option") && hasAttribute(option, "selected") && option.FirstChild != nil {
				chosen = append(chosen, markup.OneLine(option.FirstChild.Data))
			}
		}
		return strings.Join(chosen, ", ")
	}
	if ariaRole(node) == "button" { // Sphinx opens its menu with a check box
		return ""
	}
	switch strings.ToLower(attribute(node, "type")) {
	case "checkbox", "radio":
		return markup.CheckBox(hasAttribute(node, "checked"))
	case "hidden", "password", "file", "image", "color", "submit", "reset": // the value is no text of the page
		return ""
	}
	return attribute(node, "value")
}

// DrawingText returns the title and the texts of an SVG file in one line, or "" if it can't be parsed.
func DrawingText(svg string) string {
	root, err := parseHTML(svg)
	if err != nil {
		return ""
	}
	return strings.Join(svgLabels(root), "; ")
}

// svgLabels returns the title and the texts of a drawing, such as the labels of a chart.
func svgLabels(node *html.Node) (labels []string) {
	for child := range node.ChildNodes() {
		if child.Type != html.ElementNode || attribute(child, "display") == "none" {
			continue
		}
		switch strings.ToLower(localName(child)) {
		case "defs", "symbol", "style", "script", "metadata", "desc": // they aren't drawn
		case "title", "foreignobject":
			labels = append(labels, markup.OneLine(textOf(child, " ")))
		case "text":
			var label markup.InlineText
			addSVGText(&label, child, markup.RunFormat{})
			labels = append(labels, markup.OneLine(label.String()))
		default:
			labels = append(labels, svgLabels(child)...)
		}
	}
	return slices.DeleteFunc(labels, isBlank)
}

// addSVGText appends the text of an SVG element, such as <text> or <tspan>, to a label.
func addSVGText(label *markup.InlineText, node *html.Node, format markup.RunFormat) {
	switch shift := attribute(node, "baseline-shift"); {
	case node.Type == html.TextNode:
		label.Add(node.Data, format)
	case shift == "super":
		format.Baseline = markup.Raised
	case shift == "sub":
		format.Baseline = markup.Lowered
	case hasAttribute(node, "x"), hasAttribute(node, "dy"), node.Data == "title": // another line
		label.Add(" ", markup.RunFormat{})
	}
	for child := range node.ChildNodes() {
		addSVGText(label, child, format)
	}
}
