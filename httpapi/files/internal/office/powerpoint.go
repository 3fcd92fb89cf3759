package office

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// slideReader converts PresentationML (ECMA-376 part 1, chapter 19) to Markdown.
type slideReader struct {
	officeWriter
	layouts map[string]*slideLayout // by part, also the masters
}

// ReadPowerPoint reads the slides in the order in which they are shown, each under a heading with its number. A line
// with a form feed follows each slide.
func ReadPowerPoint(c *Container) (markup.Document, error) {
	r := &slideReader{officeWriter{Container: c}, map[string]*slideLayout{}}
	main := c.mainPart()
	slides := linksByID(c.links(main))
	var titles []string
	for presentation := range c.elements(main, "presentation") {
		for _, e := range presentation.all("sldId") {
			// Sections list their slides again, but without a relationship.
			if e.relationship() != "" && r.err == nil {
				number := presentation.number("firstSlideNum", 1) + len(titles)
				titles = append(titles, r.slide(number, slides[e.relationship()].part))
			}
		}
	}
	if len(titles) == 0 {
		return r.finish("")
	}
	return r.finish(titles[0])
}

// slide appends a slide with its speaker's notes, and returns its title.
func (r *slideReader) slide(number int, part string) (title string) {
	links := r.links(part)
	s := slide{slideReader: r, links: linksByID(links), layout: r.layout(r.firstLinked(links, "slideLayout"), true)}
	for root := range r.elements(part, "sld") {
		blocks := s.blocks(root) // this also collects s.titles
		heading := "Slide " + strconv.Itoa(number)
		if show := root.attr("show"); show == "0" || show == "false" {
			heading += " (hidden)"
		}
		title = markup.OneLine(strings.Join(s.titles, " "))
		if title != "" {
			heading += ": " + title
		}
		r.heading(1, heading)
		r.add(blocks)
	}
	for _, part := range r.linked(links, "notesSlide") {
		notes := slide{slideReader: r, links: linksByID(r.links(part))}
		for root := range r.elements(part, "notes") {
			r.add(notes.blocks(root))
		}
	}
	r.write("\f")
	r.countMedia(links)
	r.remarks.LeaveOut("slides' comments", len(r.linked(links, "comments")))
	return title
}

// slide is a slide, or a page of notes, that is being read.
type slide struct {
	*slideReader
	links    map[string]link
	layout   *slideLayout
	titles   []string
	unplaced []officeBlock // of the shapes without a position
}

// blocks returns what a slide shows, except for its title, number and date.
func (s *slide) blocks(root *element) []officeBlock {
	blocks := inReadingOrder(s.shapes(root, groupTransform{scale: [2]float64{1, 1}}))
	return append(blocks, s.unplaced...)
}

// shapes returns the shapes in an element that have text. transform converts their positions to those on the slide.
func (s *slide) shapes(parent *element, transform groupTransform) (shapes []slideShape) {
	for _, e := range parent.children {
		isShape := e.name == "sp" || e.name == "grpSp" || e.name == "graphicFrame"
		switch {
		case s.err != nil:
		case !isShape:
			shapes = append(shapes, s.shapes(e, transform)...)
		case e.first("cNvPr").flag("hidden"):
			if e.first("t") != nil || e.name == "graphicFrame" {
				s.remarks.LeaveOut(report.HiddenText, 1)
			}
		case e.name == "grpSp":
			if members := s.shapes(e, transform.inside(e.child("grpSpPr", "xfrm"))); len(members) > 0 {
				shapes = append(shapes, slideShape{frame: frameAround(members), members: members})
			}
		default:
			look := lookOf(e).over(s.layout.inherited(e.first("ph")))
			blocks := s.content(e, look)
			if !look.placed {
				s.unplaced = append(s.unplaced, blocks...)
			} else if len(blocks) > 0 {
				shapes = append(shapes, slideShape{frame: transform.apply(look.frame), blocks: blocks})
			}
		}
	}
	return shapes
}

