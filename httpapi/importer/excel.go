package importer

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

const (
	// sampleSheetRows is how many rows of a sheet are examined to find its header.
	sampleSheetRows = 2 * maxPreambleRows
	// maxSharedStrings bounds the different texts of a workbook, and its number formats. They are held in memory.
	maxSharedStrings = 5_000_000
)

// workbook reads an Excel file, row by row. Unlike those of a CSV file, its cells have types, which they keep.
type workbook struct {
	*container
	yield   func(record) bool
	stopped bool
	strings []string
	formats []numberFormat // by the index of the cell's style
	epoch   time.Time      // day 0 of its dates
	several bool           // it has more than one sheet

	// text has the sheets without a text column, which together are one document. parts counts those yielded.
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
	w := &workbook{container: c, yield: yield, epoch: time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)}
	w.readTables(links)
	type sheet struct{ name, part string }
	var sheets []sheet
	byID := linksByID(links)
	for e := range c.elements(main, "workbookPr", "sheet") {
		if flag := e.attr("date1904"); flag == "1" || flag == "true" {
			w.epoch = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
		} else if l := byID[e.relationship()]; e.name == "sheet" && l.kind == "worksheet" {
			sheets = append(sheets, sheet{e.attr("name"), l.part})
		} else if e.name == "sheet" {
			in.leaveOut(embedded, 1)
		}
	}
	w.several = len(sheets) > 1
	for _, s := range sheets {
		w.sheet(s.name, s.part)
		links := c.links(s.part)
		in.leaveOut("sheets' drawings and comments", len(c.linked(links, "drawing"))+len(c.linked(links, "comments")))
	}
	w.flush()
	if c.err == nil && in.count == 0 {
		return errNothing
	}
	return c.err
}

// readTables reads the texts and formats that cells refer to.
func (w *workbook) readTables(links []link) {
	for _, part := range w.linked(links, "sharedStrings") {
		for e := range w.elements(part, "si") {
			if w.strings = append(w.strings, cellText(e)); len(w.strings) > maxSharedStrings {
				w.err = fmt.Errorf("the workbook has more than %d different texts; save it as CSV", maxSharedStrings)
				return
			}
		}
	}
	custom := map[string]numberFormat{}
	for _, part := range w.linked(links, "styles") {
		for e := range w.elements(part, "numFmts", "cellXfs") {
			for _, child := range e.children {
				id := child.attr("numFmtId")
				if e.name == "numFmts" {
					custom[id] = parseNumberFormat(child.attr("formatCode"))
				} else if format, ok := custom[id]; ok {
					w.formats = append(w.formats, format)
				} else {
					w.formats = append(w.formats, builtInFormat(id))
				}
			}
		}
	}
}

// escapedCharacter matches how Excel writes characters that XML can't have, such as _x000D_.
var escapedCharacter = regexp.MustCompile(`_x[0-9A-Fa-f]{4}_`)

// cellText returns a text that may consist of runs, without its phonetic reading.
func cellText(e *element) string {
	if e == nil {
		return ""
	}
	var text strings.Builder
	for _, child := range e.children {
		switch child.name {
		case "t":
			text.Write(child.text)
		case "r":
			text.WriteString(child.child("t").content())
		}
	}
	plain := escapedCharacter.ReplaceAllStringFunc(text.String(), func(escape string) string {
		code, _ := strconv.ParseUint(escape[2:6], 16, 16)
		return string(rune(code))
	})
	return cells([]string{lineEnds.Replace(plain)})[0]
}

// numberFormat is what a cell's format says about the meaning of its number.
type numberFormat struct {
	date, clock bool
	digits      int // a code such as a postal code, which is padded with zeros to so many digits
}

func builtInFormat(id string) numberFormat {
	n, _ := strconv.Atoi(id)
	return numberFormat{
		date:  n >= 14 && n <= 17 || n == 22 || n >= 27 && n <= 31 || n >= 34 && n <= 36 || n >= 50 && n <= 58,
		clock: n >= 18 && n <= 21 || n == 32 || n == 33 || n >= 45 && n <= 47,
	}
}

