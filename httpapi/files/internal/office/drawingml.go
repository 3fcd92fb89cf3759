package office

import (
	"cmp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file reads the text of DrawingML (ECMA-376 part 1, 21.1), which slides, charts and diagrams use.

// drawingText returns the text of a paragraph. links may be nil, for a text without hyperlinks.
func (w *officeWriter) drawingText(p *element, links map[string]link) string {
	var text markup.InlineText
	for _, e := range p.children {
		switch e.name {
		case "r", "fld":
			properties := e.child("rPr")
			format := drawingFormat(properties)
			format.URL = w.address(links[properties.child("hlinkClick").relationship()].url)
			font := properties.child("latin").attr("typeface")
			symbolFont := properties.child("sym").attr("typeface")
			text.Add(markup.Typed(markup.InFonts(font, symbolFont, e.child("t").content())), format)
		case "br":
			text.Add("\n", markup.RunFormat{})
		default:
			for i, equation := range e.all("oMath") {
				if i > 0 { // the lines of a displayed equation
					text.Add("\n", markup.RunFormat{})
				}
				text.AddEquation(w.equation(equation), markup.RunFormat{})
			}
		}
	}
	return text.String()
}

func drawingFormat(properties *element) markup.RunFormat {
	format := markup.RunFormat{Struck: cmp.Or(properties.attr("strike"), "noStrike") != "noStrike"}
	switch offset := properties.attr("baseline"); { // "30000" or "30%"
	case strings.Trim(offset, "-0.%") == "": // missing or zero
	case offset[0] == '-':
		format.Baseline = markup.Lowered
	default:
		format.Baseline = markup.Raised
	}
	return format
}

// drawingLine returns the paragraphs in an element as one line.
func (w *officeWriter) drawingLine(e *element) string {
	var texts []string
	for _, p := range e.all("p") {
		texts = append(texts, w.drawingText(p, nil))
	}
	return markup.OneLine(strings.Join(texts, " "))
}

// graphic returns the chart or the SmartArt diagram that an element refers to. Both are in parts of their own.
func (w *officeWriter) graphic(reference *element, links map[string]link) []officeBlock {
	if reference.name == "chart" {
		return w.chart(links[reference.relationship()].part)
	}
	return w.diagram(links[reference.attr("dm")].part)
}

// diagram returns the texts of SmartArt as a list with levels, as its text pane shows them. The file has its points in
// any order, and connections from each to its children.
func (w *officeWriter) diagram(part string) (items []officeBlock) {
	model := w.optional(part, "dataModel")
	// Connections of the default type, "parent of", form the tree. The others are for the layout.
	connections := slices.DeleteFunc(model.all("cxn"), func(e *element) bool {
		return cmp.Or(e.attr("type"), "parOf") != "parOf"
	})
	slices.SortStableFunc(connections, func(a, b *element) int {
		return cmp.Compare(a.number("srcOrd", 0), b.number("srcOrd", 0))
	})
	children := map[string][]string{}
	hasParent := map[string]bool{}
	for _, e := range connections {
		// The labels of the lines to a point and to its next sibling are points, too.
		parent := e.attr("srcId")
		for _, child := range []string{e.attr("parTransId"), e.attr("destId"), e.attr("sibTransId")} {
			children[parent] = append(children[parent], child)
			hasParent[child] = true
		}
	}
	points := model.all("pt")
	unread := map[string]*element{} // each point is visited once, even if the connections have a cycle
	for _, point := range points {
		unread[point.attr("modelId")] = point
	}
	var visit func(id string, level int)
	visit = func(id string, level int) {
		point := unread[id]
		if point == nil || level > maxXMLDepth {
			return
		}
		delete(unread, id)
		if text := w.drawingLine(point); text != "" && w.spend(len(text)) {
			items = append(items, officeBlock{text: text, item: true, level: level})
		}
		for _, child := range children[id] {
			visit(child, level+1)
		}
	}
	for _, rest := range []bool{false, true} { // first from the root, then whatever that didn't reach
		for _, point := range points {
			if id := point.attr("modelId"); rest || !hasParent[id] {
				visit(id, 0)
			}
		}
	}
	return items
}
