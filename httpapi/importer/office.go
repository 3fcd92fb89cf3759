package importer

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
)

// officeWriter converts the paragraphs and tables of Word and PowerPoint to Markdown. Both use the same local names.
type officeWriter struct {
	*container
	text   strings.Builder
	inList bool // the last block is an item of a list
}

// block appends a block of Markdown.
func (w *officeWriter) block(text string) { w.write(text, false) }

func (w *officeWriter) write(text string, item bool) {
	if text == "" {
		return
	}
	if w.text.Len()+len(text) > maxTextFile {
		w.err = cmp.Or(w.err, errTooMuchText)
		return
	}
	if !item || !w.inList {
		w.text.WriteByte('\n')
	}
	w.text.WriteString(strings.TrimRight(text, "\n") + "\n")
	w.inList = item
}

// maxHeading is the deepest level of headings in Markdown.
const maxHeading = 6

func (w *officeWriter) heading(level int, text string) {
	if text = oneLine(text); text != "" {
		w.block(strings.Repeat("#", min(level, maxHeading)) + " " + text)
	}
}

// item appends an item of a list. Its level counts from 0.
func (w *officeWriter) item(level int, text string) {
	if !w.inList {
		level = 0 // Markdown takes an indented first item for code
	}
	if text = oneLine(text); text != "" {
		w.write(strings.Repeat("  ", min(max(level, 0), maxIndents))+"- "+text, true)
	}
}

// plain returns the text of an element, with a line for each paragraph.
func (w *officeWriter) plain(e *element) string {
	var text strings.Builder
	w.appendText(&text, e)
	return text.String()
}

func (w *officeWriter) appendText(text *strings.Builder, e *element) {
	switch e.name {
	case "t":
		text.Write(e.text)
	case "tab", "ptab":
		text.WriteByte(' ')
	case "br", "cr", "p":
		text.WriteByte('\n')
	case "noBreakHyphen":
		text.WriteByte('-')
	case "footnoteReference", "endnoteReference":
		text.WriteString(" " + noteMark(e))
	case "del":
		w.in.leaveOut("tracked deletions", 1)
		return
	case "pPr", "rPr", "moveFrom", "rt":
		return
	}
	for _, child := range e.children {
		w.appendText(text, child)
	}
	if e.name == "p" {
		text.WriteByte('\n')
	}
}

// noteMark returns the mark of a footnote or endnote, or of a reference to one.
func noteMark(e *element) string {
	if strings.HasPrefix(e.name, "endnote") {
		return "[e" + e.attr("id") + "]"
	}
	return "[" + e.attr("id") + "]"
}

func (w *officeWriter) table(e *element) {
	var table markdownTable
	for _, row := range e.all("tr") {
		for _, cell := range row.all("tc") {
			columns, _ := strconv.Atoi(cell.child("tcPr", "gridSpan").attr("val"))
			table.cell(w.plain(cell), columns, 1)
			if table.size() > maxTextFile {
				w.err = cmp.Or(w.err, errTooMuchText)
				return
			}
		}
		table.endRow()
	}
	w.block(table.String())
}

// diagrams appends the texts of SmartArt, which are in parts of their own.
func (w *officeWriter) diagrams(links []link) {
	for _, part := range w.linked(links, "diagramData") {
		for p := range w.elements(part, "p") {
			w.item(0, w.plain(p))
		}
	}
}

// finish yields the document.
func (w *officeWriter) finish(format, title string, yield func(record) bool) error {
	property, f := w.properties(coreProperties)
	if w.err == nil {
		yield(w.in.textRecord(format, cmp.Or(oneLine(title), property, path.Base(w.in.path)), w.text.String(), f))
	}
	return w.err
}

// readWord reads the body of a Word file, and after it the notes, comments, headers and footers.
func readWord(in *input, yield func(record) bool) error {
	c, err := in.openContainer()
	if err != nil {
		return err
	}
	w, main := &officeWriter{container: c}, c.mainPart()
	links := c.links(main)
	styles := c.wordStyles(links)
	title := ""
	for e := range c.elements(main, "p", "tbl") {
		if e.name == "tbl" {
			w.table(e)
			continue
		}
		text := w.plain(e)
		switch style := styles.of(e.child("pPr")); {
		case style.title && title == "":
			title = oneLine(text)
			w.heading(1, title)
		case style.heading > 0:
			w.heading(min(style.heading, maxHeading)+min(len(title), 1), text) // the title is above all headings
		case style.list:
			level, _ := strconv.Atoi(e.child("pPr", "numPr", "ilvl").attr("val"))
			w.item(level, text)
		default:
			w.block(literal(text))
		}
	}
	w.diagrams(links)
	w.wordNotes("Notes", append(c.linked(links, "footnotes"), c.linked(links, "endnotes")...), "footnote", "endnote")
	w.wordNotes("Comments", c.linked(links, "comments"), "comment")
	w.wordNotes("Headers and footers", append(c.linked(links, "header"), c.linked(links, "footer")...), "p")
	c.countMedia(links)
	return w.finish("word", title, yield)
}

