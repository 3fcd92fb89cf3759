package importer

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
)

const (
	// sampleSheetRows is how many rows of a sheet are examined to find its header.
	sampleSheetRows = 2 * maxPreambleRows
	// maxSharedStrings bounds the different texts of a workbook. They are held in memory.
	maxSharedStrings = 5_000_000
)

// workbook reads an Excel file, row by row. Unlike those of a CSV file, its cells have types, which they keep.
type workbook struct {
	*container
	yield   func(record) bool
	stopped bool
	strings []richText
	styles  []cellStyle
	epoch   time.Time // day 0 of its dates
	several bool      // it has more than one sheet
	// hasRecords is set once a sheet has a document for each row.
	hasRecords bool

	// text has the sheets without a text column, and all drawings, which together are one document. parts counts those
	// yielded.
	text  strings.Builder
	parts int
}

// readExcel reads all sheets. A sheet with a text column is read like a CSV file, with a document per row. Any other
// sheet becomes a table in the workbook's own document.
func readExcel(in *input, yield func(record) bool) error {
	c, err := in.openContainer()
	if err != nil {
		return err
	}
	main := c.mainPart()
	links := c.links(main)
	w := &workbook{container: c, yield: yield, epoch: dateEpoch(false)}
	w.readTables(links)
	var sheets []worksheet
	byID, grids := linksByID(links), 0
	for e := range c.elements(main, "workbookPr", "sheet") {
		if e.flag("date1904") {
			w.epoch = dateEpoch(true)
		} else if l := byID[e.relationship()]; l.kind == "worksheet" || l.kind == "chartsheet" && c.has(l.part) {
			hidden := cmp.Or(e.attr("state"), "visible") != "visible"
			sheets = append(sheets, worksheet{workbook: w, name: e.attr("name"), part: l.part, hidden: hidden})
			if l.kind == "worksheet" {
				grids++
			}
		} else if e.name == "sheet" {
			in.leaveOut(embedded, 1)
		}
	}
	w.several = grids > 1
	for _, s := range sheets {
		if !w.stopped {
			s.readAll()
		}
	}
	if len(in.Text) > 0 && !w.hasRecords {
		in.note(fmt.Sprintf("no sheet has texts in a column %.60q for --text, so all are stored as tables", in.Text[0]))
	}
	w.flush()
	if c.err == nil && in.count == 0 {
		return errNothing
	}
	return c.err
}

// readAll reads a sheet with all that lies on it.
func (s *worksheet) readAll() {
	links := s.links(s.part)
	s.readEnd(linksByID(links))
	s.readBoxes(s.firstLinked(links, "vmlDrawing"))
	s.readRows()
	s.write(s.drawings(s.firstLinked(links, "drawing")))
	s.in.leaveOut("sheets' comments", len(s.linked(links, "comments")))
}

// write appends Markdown to the workbook's own document, below the sheet's heading.
func (s *worksheet) write(text string) {
	if text == "" {
		return
	}
	if s.text.Len()+len(text) > maxTextFile*3/4 {
		s.flush()
	}
	if !s.headed || s.text.Len() == 0 {
		s.text.WriteString("\n# " + marked(oneLine(s.name), s.hidden) + "\n")
	}
	s.headed = true
	s.text.WriteString("\n" + strings.Trim(text, "\n") + "\n")
}

func marked(text string, hidden bool) string {
	if hidden {
		return strings.TrimSpace(text + " " + hiddenSuffix)
	}
	return text
}

func (s *worksheet) readRows() {
	var sample []sheetLine
	var rows sheetRows
	begin := func() {
		rows = s.chooseRows(sample)
		for _, row := range sample {
			rows.add(row)
		}
	}
	for e := range s.elements(s.part, "cols", "row") {
		if e.name == "cols" {
			s.readColumns(e)
			continue
		}
		switch row := s.row(e); {
		case s.stopped || s.err != nil:
			return
		case len(row.cells) == 0:
		case rows != nil:
			rows.add(row)
		default:
			if sample = append(sample, row); len(sample) == sampleSheetRows {
				begin()
			}
		}
	}
	if rows == nil && len(sample) > 0 && s.err == nil {
		begin()
	}
	if rows != nil {
		rows.end()
	}
}

