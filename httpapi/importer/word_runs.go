package importer

import (
	"cmp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// deletions names the deleted passages and rows of Word in Source.LeftOut.
const deletions = "tracked deletions"

// wordParagraph is the paragraph that is being read.
type wordParagraph struct {
	text      inlineText
	anchored  []officeBlock // text boxes, charts and diagrams, which follow the paragraph
	style     runStyle
	isHeading bool // it has no links, because each snippet repeats it
	hiding    bool // the last run is hidden
	level     bool // a run has been at the normal position
}

// children reads the runs in an element. url is that of the hyperlink around it.
func (s *story) children(e *element, url string) {
	for _, child := range e.children {
		if s.err == nil {
			s.inline(child, url)
		}
	}
}

func (s *story) inline(e *element, url string) {
	switch e.name {
	case "pPr", "sdtPr", "moveFrom":
	case "del":
		s.in.leaveOut(deletions, 1)
	case "r":
		s.run(e, url)
	case "hyperlink":
		s.children(e, s.address(withAnchor(s.links[e.relationship()].url, e.attr("anchor"))))
	case "fldSimple":
		s.simpleField(e, url)
	case "oMathPara":
		for _, line := range e.all("oMath") {
			s.para.text.add("\n"+s.equation(line)+"\n", runFormat{})
		}
	case "oMath":
		s.para.text.addEquation(s.equation(e), runFormat{})
	case "p", "tbl":
		s.drawing(e)
	default:
		if box := e.child("sdtPr", "checkbox"); box != nil {
			s.write(checkBox(box.child("checked").on()), runFormat{})
		} else {
			s.children(e, url)
		}
	}
}

func withAnchor(url, anchor string) string {
	if url == "" || anchor == "" || len(url) > maxLink {
		return url
	}
	return url + "#" + anchor
}

// write appends text to the paragraph.
func (s *story) write(text string, format runFormat) {
	for _, f := range s.fields {
		if !f.inResult && f != s.fields[len(s.fields)-1] {
			return // it is an argument of the outer field
		}
		f.hasResult, format.url = f.hasResult || text != "", cmp.Or(f.url, format.url)
	}
	if s.para.isHeading {
		format.url = ""
	}
	s.para.text.add(text, format)
}

func (s *story) run(e *element, url string) {
	style := s.styles.ofRun(s.para.style, e.child("rPr"))
	format := runFormat{struck: style.strike == on || style.doubleStrike == on, url: url}
	if cmp.Or(e.child("t"), e.child("sym"), e.child("noBreakHyphen")) != nil {
		if style.hidden == on && !s.para.hiding {
			s.in.leaveOut(hiddenText, 1)
		}
		s.para.hiding, format.baseline = style.hidden == on, s.para.baselineOf(style)
	}
	for _, child := range e.children {
		switch {
		case child.name == "fldChar" || child.name == "instrText":
			s.fieldPart(child, format, style.hidden == on)
		case style.hidden == on, child.name == "rPr":
		case style.noteMark && child.name == "t" && format.baseline == raised: // typed, or a cross-reference
			s.write(insideSpaces(child.content(), func(mark string) string {
				return " [" + strings.Trim(mark, "[]") + "]"
			}), runFormat{})
		default:
			s.runContent(child, style, format)
		}
	}
}

// baselineOf returns where a run stands. Text can also be moved by some points, which counts if the paragraph has
// text that isn't moved.
func (p *wordParagraph) baselineOf(style runStyle) baseline {
	const visible = 4 // half points
	position, _ := strconv.Atoi(style.position)
	switch {
	case style.vertAlign == "superscript", p.level && position >= visible:
		return raised
	case style.vertAlign == "subscript", p.level && position <= -visible:
		return lowered
	}
	p.level = p.level || position == 0
	return onBaseline
}

func (s *story) runContent(e *element, style runStyle, format runFormat) {
	switch e.name {
	case "t":
		s.write(typed(inFonts(style.font, style.symbolFont, e.content())), format)
	case "sym", "symEx":
		s.write(s.symbol(e), format)
	case "tab", "ptab":
		s.write(" ", format)
	case "br", "cr":
		s.write("\n", runFormat{})
	case "noBreakHyphen":
		s.write("-", format)
	case "footnoteReference", "endnoteReference":
		if !e.flag("customMarkFollows") {
			s.write(" "+s.notes[strings.TrimSuffix(e.name, "Reference")].refer(e.attr("id")), runFormat{})
		}
	case "ruby":
		s.in.leaveOut(rubyAnnotations, 1)
		if base := e.child("rubyBase"); base != nil {
			s.children(base, format.url)
		}
	case "AlternateContent", "Choice":
		for _, child := range e.children {
			s.runContent(child, style, format)
		}
	default:
		s.drawing(e)
	}
}

// symbol returns the character of a sym element.
func (w *officeWriter) symbol(e *element) string {
	code, _ := strconv.ParseInt(e.attr("char"), 16, 32)
	return w.symbolIn(e.attr("font"), rune(code))
}

// symbolIn returns the character that a font has for a code, or U+FFFD as inFonts does.
func (w *officeWriter) symbolIn(font string, code rune) string {
	text := fromSymbolFont(font, string(code))
	if r, _ := utf8.DecodeRuneInString(text); isSymbolCode(r) || r < ' ' {
		w.in.leaveOut("symbols of unknown fonts", 1)
		return string(utf8.RuneError)
	}
	return typed(text)
}

// drawing anchors the text boxes, charts, diagrams and WordArt of an element in the paragraph.
func (s *story) drawing(e *element) {
	var blocks []officeBlock
	switch {
	case e.child("docPr").flag("hidden"):
		if e.first("t") != nil {
			s.in.leaveOut(hiddenText, 1)
		}
	case e.name == "txbxContent" || e.name == "p" || e.name == "tbl":
		blocks = s.blocksOf(e)
	case e.name == "textpath" && e.attr("string") != "":
		blocks = []officeBlock{{text: e.attr("string")}}
	case e.name == "chart" || e.name == "relIds":
		blocks = s.graphic(e, s.links)
	case e.name == "t":
		blocks = []officeBlock{{text: e.content()}}
	default:
		for _, child := range e.children {
			s.drawing(child)
		}
	}
	s.para.anchored = append(s.para.anchored, blocks...)
}