// wordNotes appends a section with the different texts of the named elements in parts.
func (w *officeWriter) wordNotes(heading string, parts []string, names ...string) {
	seen := map[string]bool{}
	for _, part := range parts {
		for e := range w.elements(part, names...) {
			text := literal(w.plain(e))
			if strings.Trim(text, "0123456789") == "" { // a separator, or a page number
				continue
			}
			if strings.HasSuffix(e.name, "note") {
				text = noteMark(e) + " " + text
			}
			if len(seen) == 0 {
				w.heading(1, heading)
			}
			if !seen[text] && w.err == nil {
				seen[text] = true
				w.block(text)
			}
		}
	}
}

// paragraphStyle is what a style of Word means for the structure of a text.
type paragraphStyle struct {
	heading     int // its level; 0 for other text
	title, list bool
	basedOn     string
}

// wordStyles has the styles by id. Ids are translated ("berschrift1"), but names aren't ("heading 1").
type wordStyles map[string]paragraphStyle

func (c *container) wordStyles(links []link) wordStyles {
	styles := wordStyles{}
	for _, part := range c.linked(links, "styles") {
		for e := range c.elements(part, "style") {
			style := styleNamed(e.child("name").attr("val")).with(e.child("pPr"))
			style.basedOn = e.child("basedOn").attr("val")
			styles[e.attr("styleId")] = style
		}
	}
	return styles
}

func styleNamed(name string) (style paragraphStyle) {
	name = normalizeName(name)
	if level, ok := strings.CutPrefix(name, "heading"); ok {
		style.heading, _ = strconv.Atoi(level)
	}
	style.title = name == "title"
	return style
}

// with returns the style as the properties of a paragraph change it.
func (s paragraphStyle) with(properties *element) paragraphStyle {
	const bodyText = 9
	if level, err := strconv.Atoi(properties.child("outlineLvl").attr("val")); err == nil {
		if s.heading = level + 1; level >= bodyText {
			s.heading = -1
		}
	}
	if numbering := properties.child("numPr"); numbering != nil {
		s.list = numbering.child("numId").attr("val") != "0"
	}
	return s
}

// of returns the style of a paragraph with these properties.
func (styles wordStyles) of(properties *element) paragraphStyle {
	const maxBases = 8
	id := properties.child("pStyle").attr("val")
	style, ok := styles[id]
	if !ok {
		style = styleNamed(id)
	}
	for i, base := 0, style; i < maxBases && style.heading == 0 && base.basedOn != ""; i++ {
		base = styles[base.basedOn]
		style.heading, style.list = base.heading, style.list || base.list
	}
	return style.with(properties)
}

// readPowerPoint reads the slides in the order in which they are shown, each under a heading with its number.
func readPowerPoint(in *input, yield func(record) bool) error {
	c, err := in.openContainer()
	if err != nil {
		return err
	}
	w, main := &officeWriter{container: c}, c.mainPart()
	slides := linksByID(c.links(main))
	title, number := "", 0
	for e := range c.elements(main, "sldId") {
		if e.relationship() == "" { // sections list their slides again
			continue
		}
		number++
		if name := w.slide(number, slides[e.relationship()].part); number == 1 {
			title = name
		}
	}
	return w.finish("powerpoint", title, yield)
}

// slide appends a slide with its speaker's notes, and returns its title.
func (w *officeWriter) slide(number int, part string) (title string) {
	for e := range w.elements(part, "sp") {
		if kind := placeholder(e); kind == "title" || kind == "ctrTitle" {
			title += " " + oneLine(w.plain(e))
		}
	}
	w.heading(1, "Slide "+strconv.Itoa(number)+strings.Replace(strings.TrimRight(title, " "), " ", ": ", 1))
	links := w.links(part)
	w.shapes(part, "title", "ctrTitle")
	w.diagrams(links)
	for _, notes := range w.linked(links, "notesSlide") {
		w.shapes(notes)
	}
	w.countMedia(links)
	w.in.leaveOut("slides' comments", len(w.linked(links, "comments")))
	return title
}

// shapes appends the texts and tables of a slide, except for its number, its date and the named placeholders.
func (w *officeWriter) shapes(part string, except ...string) {
	except = append(except, "sldNum", "dt")
	for e := range w.elements(part, "sp", "tbl") {
		if e.name == "tbl" {
			w.table(e)
		} else if !slices.Contains(except, placeholder(e)) {
			w.block(literal(w.plain(e)))
		}
	}
}

func placeholder(shape *element) string { return shape.child("nvSpPr", "nvPr", "ph").attr("type") }
