package office

import (
	"cmp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// wordReader converts WordprocessingML (ECMA-376 part 1, chapter 17) to Markdown.
type wordReader struct {
	officeWriter
	links     map[string]link // of the part that is being read
	styles    wordStyles
	numbering *wordNumbering
	notes     map[string]*noteSeries // by "footnote" and "endnote"
	sequences map[string]int         // the last number of each SEQ field, such as "Figure"
	title     string
}

// ReadWord reads the body of a Word file, and after it the notes, comments, headers and footers.
func ReadWord(c *Container) (markup.Document, error) {
	main := c.mainPart()
	links := c.links(main)
	r := &wordReader{Container: c, links: linksByID(links), sequences: map[string]int{}}
	r.styles = c.wordStyles(links)
	r.numbering = newWordNumbering(c.optional(c.firstLinked(links, "numbering"), "numbering"), r.styles)
	r.notes = newNoteSeries(c.optional(c.firstLinked(links, "settings"), "settings"))
	body := story{wordReader: r, isBody: true}
	for e := range c.elements(main, "p", "tbl", "oMathPara", "oMath") {
		body.read(e)
		r.add(body.blocks)
		body.blocks = body.blocks[:0]
		if r.err != nil {
			break
		}
	}
	r.add(body.end())
	r.section("Notes", append(c.linked(links, "footnotes"), c.linked(links, "endnotes")...), "footnote", "endnote")
	r.section("Comments", c.linked(links, "comments"), "comment")
	r.section("Headers and footers", append(c.linked(links, "header"), c.linked(links, "footer")...), "p")
	c.countMedia(links)
	return r.finish(r.title)
}

// section appends a section with the texts of the named elements in parts. A text that occurs several times, such as
// the same header for odd and even pages, is written once.
func (r *wordReader) section(heading string, parts []string, names ...string) {
	seen := map[string]bool{}
	for _, part := range parts {
		r.links = linksByID(r.Container.links(part))
		r.numbering.restart()
		for e := range r.elements(part, names...) {
			var lines []string
			for _, b := range r.blocksOf(e) {
				lines = append(lines, b.line())
			}
			text := markup.Literal(strings.Join(lines, "\n"))
			if mark := r.notes[e.name].markOf(e.attr("id")); mark != "" && text != "" {
				text = mark + " " + text
			}
			isPageNumber := e.name == "p" && strings.Trim(text, "0123456789") == ""
			if isPageNumber || text == "" || seen[text] {
				continue
			}
			if r.err != nil {
				return
			}
			if len(seen) == 0 {
				r.heading(1, heading)
			}
			seen[text] = true
			r.block(text)
		}
	}
}

// story is Word's name for a flow of text: the body, a note or a text box. Here a cell is one, too.
type story struct {
	*wordReader
	isBody bool
	blocks []officeBlock
	fields []*wordField // the open ones; a field may span paragraphs
	para   wordParagraph
}

// blocksOf returns the paragraphs and tables of an element that has a story of its own.
func (r *wordReader) blocksOf(e *element) []officeBlock {
	s := story{wordReader: r}
	s.read(e)
	return s.end()
}

// read appends the paragraphs and tables of an element to s.blocks.
func (s *story) read(e *element) {
	switch {
	case s.err != nil:
	case e.name == "p":
		s.paragraph(e)
	case e.name == "tbl":
		s.endParagraph(officeBlock{})
		s.table(e)
	case e.name == "oMathPara" || e.name == "oMath":
		s.paragraph(&element{children: []*element{e}})
	default:
		for _, child := range e.children {
			s.read(child)
		}
	}
}

func (s *story) end() []officeBlock {
	s.endParagraph(officeBlock{})
	return s.blocks
}

func (s *story) paragraph(e *element) {
	properties := e.child("pPr")
	style := s.styles.ofParagraph(properties)
	isTitle := s.isBody && style.title && s.title == ""
	s.para.style = style.run
	s.para.isHeading = isTitle || style.heading > 0
	s.children(e, "")
	// scanXML bounds one paragraph, so only paragraphs that continue each other can exceed the limit here.
	if s.para.text.Len()+len(s.para.anchored) > limit.MaxElements {
		s.err = cmp.Or(s.err, limit.ErrElements)
	}

	// A drop cap is a paragraph of its own in the file. It continues in the next one, as does a paragraph whose end is
	// deleted. Neither takes a number from its list.
	mark := properties.child("rPr") // the properties of the paragraph mark
	dropCap := properties.child("framePr").attr("dropCap")
	isDropCap := dropCap == "drop" || dropCap == "margin"
	endIsDeleted := mark.child("del") != nil || mark.child("moveFrom") != nil
	if isDropCap || endIsDeleted {
		return
	}
	// Nor does an empty paragraph that is hidden or only ends a section.
	if s.para.text.Len() == 0 {
		isHidden := s.styles.ofRun(style.run, mark).hidden == on
		if isHidden || properties.child("sectPr") != nil {
			return
		}
	}
	var b officeBlock
	b.label, b.level, b.item = s.numbering.next(style)
	switch {
	case isTitle:
		s.title = markup.OneLine(s.para.text.String())
		b.heading = 1
	case style.heading > 0:
		b.heading = min(style.heading, maxHeading)
		if s.title != "" { // the title is above all headings
			b.heading++
		}
	}
	s.endParagraph(b)
}

// endParagraph appends a block with the text so far, and then the text boxes and charts that are anchored in it.
func (s *story) endParagraph(b officeBlock) {
	b.text = s.para.text.String()
	isBlank := b.label == "" && strings.TrimSpace(b.text) == ""
	if s.spend(len(b.label)+len(b.text)) && !isBlank {
		s.blocks = append(s.blocks, b)
	}
	s.blocks = append(s.blocks, s.para.anchored...)
	s.para = wordParagraph{}
}

// maxGridColumns bounds the columns of its table's grid that a cell covers or a row skips.
const maxGridColumns = 128

func (s *story) table(e *element) {
	var (
		rows     [][]string
		contents []officeBlock // of all cells
		columns  int           // the most cells in a row
	)
	for _, tr := range e.all("tr") {
		switch {
		case tr.child("trPr", "del") != nil:
			s.remarks.LeaveOut(deletions, 1)
			continue
		case tr.child("trPr", "hidden").on():
			s.remarks.LeaveOut("hidden rows", 1)
			continue
		}
		row := s.emptyCells(tr.child("trPr", "gridBefore").number("val", 0))
		cells := tr.all("tc")
		for _, tc := range cells {
			text := ""
			merge := tc.child("tcPr", "vMerge")
			continuesAbove := merge != nil && merge.attr("val") != "restart"
			if continuesAbove && !slices.ContainsFunc(tc.all("t"), hasCharacters) {
				text = s.mergedCell(rows, len(row))
			} else if blocks := s.blocksOf(tc); s.err == nil {
				text = lineOfBlocks(blocks)
				contents = append(contents, blocks...)
				if tc.first("tbl") != nil { // each level of nested tables copies the text
					s.spend(len(text))
				}
			}
			// A cell that spans columns has its text in the first of them.
			span := tc.child("tcPr", "gridSpan").number("val", 1)
			row = append(row, text)
			row = append(row, s.emptyCells(span-1)...)
		}
		rows = append(rows, row)
		columns = max(columns, len(cells))
	}
	// A single column around headings or tables is only a frame.
	isHeadingOrTable := func(b officeBlock) bool { return b.heading > 0 || b.rows != nil }
	if columns == 1 && slices.ContainsFunc(contents, isHeadingOrTable) {
		s.blocks = append(s.blocks, contents...)
	} else if len(rows) > 0 {
		s.blocks = append(s.blocks, officeBlock{rows: rows})
	}
}

func hasCharacters(t *element) bool { return strings.TrimSpace(t.content()) != "" }

func (s *story) emptyCells(n int) []string {
	n = min(n, maxGridColumns)
	if n <= 0 || !s.spend(n*limit.CellBytes) {
		return nil
	}
	return make([]string, n)
}

// noteSeries numbers the footnotes or the endnotes in the order of their references. Their ids are arbitrary.
type noteSeries struct {
	prefix, format string
	next           int
	marks          map[string]string // by id
}

func newNoteSeries(settings *element) map[string]*noteSeries {
	series := map[string]*noteSeries{}
	for kind, format := range map[string]string{"footnote": "decimal", "endnote": "lowerRoman"} {
		properties := settings.child(kind + "Pr")
		series[kind] = &noteSeries{
			format: cmp.Or(properties.child("numFmt").attr("val"), format),
			next:   properties.child("numStart").number("val", 1),
			marks:  map[string]string{},
		}
	}
	if series["endnote"].format == series["footnote"].format { // both would have a note [1]
		series["endnote"].prefix = "e"
	}
	return series
}

// refer returns the mark for a reference to a note.
func (n *noteSeries) refer(id string) string {
	if n.marks[id] == "" {
		n.marks[id] = "[" + n.prefix + markup.FormatNumeral(n.next, n.format) + "]"
		n.next++
	}
	return n.marks[id]
}

// markOf returns the mark of a note, or "" if nothing refers to it. It may be called on nil.
func (n *noteSeries) markOf(id string) string {
	if n == nil {
		return ""
	}
	return n.marks[id]
}
