package office

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// This file reads the rows of a sheet, and what lies on them: merged cells, links, check boxes and drawings.

// cellAddress has the number of a row, from 1, and the index of a column, from 0.
type cellAddress struct{ row, column int }

// parseAddress reads an address such as B7. A part that is missing is 0 for the row and -1 for the column.
func parseAddress(text string) cellAddress {
	letters := strings.TrimRight(text, "0123456789")
	row, _ := strconv.ParseInt(text[len(letters):], 10, 32)
	at := cellAddress{int(row), -1}
	// The letters are a number in bijective base 26. Four are already beyond the last column, and can't overflow.
	for _, letter := range []byte(strings.ToUpper(letters[:min(len(letters), 4)])) {
		at.column = (at.column+1)*26 + int(letter) - 'A'
	}
	return at
}

// parseRange reads A2:B7, or the address of one cell.
func parseRange(text string) (first, last cellAddress) {
	from, to, _ := strings.Cut(strings.ReplaceAll(text, "$", ""), ":")
	return parseAddress(from), parseAddress(cmp.Or(to, from))
}

// Sheet is a sheet that is being read.
type Sheet struct {
	*Workbook
	Name   string
	Hidden bool

	part          string
	drawingPart   string   // "" if it has no drawings
	hiddenColumns [][2]int // first and last index

	mergedTo map[cellAddress]int // the last row of the merged cell that begins at an address
	// mergedAcross has the last column of such a cell.
	mergedAcross map[cellAddress]int
	urls         map[cellAddress]string
	boxes        map[int][]placedBox // by row, until that is read

	merged map[int]Cell // by column: the merged cells that may reach the next row
	number int          // of the last row
}

// Row is a row that isn't empty. Its cells end with the last one that has a value.
type Row struct {
	Number int
	Hidden bool
	Cells  []Cell
}

// placedBox is a check box or option button that lies on a cell.
type placedBox struct {
	column int
	text   string
}

// maxLinkedCells is how many cells of a range get its link.
const maxLinkedCells = 100

// readEnd reads the merged cells and links. They follow the rows, so the sheet is read twice.
func (s *Sheet) readEnd(links map[string]link) {
	s.mergedTo = map[cellAddress]int{}
	s.mergedAcross = map[cellAddress]int{}
	s.urls = map[cellAddress]string{}
	s.merged = map[int]Cell{}
	before := s.budget.Used
	var held int64 // about how many bytes s.urls takes
	s.read(s.part, func(r io.Reader) error {
		err := scanXML(afterRows(r), []string{"mergeCell", "hyperlink", "headerFooter"}, func(e *element) bool {
			if e.name == "headerFooter" {
				s.remarks.LeaveOut("headers and footers of printed sheets", len(e.children))
				return true
			}
			first, last := parseRange(e.attr("ref"))
			if e.name == "mergeCell" && last.row > first.row {
				s.mergedTo[first] = last.row
			}
			if e.name == "mergeCell" && last.column > first.column {
				s.mergedAcross[first] = last.column
			}
			url := links[e.relationship()].url
			if anchor := e.attr("location"); url != "" && anchor != "" {
				url += "#" + anchor
				held += int64(len(url))
			}
			at := first
			for n := 0; url != "" && at.row <= last.row && n < maxLinkedCells; n++ {
				s.urls[at] = url
				held += 4 * limit.CellBytes
				at.column++
				if at.column > last.column {
					at = cellAddress{at.row + 1, first.column}
				}
			}
			return held <= s.budget.Left()
		})
		if errors.Is(err, limit.ErrUnpacked) || held > s.budget.Left() {
			return limit.ErrUnpacked
		}
		return nil // damage is reported when the rows are read
	})
	if s.err == nil {
		s.budget.Used = before + held // Rows reads the sheet again, and charges its size then
	}
}