// sheetRows takes the rows of a sheet that aren't empty.
type sheetRows interface {
	add(row sheetLine)
	end()
}

// texts returns a text for each cell.
func (row *sheetLine) texts(of func(sheetCell) string) []string {
	out := make([]string, len(row.cells))
	for i, c := range row.cells {
		out[i] = of(c)
	}
	return out
}

// start returns the index of the first cell with a value.
func (row *sheetLine) start() int {
	return slices.IndexFunc(row.cells, func(c sheetCell) bool { return c.text != "" })
}

// chooseRows decides from the first rows of a sheet whether each is a document.
func (s *worksheet) chooseRows(sample []sheetLine) sheetRows {
	var l layout
	found := make([][]string, len(sample))
	t := &textRows{worksheet: s, margin: maxTableColumns}
	for i, row := range sample {
		found[i] = row.texts(func(c sheetCell) string { return c.plain })
		t.margin, t.width = min(t.margin, row.start()), max(t.width, len(row.cells))
	}
	s.in.findHeader(&l, found)
	if !l.unclear && s.hasTexts(&l) {
		s.hasRecords = true
		return s.recordRows(&l, sample)
	}
	// Without known names, the header is the first row that is more than half as full as the fullest.
	fullest := widest(found)
	t.above = slices.IndexFunc(found, func(row []string) bool { return 2*filled(row) > fullest })
	if !l.unclear { // one very full row doesn't make paragraphs of all above it
		t.above = min(t.above, l.above)
	}
	return t
}

// hasTexts reports whether a sheet is a list of texts. A column such as "notes" that is mostly empty doesn't make
// it one.
func (s *worksheet) hasTexts(l *layout) bool {
	withSummary := 0
	for _, row := range l.sample {
		f := fields{}
		for i, text := range row[:min(len(row), len(l.names))] {
			f[l.names[i]] = value{text: text}
		}
		if s.in.findText(f, isScalar) {
			return true
		}
		if len(s.in.Text) == 0 && f.find(summaryNames, isScalar) != "" {
			withSummary++
		}
	}
	return 2*withSummary > len(l.sample)
}

// dateFormats returns the formats of the dates that were typed into a sheet as text; nil if they are ambiguous.
func (w *workbook) dateFormats(l *layout) []columnFormat {
	o := *w.in.Options
	o.Decimals = AsText
	formats, err := (&input{Options: &o}).inferFormats(l)
	if err != nil {
		w.in.note("dates stay as they were typed: " + err.Error())
	}
	return formats
}

// recordRows makes a document of each row below the header.
type recordRows struct {
	*worksheet
	columns []column
	header  int // the number of its last row
	skip    int // the rows down to its first
	lower   int // its other rows
	formats []columnFormat
}

func (s *worksheet) recordRows(l *layout, sample []sheetLine) *recordRows {
	r := &recordRows{worksheet: s, columns: l.columns, header: sample[l.above].number, skip: l.above + 1,
		formats: s.dateFormats(l)}
	header := sample[l.above].texts(sheetCell.display)
	for i := range r.columns {
		r.columns[i].label = marked(oneLine(header[i]), s.isHidden(i))
	}
	r.joinHeader(sample[l.above:])
	for i := range l.top {
		l.top[i] = s.markedCells(sample[i])
	}
	s.write(s.in.aboveHeader(l))
	return r
}

// markedCells returns the cells of a row that is stored as a line of text. A hidden row is marked at its end.
func (s *worksheet) markedCells(row sheetLine) []string {
	texts := row.texts(sheetCell.display)
	last := usedWidth(texts) - 1
	for i, text := range texts {
		texts[i] = marked(text, text != "" && (row.hidden && i == last || !row.hidden && s.isHidden(i)))
	}
	return texts
}

// extend adds columns beyond the header.
func (r *recordRows) extend(width int) {
	for i := len(r.columns); i < width; i++ {
		r.columns = append(r.columns, column{fmt.Sprintf("column_%d", i+1), marked("", r.isHidden(i))})
	}
}

