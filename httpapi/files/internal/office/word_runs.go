package office

import (
	"cmp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// deletions names the deleted passages and rows of Word in Source.LeftOut.
const deletions = "tracked deletions"

// wordParagraph is the paragraph that is being read.
type wordParagraph struct {
	text            markup.InlineText
	anchored        []officeBlock // text boxes, charts and diagrams, which follow the paragraph
	style           runStyle
	isHeading       bool // it has no links, because each snippet repeats it
	hiding          bool // the last run is hidden
	hasBaselineText bool // a run has been at the normal position
}

// children reads the runs in an element. url is the target of the enclosing hyperlink.
func (s *story) children(e *element, url string) {
	for _, child := range e.children {
		if s.err == nil {
			s.inline(child, url)
		}
	}
}

func (s *story) inline(e *element, url string) {
	switch e.name {
	case "pPr", "sdtPr": // properties have no text
	case "moveFrom": // the text is also at the place that it was moved to
	case "del":
		s.remarks.LeaveOut(deletions, 1)
	case "r":
		s.run(e, url)
	case "hyperlink":
		s.children(e, s.address(withAnchor(s.links[e.relationship()].url, e.attr("anchor"))))
	case "fldSimple":
		s.simpleField(e, url)
	case "oMathPara":
		for _, line := range e.all("oMath") {
			s.para.text.Add("\n"+s.equation(line)+"\n", markup.RunFormat{})
		}
	case "oMath":
		s.para.text.AddEquation(s.equation(e), markup.RunFormat{})
	case "p", "tbl": // a block inside a paragraph follows that paragraph, like a text box
		s.drawing(e)
	default:
		if box := e.child("sdtPr", "checkbox"); box != nil {
			s.write(markup.CheckBox(box.child("checked").on()), markup.RunFormat{})
		} else {
			s.children(e, url)
		}
	}
}

func withAnchor(url, anchor string) string {
	if url == "" || anchor == "" || len(url) > markup.MaxLink {
		return url
	}
	return url + "#" + anchor
}

// write appends text to the paragraph.
func (s *story) write(text string, format markup.RunFormat) {
	for _, f := range s.fields {
		if !f.inResult && f != s.fields[len(s.fields)-1] {
			return // it is an argument of the outer field
		}
		f.hasResult = f.hasResult || text != ""
		format.URL = cmp.Or(f.url, format.URL)
	}
	if s.para.isHeading {
		format.URL = ""
	}
	s.para.text.Add(text, format)
}

func (s *story) run(e *element, url string) {
	style := s.styles.ofRun(s.para.style, e.child("rPr"))
	format := markup.RunFormat{Struck: style.strike == on || style.doubleStrike == on, URL: url}
	hasText := cmp.Or(e.child("t"), e.child("sym"), e.child("noBreakHyphen")) != nil
	if hasText {
		if style.hidden == on && !s.para.hiding { // adjacent hidden runs count as one passage
			s.remarks.LeaveOut(report.HiddenText, 1)
		}
		s.para.hiding = style.hidden == on
		format.Baseline = s.para.baselineOf(style)
	}
	for _, child := range e.children {
		switch {
		case child.name == "fldChar" || child.name == "instrText":
			s.fieldPart(child, format, style.hidden == on)
		case style.hidden == on, child.name == "rPr":
		case style.noteMark && child.name == "t" && format.Baseline == markup.Raised:
			// The mark of a note was typed, or is a cross-reference. Write it like the others: [1].
			s.write(markup.InsideSpaces(child.content(), func(mark string) string {
				return " [" + strings.Trim(mark, "[]") + "]"
			}), markup.RunFormat{})
		default:
			s.runContent(child, style, format)
		}
	}
}

// baselineOf returns whether a run is raised or lowered. Besides superscript and subscript, Word can shift text by some
// points. That counts only after unshifted text in the same paragraph, so a drop cap is no subscript.
func (p *wordParagraph) baselineOf(style runStyle) markup.Baseline {
	const visible = 4 // half points
	position, _ := strconv.Atoi(style.position)
	switch {
	case style.vertAlign == "superscript", p.hasBaselineText && position >= visible:
		return markup.Raised
	case style.vertAlign == "subscript", p.hasBaselineText && position <= -visible:
		return markup.Lowered
	}
	p.hasBaselineText = p.hasBaselineText || position == 0
	return markup.OnBaseline
}

func (s *story) runContent(e *element, style runStyle, format markup.RunFormat) {
	switch e.name {
	case "t":
		s.write(markup.Typed(markup.InFonts(style.font, style.symbolFont, e.content())), format)
	case "sym", "symEx":
		s.write(s.symbol(e), format)
	case "tab", "ptab":
		s.write(" ", format)
	case "br", "cr":
		s.write("\n", markup.RunFormat{})
	case "noBreakHyphen":
		s.write("-", format)
	case "footnoteReference", "endnoteReference":
		if !e.flag("customMarkFollows") { // a custom mark is ordinary text, and takes no number
			s.write(" "+s.notes[strings.TrimSuffix(e.name, "Reference")].refer(e.attr("id")), markup.RunFormat{})
		}
	case "ruby":
		s.remarks.LeaveOut(report.RubyAnnotations, 1)
		if base := e.child("rubyBase"); base != nil {
			s.children(base, format.URL)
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

// symbolIn returns the character that a font has for a code, or U+FFFD as markup.InFonts does.
func (w *officeWriter) symbolIn(font string, code rune) string {
	text := markup.FromSymbolFont(font, string(code))
	if r, _ := utf8.DecodeRuneInString(text); markup.IsSymbolCode(r) || r < ' ' {
		w.remarks.LeaveOut("symbols of unknown fonts", 1)
		return string(utf8.RuneError)
	}
	return markup.Typed(text)
}

// drawing anchors the text boxes, charts, diagrams and WordArt of an element in the paragraph.
func (s *story) drawing(e *element) {
	var blocks []officeBlock
	switch {
	case e.child("docPr").flag("hidden"):
		if e.first("t") != nil {
			s.remarks.LeaveOut(report.HiddenText, 1)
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