// afterRows returns the XML that follows the rows of a sheet. It skips them many times as fast as a parser.
func afterRows(sheet io.Reader) io.Reader {
	r := bufio.NewReader(textenc.Unchecked(sheet, ""))
	for {
		tag, err := r.ReadSlice('<')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return r
		}
		name, _, _ := bytes.Cut(tag, []byte(">"))
		if tag[0] == '/' && bytes.HasSuffix(name, []byte("sheetData")) { // the name may have a namespace prefix
			// Put back the root, whose end tag is still to come, and the "<" that ReadSlice has consumed.
			return io.MultiReader(strings.NewReader("<worksheet><"), r)
		}
	}
}

// Rows yields the rows that aren't empty.
func (s *Sheet) Rows() iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for e := range s.elements(s.part, "cols", "row") {
			if e.name == "cols" {
				s.readColumns(e)
				continue
			}
			row := s.row(e)
			if s.err != nil {
				return
			}
			if len(row.Cells) > 0 && !yield(row) {
				return
			}
		}
	}
}

// MergedDown returns the number of the last row of the merged cell that begins at a row and column, or 0 if no cell
// reaches down from there.
func (s *Sheet) MergedDown(row, column int) int { return s.mergedTo[cellAddress{row, column}] }

// MergedAcross returns the last column of the merged cell that begins at a row and column, if it covers several.
func (s *Sheet) MergedAcross(row, column int) (last int, ok bool) {
	last, ok = s.mergedAcross[cellAddress{row, column}]
	return last, ok
}

// readColumns notes which columns are hidden.
func (s *Sheet) readColumns(cols *element) {
	for _, e := range cols.children {
		if e.flag("hidden") && len(s.hiddenColumns) < limit.MaxTableColumns {
			s.hiddenColumns = append(s.hiddenColumns, [2]int{e.number("min", 0) - 1, e.number("max", 0) - 1})
		}
	}
	slices.SortFunc(s.hiddenColumns, func(a, b [2]int) int { return cmp.Compare(a[0], b[0]) })
}

// IsHidden reports whether a column is hidden. That is known once Rows has yielded a row.
func (s *Sheet) IsHidden(column int) bool {
	next := sort.Search(len(s.hiddenColumns), func(i int) bool { return s.hiddenColumns[i][0] > column })
	return next > 0 && s.hiddenColumns[next-1][1] >= column
}

// row reads a row. One without values of its own has no cells, even if merged cells reach it.
func (s *Sheet) row(e *element) Row {
	s.number = e.number("r", s.number+1) // a row or cell without an address follows the one before it
	row := Row{Number: s.number, Hidden: e.flag("hidden")}
	column := -1
	for _, child := range e.children {
		if child.name != "c" {
			continue
		}
		column++
		if child.attr("r") != "" {
			column = parseAddress(child.attr("r")).column
		}
		if column < 0 || column >= limit.MaxTableColumns {
			s.fail("a row", fmt.Errorf("it has more than %d columns", limit.MaxTableColumns))
			return Row{}
		}
		if c := s.cell(child, s.urls[cellAddress{row.Number, column}]); c.Text != "" {
			*row.At(column) = c
		}
	}
	if len(row.Cells) > 0 {
		s.insertCheckBoxes(&row)
		s.repeatMerged(&row)
	}
	s.budget.Used += int64(len(row.Cells)) * 4 // empty cells take no room in the file, but do in the row
	if s.budget.Exceeded() {
		s.fail("a row", limit.ErrUnpacked)
	}
	return row
}

// At returns a cell, and extends the row to it.
func (row *Row) At(column int) *Cell {
	row.Cells = append(row.Cells, make([]Cell, max(column+1-len(row.Cells), 0))...)
	return &row.Cells[column]
}

// repeatMerged gives a row the values of the merged cells that reach it, and notes those that begin in it.
func (s *Sheet) repeatMerged(row *Row) {
	for column, c := range s.merged {
		if row.Number > s.mergedTo[cellAddress{c.MergedFrom, column}] {
			delete(s.merged, column)
		} else if own := row.At(column); own.Text == "" {
			*own = c
			s.budget.Used += int64(len(c.Display()))
		}
	}
	for column, c := range row.Cells {
		isRepeatable := c.Plain != "" && len(c.Display()) <= tabular.MaxMergedCell
		if isRepeatable && s.mergedTo[cellAddress{row.Number, column}] > 0 {
			s.merged[column] = Cell{Value: c.Value, MergedFrom: row.Number}
		}
	}
}