// formatLiterals matches the parts of a number format that are shown as they are, and its colours and locales.
var formatLiterals = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^\]hms][^\]]*\]|\[magenta\]|general`)

func parseNumberFormat(code string) numberFormat {
	const longestCode = 32
	code = formatLiterals.ReplaceAllString(strings.ToLower(code), "")
	if len(code) > 1 && len(code) <= longestCode && strings.Trim(code, "0") == "" {
		return numberFormat{digits: len(code)}
	}
	clock := strings.ContainsAny(code, "hs")
	return numberFormat{date: strings.ContainsAny(code, "yd") || !clock && strings.Contains(code, "m"), clock: clock}
}

// value returns the value of a cell.
func (w *workbook) value(cell *element) value {
	text := cell.child("v").content()
	switch kind := cell.attr("t"); {
	case kind == "inlineStr":
		return textValue(cellText(cell.child("is")))
	case text == "":
		if cell.child("f") != nil && kind != "str" {
			w.in.leaveOut("formulas without a stored result", 1)
		}
		return value{}
	case kind == "s":
		index, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || index < 0 || index >= len(w.strings) {
			w.fail("a cell", errors.New("it refers to a text that doesn't exist"))
			return value{}
		}
		w.in.unpacked.used += int64(len(w.strings[index])) // sharing texts is a compression, too
		if w.in.unpacked.exceeded() {
			w.fail("a cell", errUnpacked)
			return value{}
		}
		return textValue(w.strings[index])
	case kind == "b":
		text = strconv.FormatBool(text == "1" || text == "true")
		return value{text: text, json: jsontext.Value(text)}
	case kind == "d":
		return textValue(strings.TrimSuffix(text, "T00:00:00"))
	case kind == "" || kind == "n":
		style, _ := strconv.Atoi(cell.attr("s"))
		if style >= 0 && style < len(w.formats) {
			return w.number(text, w.formats[style])
		}
		return w.number(text, numberFormat{})
	}
	return textValue(strings.TrimSpace(text))
}

// number returns the value of a cell with a number, which may stand for a date or a time.
func (w *workbook) number(text string, format numberFormat) value {
	const lastDay = 2958465 // 9999-12-31
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return textValue(text)
	}
	whole := strings.Trim(text, "-0123456789") == ""
	switch seconds := int64(math.Round(n * 24 * 60 * 60)); {
	case n < 0 || n > lastDay && format.digits == 0:
	case format.date:
		return value{text: isoDate(time.Unix(w.epoch.Unix()+seconds, 0).UTC())}
	case format.clock:
		return value{text: fmt.Sprintf("%02d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)}
	case format.digits > 0 && whole:
		return value{text: strings.Repeat("0", max(format.digits-len(text), 0)) + text}
	}
	raw := jsontext.Value(text)
	if !whole || !raw.IsValid() { // Excel writes 1.1 as 1.1000000000000001
		raw = jsontext.AppendFloat(nil, n, 64)
	}
	return value{text: string(raw), json: raw}
}

// row returns the values of a row by column, up to the last one that isn't empty.
func (w *workbook) row(e *element) (row []value) {
	column := -1
	for _, cell := range e.children {
		if cell.name != "c" {
			continue
		}
		column++
		if letters := strings.TrimRight(cell.attr("r"), "0123456789"); letters != "" {
			column = -1
			for _, letter := range []byte(strings.ToUpper(letters[:min(len(letters), 4)])) {
				column = (column+1)*26 + int(letter) - 'A'
			}
		}
		if column < 0 || column >= maxTableColumns {
			w.fail("a row", fmt.Errorf("it has more than %d columns", maxTableColumns))
			return nil
		}
		if v := w.value(cell); v.text != "" {
			row = append(row, make([]value, max(column+1-len(row), 0))...)
			row[column] = v
		}
	}
	w.in.unpacked.used += int64(len(row)) * 4 // empty cells aren't stored, which is a compression, too
	return row
}

func texts(row []value) []string {
	out := make([]string, len(row))
	for i, v := range row {
		out[i] = v.text
	}
	return out
}

// sheet reads one sheet.
func (w *workbook) sheet(name, part string) {
	var sample [][]value
	var rows sheetRows
	begin := func() {
		rows = w.chooseRows(name, sample)
		for _, row := range sample {
			rows.add(row)
		}
	}
	for e := range w.elements(part, "row") {
		switch row := w.row(e); {
		case w.stopped || w.err != nil:
			return
		case len(row) == 0:
		case rows != nil:
			rows.add(row)
		default:
			if sample = append(sample, row); len(sample) == sampleSheetRows {
				begin()
			}
		}
	}
	if rows == nil && len(sample) > 0 && w.err == nil {
		begin()
	}
	if rows != nil {
		rows.end()
	}
}

// sheetRows takes the rows of a sheet that aren't empty.
type sheetRows interface {
	add(row []value)
	end()
}

// chooseRows decides from the first rows of a sheet whether each is a document.
func (w *workbook) chooseRows(name string, sample [][]value) sheetRows {
	var l layout
	found := make([][]string, len(sample))
	margin := maxTableColumns
	for i, row := range sample {
		found[i] = texts(row)
		margin = min(margin, slices.IndexFunc(row, isScalar))
	}
	w.in.findHeader(&l, found)
	withText, withSummary := 0, 0
	for _, row := range sample[l.above+1:] {
		f := namedCells(l.names, row)
		if w.in.findText(f, isScalar) {
			withText++
		} else if len(w.in.Text) == 0 && f.find(summaryNames, isScalar) != "" {
			withSummary++
		}
	}
	// A column such as "notes" that is mostly empty doesn't make a sheet a list of texts.
	if withText > 0 || 2*withSummary > len(l.sample) {
		w.in.leaveOut(rowsAboveHeader, l.preamble)
		return &recordRows{workbook: w, sheet: name, names: l.names, skip: l.above + 1, formats: w.dateFormats(&l)}
	}
	// Without known names, the header is the first row that is at least half as full as the fullest.
	above := slices.IndexFunc(found, func(row []string) bool { return 2*filled(row) > filled(found[l.above]) })
	t := &textRows{workbook: w, heading: "\n# " + oneLine(name) + "\n\n", above: above, margin: margin}
	w.text.WriteString(t.heading)
	return t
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

// namedCells returns the values of a row as fields.
func namedCells(names []string, row []value) fields {
	f := fields{}
	for i, v := range row {
		if v.text != "" && i < len(names) {
			f[names[i]] = v
		} else if v.text != "" {
			f.keep(fmt.Sprintf("column_%d", i+1), v)
		}
	}
	return f
}

// recordRows makes a document of each row below the header.
type recordRows struct {
	*workbook
	sheet   string
	names   []string
	skip    int
	formats []columnFormat
}

func (r *recordRows) add(row []value) {
	if r.skip--; r.skip >= 0 || r.stopped {
		return
	}
	for i, v := range row[:min(len(row), len(r.formats))] {
		if format := &r.formats[i]; v.json == nil && !format.raw && format.dates != AsText {
			date, _ := format.date(v.text) // anything else stays text
			row[i].text = cmp.Or(date, v.text)
		}
	}
	rec := record{fields: namedCells(r.names, row), nested: r.several}
	if f := rec.fields; len(r.in.Text) == 0 && f.find(textNames, isScalar)+f.find(summaryNames, isScalar) == "" {
		// A row with an empty text cell, such as a total, is found by its other cells.
		f["text"] = textValue(strings.Join(slices.DeleteFunc(texts(row), func(s string) bool { return s == "" }), " | "))
	}
	if r.several {
		rec.fields.keep("sheet", textValue(r.sheet))
	}
	r.stopped = !r.yield(rec)
}

func (*recordRows) end() {}

// textRows appends a sheet to the text of its workbook.
type textRows struct {
	*workbook
	heading string
	above   int // rows above the header, which are paragraphs
	margin  int // empty columns on the left
	header  []value
	table   *markdownTable
}

func (t *textRows) add(row []value) {
	if t.above--; t.above >= 0 {
		t.text.WriteString(literal(oneLine(strings.Join(texts(row), " "))) + "\n\n")
		return
	}
	switch {
	case t.table == nil:
		t.table, t.header = &markdownTable{}, row
	case t.text.Len()+t.table.size() > maxTextFile/2:
		t.end()
		t.flush()
		t.text.WriteString(t.heading)
		t.table = &markdownTable{}
		t.write(t.header)
	}
	t.write(row)
}

func (t *textRows) write(row []value) {
	for _, v := range row[min(t.margin, slices.IndexFunc(row, isScalar)):] {
		t.table.cell(v.text, 1, 1)
		t.in.unpacked.used += int64(len(v.text))
	}
	t.table.endRow()
}

func (t *textRows) end() {
	if t.table != nil {
		t.text.WriteString(t.table.String())
	}
}

// flush yields the workbook's own document, or its next part.
func (w *workbook) flush() {
	if w.text.Len() == 0 || w.stopped || w.err != nil {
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