// content returns the blocks of a shape. A title goes to s.titles instead, for the slide's heading.
func (s *slide) content(shape *element, look shapeLook) []officeBlock {
	switch shape.first("ph").attr("type") {
	case "sldNum", "dt":
		return nil
	case "title", "ctrTitle":
		s.titles = append(s.titles, s.drawingLine(shape))
		return nil
	}
	if table := shape.first("tbl"); table != nil {
		return s.table(table)
	}
	if reference := cmp.Or(shape.first("chart"), shape.first("relIds")); reference != nil {
		return s.graphic(reference, s.links)
	}
	return s.paragraphs(shape, look)
}

// paragraphs returns the text of a shape or cell. Neighbouring paragraphs without bullets are the lines of one block.
func (s *slide) paragraphs(e *element, look shapeLook) (blocks []officeBlock) {
	var (
		numbering autoNumbering
		lines     []string
	)
	endLines := func() {
		if len(lines) > 0 {
			blocks = append(blocks, officeBlock{text: strings.Join(lines, "\n")})
			lines = nil
		}
	}
	for _, p := range e.all("p") {
		text := s.drawingText(p, s.links)
		if strings.TrimSpace(text) == "" || !s.spend(len(text)) { // an empty paragraph shows no number
			continue
		}
		level := levelIndex(p.child("pPr").attr("lvl"))
		b := bulletOf(p.child("pPr")).over(look.bullets[level])
		label := numbering.next(level, b) // a paragraph without a number restarts the numbering
		if b.kind == "buNone" || b.kind == "" {
			lines = append(lines, text)
		} else {
			endLines()
			blocks = append(blocks, officeBlock{text: text, label: label, item: true, level: level})
		}
	}
	endLines()
	return blocks
}

// table converts a slide's table. PowerPoint stores a cell for every position in the grid, even where a merged cell
// covers that position.
func (s *slide) table(e *element) []officeBlock {
	var rows [][]string
	for _, tr := range e.all("tr") {
		var row []string
		for _, tc := range tr.all("tc") {
			switch {
			case tc.flag("hMerge"):
				row = append(row, "")
			case tc.flag("vMerge"):
				row = append(row, s.mergedCell(rows, len(row)))
			default:
				row = append(row, lineOfBlocks(s.paragraphs(tc, shapeLook{})))
			}
		}
		rows = append(rows, row)
	}
	return []officeBlock{{rows: rows}}
}

// groupTransform converts positions inside a group to those on the slide, across and down.
type groupTransform struct{ scale, shift [2]float64 }

func (t groupTransform) apply(f frame) frame {
	for axis, e := range f {
		from := e.from*t.scale[axis] + t.shift[axis]
		to := e.to*t.scale[axis] + t.shift[axis]
		f[axis] = extent{min(from, to), max(from, to)} // a flipped group has a negative scale
	}
	return f
}

// inside returns the transform for the members of a group, which have coordinates of their own.
func (t groupTransform) inside(xfrm *element) groupTransform {
	outer := frameOf(xfrm.child("off"), xfrm.child("ext"))
	inner := frameOf(xfrm.child("chOff"), xfrm.child("chExt"))
	for axis, flip := range []string{"flipH", "flipV"} {
		if inner[axis].length() == 0 || outer[axis].length() == 0 {
			continue
		}
		scale := outer[axis].length() / inner[axis].length()
		origin := outer[axis].from
		if xfrm.flag(flip) {
			scale = -scale
			origin = outer[axis].to
		}
		t.shift[axis] += t.scale[axis] * (origin - scale*inner[axis].from)
		t.scale[axis] *= scale
	}
	return t
}

func frameOf(offset, size *element) frame {
	x := float64(offset.number("x", 0))
	y := float64(offset.number("y", 0))
	width := float64(max(size.number("cx", 0), 0))
	height := float64(max(size.number("cy", 0), 0))
	return frame{{x, x + width}, {y, y + height}}
}