// insertCheckBoxes prepends each check box in a row to the text of the cell on which the box lies.
func (s *Sheet) insertCheckBoxes(row *Row) {
	texts := map[int][]string{}
	for _, box := range s.boxes[row.Number] {
		texts[box.column] = append(texts[box.column], box.text)
	}
	delete(s.boxes, row.Number)
	for column, boxes := range texts {
		c := row.At(column)
		c.Shown = strings.TrimSpace(strings.Join(boxes, " ") + " " + c.Display())
		c.Text = cmp.Or(c.Text, c.Shown)
	}
}

// readBoxes reads the check boxes and option buttons among the form controls, which are shapes of VML.
func (s *Sheet) readBoxes(part string) {
	const rowHeight = 20 // pixels, by default
	s.boxes = map[int][]placedBox{}
	for _, shape := range s.optional(part, "xml").all("shape") {
		data := shape.child("ClientData")
		if kind := data.attr("ObjectType"); kind != "Checkbox" && kind != "Radio" {
			continue
		}
		// The anchor has the left column, the top row, the right column and the bottom row, each with an offset.
		var anchor [8]int
		for i, text := range strings.SplitN(data.child("Anchor").content(), ",", len(anchor)) {
			n, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 24)
			anchor[i] = int(n)
		}
		// A box often reaches into the neighbouring rows, so it belongs to the row of its middle.
		top := anchor[2]
		bottom := anchor[6]
		offsets := min(anchor[3], rowHeight) + min(anchor[7], rowHeight)
		row := (top+bottom+offsets/rowHeight)/2 + 1 // the anchor counts from 0
		column := min(anchor[0], limit.MaxTableColumns-1)
		var text strings.Builder
		text.WriteString(markup.CheckBox(strings.TrimSpace(data.child("Checked").content()) == "1"))
		for _, font := range shape.child("textbox").all("font") {
			text.WriteString(" " + font.content())
		}
		s.boxes[row] = append(s.boxes[row], placedBox{column, markup.OneLine(text.String())})
	}
}

// Drawings returns the check boxes that are in no row, and the charts, diagrams and text boxes, as Markdown.
func (s *Sheet) Drawings() string {
	part := s.drawingPart
	w := &officeWriter{Container: s.Container}
	for _, row := range slices.Sorted(maps.Keys(s.boxes)) {
		for _, box := range s.boxes[row] {
			w.item(officeBlock{text: box.text})
		}
	}
	if part == "" {
		return w.text.String()
	}
	links := s.links(part)
	s.countMedia(links)
	byID := linksByID(links)
	var visit func(e *element)
	visit = func(e *element) {
		switch properties := e.child("nvSpPr", "cNvPr"); {
		case e == nil || properties.first("compatExt") != nil: // the copy of a form control
		case properties.flag("hidden"):
			s.remarks.LeaveOut(report.HiddenText, 1)
		case e.name == "chart" || e.name == "relIds":
			w.add(w.graphic(e, byID))
		case e.name == "p":
			w.add([]officeBlock{{text: w.drawingText(e, byID)}})
		default:
			for _, child := range e.children {
				visit(child)
			}
		}
	}
	visit(s.optional(part, "wsDr"))
	return w.text.String()
}

// Texts returns a text for each cell.
func (row *Row) Texts(of func(Cell) string) []string {
	out := make([]string, len(row.Cells))
	for i, c := range row.Cells {
		out[i] = of(c)
	}
	return out
}

// Start returns the index of the first cell with a value.
func (row *Row) Start() int {
	return slices.IndexFunc(row.Cells, func(c Cell) bool { return c.Text != "" })
}
