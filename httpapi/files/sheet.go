package files

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/office"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file makes documents of the sheets of an Excel file. Their headers are found as those of CSV files are.

// workbook makes the documents of an Excel file, row by row.
type workbook struct {
	file    *office.Workbook
	in      *input
	yield   func(record) bool
	stopped bool
	// hasRecords is set once a sheet has a document for each row.
	hasRecords bool

	// text has the sheets without a text column, and all drawings, which together are one document. parts counts those
	// yielded.
	text  strings.Builder
	parts int
}

// worksheet is a sheet that is being read.
type worksheet struct {
	*workbook
	*office.Sheet
	headed bool // the workbook's own document has the sheet's heading
}

// readExcel reads all sheets. A sheet with a text column is read like a CSV file, with a document per row. Any other
// sheet becomes a table in the workbook's own document.
func readExcel(in *input, yield func(record) bool) error {
	c, err := in.openContainer()
	if err != nil {
		return err
	}
	w := &workbook{file: office.OpenWorkbook(c), in: in, yield: yield}
	for sheet := range w.file.Sheets() {
		s := &worksheet{workbook: w, Sheet: sheet}
		s.readRows()
		s.write(s.Drawings())
		if w.stopped {
			break
		}
	}
	if len(in.Text) > 0 && !w.hasRecords {
		in.Note(fmt.Sprintf("no sheet has texts in a column %.60q for --text, so all are stored as tables", in.Text[0]))
	}
	w.flush()
	if c.Err() == nil && in.count == 0 {
		return errNothing
	}
	return c.Err()
}

// write appends Markdown to the workbook's own document, below the sheet's heading.
func (s *worksheet) write(text string) {
	if text == "" {
		return
	}
	if s.text.Len()+len(text) > limit.MaxTextFile*3/4 {
		s.flush()
	}
	if !s.headed || s.text.Len() == 0 {
		s.text.WriteString("\n# " + tabular.MarkHidden(markup.OneLine(s.Name), s.Hidden) + "\n")
	}
	s.headed = true
	s.text.WriteString("\n" + strings.Trim(text, "\n") + "\n")
}

// maxSheetComments bounds the rows of comments that are kept in memory while the header of a sheet is looked for.
const maxSheetComments = 4 * sampleSheetRows

// readRows holds back the first rows until they show how the sheet is stored, and streams the others.
func (s *worksheet) readRows() {
	var sample []office.Row
	var rows sheetRows
	comments := 0 // at the top of the sample, which is longer by them
	begin := func() {
		rows = s.chooseRows(sample)
		for _, row := range sample {
			rows.add(row)
		}
	}
	for row := range s.Rows() {
		switch {
		case s.stopped:
			return
		case rows != nil:
			rows.add(row)
		default:
			atTop := comments == len(sample) && comments < maxSheetComments
			if atTop && isLikeComment(row.Texts(func(c office.Cell) string { return c.Plain })) {
				comments++
			}
			sample = append(sample, row)
			if len(sample) == comments+sampleSheetRows {
				begin()
			}
		}
	}
	if rows == nil && len(sample) > 0 && s.Err() == nil {
		begin()
	}
	if rows != nil {
		rows.end()
	}
}

// sheetRows takes the rows of a sheet that aren't empty.
type sheetRows interface {
	add(row office.Row)
	end()
}

// chooseRows decides from the first rows of a sheet whether each is a document.
func (s *worksheet) chooseRows(sample []office.Row) sheetRows {
	var l layout
	found := make([][]string, len(sample))
	t := &textRows{worksheet: s, margin: limit.MaxTableColumns}
	for i, row := range sample {
		found[i] = row.Texts(func(c office.Cell) string { return c.Plain })
		t.margin = min(t.margin, row.Start())
		t.width = max(t.width, len(row.Cells))
	}
	marked := markedRows(found)
	comments := s.in.countComments(marked, found[len(marked):])
	for _, row := range sample[:comments] {
		l.comments = append(l.comments, s.markedCells(row))
	}
	found = found[comments:]
	s.in.findHeader(&l, found)
	_, ownerField := s.in.ownerField()
	hasOwners := slices.ContainsFunc(l.names, func(name string) bool {
		return ownerField != "" && normalizeName(name) == normalizeName(ownerField)
	})
	if hasOwners || !l.unclear && s.hasTexts(&l) {
		s.hasRecords = true
		return s.recordRows(&l, sample[comments:])
	}
	// Without known names, the header is the first row that is more than half as full as the fullest.
	fullest := widest(found)
	t.above = slices.IndexFunc(found, func(row []string) bool { return 2*tabular.Filled(row) > fullest })
	if !l.unclear { // a single wide row must not turn the rows above it into paragraphs
		t.above = min(t.above, l.above)
	}
	t.above += comments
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
		w.in.Note("dates stay as they were typed: " + err.Error())
	}
	return formats
}

// recordRows makes a document of each row below the header.
type recordRows struct {
	*worksheet
	columns []column
	header  int // the number of the header's last row
	skip    int // the rows that are still to come down to the header's first row
	lower   int // the header's other rows that are still to come
	formats []columnFormat
}