func (r *recordRows) add(row sheetLine) {
	if r.skip--; r.skip >= 0 || r.stopped {
		return
	}
	if r.lower--; r.lower >= 0 {
		r.stopped = !r.yield(record{leftOutAs: lowerHeaderRows})
		return
	}
	r.extend(len(row.cells))
	rec := record{fields: fields{}, nested: r.several, row: true, columns: r.columns[:len(row.cells)]}
	var hiddenColumns []string
	for i, c := range row.cells {
		if c.text == "" || c.mergedFrom > 0 && c.mergedFrom <= r.header {
			continue
		}
		name := r.columns[i].name
		switch normal := normalizeName(name); {
		case !slices.Contains(idNames, normal) && (r.in.ID == "" || normal != normalizeName(r.in.ID)):
		case c.mergedFrom > 0: // the id is that of the first row, so this one is numbered
			rec.hasID = true
		default:
			c.text = cmp.Or(c.plain, c.text)
		}
		if i < len(r.formats) && c.json == nil && !r.formats[i].raw && r.formats[i].dates != AsText {
			date, _ := r.formats[i].date(c.text) // anything else stays text
			c.text = cmp.Or(date, c.text)
		}
		if rec.fields.keep(name, c.value); r.isHidden(i) {
			hiddenColumns = append(hiddenColumns, name)
		}
		r.in.unpacked.used += int64(len(name) + len(r.columns[i].label)) // each row repeats them
	}
	if f := rec.fields; len(f) == 1 && len(r.in.Text) == 0 && f.id() != "" { // a row that was numbered in advance
		f["text"] = textValue(f.id())
	}
	if r.several {
		rec.fields.keep("sheet", textValue(r.name))
	}
	if rec.hidden = row.hidden || r.hidden; rec.hidden {
		rec.fields.keep("hidden", jsonValue([]byte("true")))
	}
	if hiddenColumns != nil {
		list, _ := json.Marshal(hiddenColumns)
		rec.fields.keep("hidden_columns", value{json: list})
	}
	r.stopped = !r.yield(rec)
}

func (*recordRows) end() {}

// textRows appends a sheet to the text of its workbook.
type textRows struct {
	*worksheet
	above  int // rows above the header, which are paragraphs
	margin int // empty columns on the left
	width  int // of the widest row of the sample, so that no cell is outside the header
	header sheetLine
	table  *markdownTable
}

func (t *textRows) add(row sheetLine) {
	if t.above--; t.above >= 0 {
		t.write(literal(lineOfCells(t.markedCells(row))))
		return
	}
	switch {
	case t.table == nil:
		row.at(t.width - 1)
		for i := t.margin; i < len(row.cells); i++ {
			row.cells[i].shown = marked(row.cells[i].display(), t.isHidden(i))
		}
		t.table, t.header = &markdownTable{}, row
	case t.text.Len()+t.table.size() > maxTextFile/2 || row.start() < t.margin:
		// The table begins again: in the next document, or further to the left.
		if t.end(); row.start() < t.margin {
			t.margin = 0
		} else {
			t.flush()
		}
		t.table = &markdownTable{}
		t.writeRow(t.header)
	}
	t.writeRow(row)
}

func (t *textRows) writeRow(row sheetLine) {
	for _, c := range row.cells[t.margin:] {
		t.table.cell(c.display())
		t.in.unpacked.used += int64(len(c.text))
	}
	if row.hidden {
		t.table.row[len(t.table.row)-1] += " (hidden row)"
	}
	t.table.endRow()
}

func (t *textRows) end() {
	if t.table != nil {
		t.write(t.table.String())
	}
}

// flush yields the workbook's own document, or its next part.
func (w *workbook) flush() {
	if w.text.Len() == 0 || w.stopped || w.err != nil {
		w.text.Reset()
		return
	}
	title, f := w.properties(coreProperties)
	rec := w.in.textRecord("excel", cmp.Or(title, path.Base(w.in.path)), w.text.String(), f)
	if w.parts++; w.parts > 1 {
		rec.id, rec.isFile = "", false // it is numbered
	}
	w.text.Reset()
	w.stopped = !w.yield(rec)
}