// recordRows begins a sheet whose rows are documents. sample has its first rows below the comments.
func (s *worksheet) recordRows(l *layout, sample []office.Row) *recordRows {
	r := &recordRows{worksheet: s, columns: l.columns, header: sample[l.above].Number,
		skip: len(l.comments) + l.above + 1, formats: s.dateFormats(l)}
	header := sample[l.above].Texts(office.Cell.Display)
	for i := range r.columns {
		r.columns[i].label = tabular.MarkHidden(markup.OneLine(header[i]), s.IsHidden(i))
	}
	r.joinHeader(sample[l.above:])
	for i := range l.top {
		l.top[i] = s.markedCells(sample[i])
	}
	s.write(s.in.aboveHeader(l))
	return r
}

// markedCells returns the cells of a row that is stored as a line of text. A hidden row is marked at its end.
func (s *worksheet) markedCells(row office.Row) []string {
	texts := row.Texts(office.Cell.Display)
	last := usedWidth(texts) - 1
	for i, text := range texts {
		hidden := s.IsHidden(i)
		if row.Hidden {
			hidden = i == last
		}
		texts[i] = tabular.MarkHidden(text, hidden && text != "")
	}
	return texts
}

// extend adds columns beyond the header.
func (r *recordRows) extend(width int) {
	for i := len(r.columns); i < width; i++ {
		r.columns = append(r.columns, column{fmt.Sprintf("column_%d", i+1), tabular.MarkHidden("", r.IsHidden(i))})
	}
}

func (r *recordRows) add(row office.Row) {
	r.skip--
	if r.skip >= 0 || r.stopped {
		return
	}
	r.lower--
	if r.lower >= 0 { // it takes a number like a row of data, so that the ids don't depend on the header's height
		r.stopped = !r.yield(record{leftOutAs: lowerHeaderRows})
		return
	}
	r.extend(len(row.Cells))
	rec := record{fields: fields{}, nested: r.HasSeveralSheets, row: true, columns: r.columns[:len(row.Cells)]}
	var hiddenColumns []string
	for i, c := range row.Cells {
		mergedFromHeader := c.MergedFrom > 0 && c.MergedFrom <= r.header
		if c.Text == "" || mergedFromHeader {
			continue
		}
		name := r.columns[i].name
		normal := normalizeName(name)
		isIDColumn := slices.Contains(idNames, normal) || r.in.ID != "" && normal == normalizeName(r.in.ID)
		switch {
		case !isIDColumn:
		case c.MergedFrom > 0: // the id is that of the first row, so this one is numbered
			rec.hasID = true
		default: // an id has no notation, such as ~~ or ^
			c.Text = cmp.Or(c.Plain, c.Text)
		}
		mayHaveDates := i < len(r.formats) && !r.formats[i].raw && r.formats[i].dates != AsText
		if mayHaveDates && c.JSON == nil {
			date, _ := r.formats[i].date(c.Text) // anything else stays text
			c.Text = cmp.Or(date, c.Text)
		}
		isTextNumber := c.JSON == nil && (pointNumber.MatchString(c.Text) || commaNumber.MatchString(c.Text))
		if isTextNumber && !r.in.isRaw(name) && !codes.MatchString(c.Text) {
			r.in.Note(fmt.Sprintf("numbers that were typed as text stay text in the column %.60q", name))
		}
		rec.fields.keep(name, value{text: c.Text, json: c.JSON, shown: c.Shown})
		if r.IsHidden(i) {
			hiddenColumns = append(hiddenColumns, name)
		}
		r.in.unpacked.Used += int64(len(name) + len(r.columns[i].label)) // each row repeats them
	}
	if f := rec.fields; len(f) == 1 && len(r.in.Text) == 0 && f.id() != "" { // a row that was numbered in advance
		f["text"] = textValue(f.id())
	}
	if r.HasSeveralSheets {
		rec.fields.keep("sheet", textValue(r.Name))
	}
	rec.hidden = row.Hidden || r.Hidden
	if rec.hidden {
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
	header office.Row
	table  *tabular.Writer
}

func (t *textRows) add(row office.Row) {
	t.above--
	if t.above >= 0 {
		t.write(markup.Literal(tabular.LineOfCells(t.markedCells(row))))
		return
	}
	switch {
	case t.table == nil: // this row is the header
		row.At(t.width - 1) // extends it
		for i := t.margin; i < len(row.Cells); i++ {
			row.Cells[i].Shown = tabular.MarkHidden(row.Cells[i].Display(), t.IsHidden(i))
		}
		t.table = &tabular.Writer{}
		t.header = row
	case t.text.Len()+t.table.Size() > limit.MaxTextFile/2 || row.Start() < t.margin:
		// The table begins again: in the next document, or further to the left.
		t.end()
		if row.Start() < t.margin {
			t.margin = 0
		} else {
			t.flush()
		}
		t.table = &tabular.Writer{}
		t.writeRow(t.header)
	}
	t.writeRow(row)
}

func (t *textRows) writeRow(row office.Row) {
	for _, c := range row.Cells[t.margin:] {
		t.table.Cell(c.Display())
		t.in.unpacked.Used += int64(len(c.Text))
	}
	if row.Hidden {
		t.table.ExtendCell(" (hidden row)")
	}
	t.table.EndRow()
}

func (t *textRows) end() {
	if t.table != nil {
		t.write(t.table.String())
	}
}

// flush yields the workbook's own document, or its next part.
func (w *workbook) flush() {
	if w.text.Len() == 0 || w.stopped || w.file.Err() != nil {
		w.text.Reset()
		return
	}
	rec := w.in.convertedRecord("excel", w.file.Document(w.text.String()))
	w.parts++
	if w.parts > 1 { // later parts get numbered ids
		rec.id = ""
		rec.isFile = false
	}
	w.text.Reset()
	w.stopped = !w.yield(rec)
}
