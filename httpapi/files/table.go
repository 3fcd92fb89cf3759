package files

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

const (
	// sampleBytes is how much of a table is examined to detect its layout and column formats.
	sampleBytes = 256 << 10
	// maxPreambleRows is how many rows may precede the header row.
	maxPreambleRows = 40
	// sampleSheetRows is how many rows of a table or sheet are examined to find its header.
	sampleSheetRows = 2 * maxPreambleRows
)

// separators are the candidate column separators, the most common first. Only commonSeparators identify a file with an
// unknown name as a table.
var separators = []rune(",;\t|^~:#*!/\x1f\x01 ")

const commonSeparators = ",;\t|"

// layout is the CSV dialect of a table, with its header and a sample of its rows.
type layout struct {
	separator rune
	hint      bool // the first line tells Excel the separator
	lazy      bool // quotation marks inside of values, such as 5", are not doubled
	// comments has the comment lines at the top, which take commentBytes with the empty lines among them. The other
	// fields describe the rows below them.
	comments     [][]string
	commentBytes int
	above        int // rows above the column names; -1 if the table has none
	// unclear means that the row with the column names may be data. likeData means that it seems to be, although the
	// user has named a column by it.
	unclear, likeData bool
	top               [][]string // the rows down to that with the column names
	names             []string
	columns           []column
	sample            [][]string // rows below
	// written has the comments and the rows above the header as a CSV file has them. It is empty for a sheet.
	written []string
	types   tableTypes // set only for a CSV file
}

// rows returns a CSV reader. With lazy, a quotation mark inside a value is read literally.
func rows(r io.Reader, separator rune, lazy bool) *csv.Reader {
	table := csv.NewReader(r)
	table.Comma = separator
	table.FieldsPerRecord = -1
	table.LazyQuotes = lazy
	table.TrimLeadingSpace = separator != '\t' && separator != ' '
	return table
}

// findLayout detects the layout of a table from its first bytes. all means that head is the whole file.
func (o *Options) findLayout(head []byte, all bool, candidates []rune) *layout {
	if separator, rest, ok := separatorLine(head); ok {
		l := o.layoutWith(rest, separator, all)
		l.hint = true
		return l
	}
	if o.Separator != 0 {
		return o.layoutWith(head, o.Separator, all)
	}
	var best *layout
	for _, separator := range candidates {
		if !bytes.ContainsRune(head, separator) {
			continue
		}
		// Nearly every table has spaces in its values, so a space is the separator only if no other one does as well.
		spaceHasRival := separator == ' ' && best != nil && len(best.names) > 1
		if spaceHasRival && o.hasTextColumn(best.names) {
			continue
		}
		l := o.layoutWith(head, separator, all)
		switch {
		case separator == ' ' && l.preamble() > 0: // the words of a sentence would be the header
		case spaceHasRival && best.fit() >= l.fit() && !o.hasTextColumn(l.names):
		case best == nil, l.isAbove(best), l.score(o) > best.score(o) && !best.isAbove(l):
			best = l
		}
	}
	if best == nil || len(best.names) < 2 {
		return o.layoutWith(head, ',', all) // one column
	}
	return best
}

// separatorLine reads a first line such as "sep=;".
func separatorLine(head []byte) (separator rune, rest []byte, ok bool) {
	first, rest, _ := bytes.Cut(head, []byte("\n"))
	value, ok := strings.CutPrefix(strings.ToLower(strings.Trim(string(first), `" `)), "sep=")
	runes := []rune(value)
	if !ok || len(runes) != 1 {
		return 0, nil, false
	}
	return runes[0], rest, true
}

// isAbove reports whether the header of another layout is a row of data in this one, which fits the rows as well. A
// wrong separator may cut a name such as "message" out of a value.
func (l *layout) isAbove(other *layout) bool {
	isTable := l.hasCommonSeparator() && len(l.names) > 1
	return isTable && l.preamble() < other.preamble() && l.fit() >= other.fit()
}

func (l *layout) hasCommonSeparator() bool {
	return strings.ContainsRune(commonSeparators, l.separator)
}

// fit returns the share of the rows that have a value for each column.
func (l *layout) fit() float64 {
	same := 1 // the header counts in both
	all := 1
	for _, row := range l.sample {
		if len(row) == 1 && row[0] == "" { // a line of spaces is not a row
			continue
		}
		all++
		if len(row) == len(l.names) {
			same++
		}
	}
	return float64(same) / float64(all)
}

// score is higher if the column names are known and more rows have a value for each.
func (l *layout) score(o *Options) float64 {
	if len(l.names) < 2 {
		return 0
	}
	score := l.fit()
	if o.hasTextColumn(l.names) {
		score++
	}
	return score + float64(min(len(l.names), 100))/1000 // more columns break a tie
}

// hasTextColumn reports whether one of the column names denotes the document's text.
func (o *Options) hasTextColumn(names []string) bool {
	f := fields{}
	for _, name := range names {
		f[name] = value{text: name}
	}
	if o.findText(f, isScalar) {
		return true
	}
	return len(o.Text) == 0 && f.find(summaryNames, isScalar) != ""
}

// layoutWith returns the layout for a given separator.
func (o *Options) layoutWith(head []byte, separator rune, all bool) *layout {
	l := &layout{separator: separator}
	if marked := markedLines(head, separator); len(marked) > 0 {
		rest, _ := sampleOf(head[marked[len(marked)-1].end:], separator, all)
		for _, comment := range marked[:o.countComments(marked, rest)] {
			if comment.cells != nil {
				l.comments = append(l.comments, comment.cells)
				l.written = append(l.written, string(head[l.commentBytes:comment.end]))
			}
			l.commentBytes = comment.end
		}
	}
	found, lazy := sampleOf(head[l.commentBytes:], separator, all)
	l.lazy = lazy
	o.findHeader(l, found)
	if o.Separator != 0 || l.hasCommonSeparator() {
		o.withoutHeader(l, found)
	}
	l.written = append(l.written, l.rowsAsWritten(head[l.commentBytes:], l.above)...)
	return l
}

// rowsAsWritten returns the first n rows of a table, without dividing them into cells.
func (l *layout) rowsAsWritten(head []byte, n int) (written []string) {
	r := rows(bytes.NewReader(head), l.separator, l.lazy)
	for range n {
		begin := r.InputOffset()
		_, _ = r.Read() // sampleRows counts a row with an error too
		written = append(written, string(head[begin:r.InputOffset()]))
	}
	return written
}

// sampleOf returns the rows in the first bytes of a table. lazy is set if they can be read only with lazy quotes.
func sampleOf(head []byte, separator rune, all bool) (found [][]string, lazy bool) {
	found, err := sampleRows(head, separator, false)
	if errors.Is(err, csv.ErrBareQuote) {
		lazy = true
		found, _ = sampleRows(head, separator, true)
	}
	if !all && len(found) > 1 {
		found = found[:len(found)-1] // the sample may end in the middle of its last row
	}
	return found, lazy
}

// canGuessText reports whether a table without a text column can be imported all the same: it has a title column, or
// an id column and sentences in another. Without one of these names, its first row may be no header at all.
func (o *Options) canGuessText(l *layout) bool {
	f := fields{}
	for _, name := range l.names {
		f[name] = value{text: name}
	}
	title, _ := f.nameOf(o.Title, "", titleNames, isScalar)
	id, _ := f.nameOf(o.ID, "", idNames, isScalar)
	hasProse := func(row []string) bool {
		return slices.ContainsFunc(row, func(cell string) bool { return isProse(cell, proseWords) })
	}
	switch {
	case len(o.Text) > 0:
		return false
	case title != "":
		return true
	}
	return id != "" && slices.ContainsFunc(l.sample, hasProse)
}

// sentenceColumn returns the index of the first column in which most rows have a sentence, or -1.
func (l *layout) sentenceColumn() int {
	rows := l.sample[:min(len(l.sample), sampleSheetRows)]
	for i := range l.names {
		n := 0
		for _, row := range rows {
			if i < len(row) && isProse(row[i], proseWords) {
				n++
			}
		}
		if n > 0 && 2*n >= len(rows) {
			return i
		}
	}
	return -1
}

// rowsAreDocuments reports whether a table has a text or a vector in each row, or the user has named a column. One
// without any usual name has a text if a column has sentences. Its first row is then marked as unclear, unless there is
// evidence that it is a header.
func (in *input) rowsAreDocuments(l *layout) bool {
	if in.hasTextColumn(l.names) || in.canGuessText(l) || in.hasTextInJSON(l) {
		return true
	}
	if len(in.Text) > 0 {
		return false
	}
	votes := headerVotes(l.top[l.above], l.sample)
	hasSentences := l.sentenceColumn() >= 0 && l.hasCommonSeparator() && votes >= 0 && l.fit() > 0.9
	hasVectors := slices.ContainsFunc(l.types.columns, func(c columnType) bool { return c.hasVectors() })
	l.unclear = l.unclear || hasSentences && votes == 0
	return hasSentences || hasVectors || in.ID+in.Title+in.OwnerField+in.Vector != ""
}

// sampleRows returns the rows of the sample, and the first bare quotation mark as an error.
func sampleRows(head []byte, separator rune, lazy bool) (found [][]string, err error) {
	r := rows(bytes.NewReader(head), separator, lazy)
	for {
		row, err := r.Read()
		if errors.Is(err, io.EOF) || errors.Is(err, csv.ErrBareQuote) {
			return found, err
		}
		if err != nil {
			row = nil // it is reported when it is read again
		}
		found = append(found, tabular.TrimCells(row))
	}
}

// columnNamesOf returns unique column names, lowercased and with "_" for spaces, because case and spacing often vary
// between exports of the same table.
func columnNamesOf(row []string) []string {
	names := make([]string, len(row))
	last := map[string]int{} // the number that a name got when it last occurred
	for i, name := range row {
		name = strings.ToLower(strings.Join(strings.Fields(textValue(name).text), "_"))
		if name == "" {
			name = fmt.Sprintf("column_%d", i+1)
		}
		for first := name; last[name] > 0; {
			last[first]++
			name = fmt.Sprintf("%s_%d", first, last[first])
		}
		names[i] = name
		last[name] = 1
	}
	return names
}

// beginsTable reports whether a text looks like a table with a text column and at least one other column.
func beginsTable(in *input, head []byte) bool {
	l := in.findLayout(lineEndBytes(head), len(head) < headBytes, separators)
	if len(l.names) < 2 || len(l.sample) == 0 || !l.hasCommonSeparator() {
		return false
	}
	const minScore = 1.9 // 1 for the text column, and nine of ten rows fit
	return in.hasTextColumn(l.names) && l.score(in.Options) > minScore
}

func lineEndBytes(text []byte) []byte { return []byte(textenc.UnixLineEnds(string(text))) }

// readTable reads a CSV file. Its layout and the formats of its columns come from its first sampleBytes.
func readTable(in *input, yield func(record) bool) error {
	r, err := in.lines(sampleBytes)
	if err != nil {
		return err
	}
	head, err := r.Peek(sampleBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if bytes.HasPrefix(head, []byte("```")) {
		return errors.New("remove the code fence (```) around the table")
	}
	isWholeFile := err != nil
	l := in.findLayout(head, isWholeFile, separators)
	if len(l.names) == 0 {
		return errNothing
	}
	if len(l.names) > limit.MaxTableColumns {
		return fmt.Errorf("the table has more than %d columns", limit.MaxTableColumns)
	}
	if r, err = in.inferTypes(r, l, isWholeFile); err != nil {
		return err
	}
	if !in.rowsAreDocuments(l) {
		if len(in.Text) > 0 {
			return fmt.Errorf("there is no field %q for --text; the fields are %s",
				in.Text[0], strings.Join(l.names, ", "))
		}
		// Without a known name in the header, a rare separator is more likely a part of the values.
		head, _ = r.Peek(sampleBytes)
		return in.readWholeTable(r, in.findLayout(head, isWholeFile, []rune(commonSeparators)), yield)
	}
	formats, err := in.inferFormats(l)
	if err != nil {
		return err
	}
	if in.path == "" && in.Prefix == "" { // there is no id for another document
		in.LeaveOut(rowsAboveHeader, len(l.comments)+l.preamble())
		if l.unclear || l.likeData {
			in.Note("the first row of the table is taken for its header; if it is data, --prefix NAME keeps it")
		}
	} else if text := in.aboveHeader(l); text != "" {
		rec := in.textRecord("table", path.Base(in.path), text, nil)
		rec.enclosing = true // the rows' numbering doesn't count this record
		if !yield(rec) {
			return nil
		}
	}
	if l.above < 0 { // without a header, each line counts for the numbers in the ids, as stored documents have them
		in.count += len(l.comments)
	}
	return in.readRows(r, l, yield, func(row []string, line int) bool {
		return yield(in.rowRecord(l, row, line, formats))
	})
}

// readWholeTable stores a table as one text, like a sheet without a text column. A long one is continued in further
// documents.
func (in *input) readWholeTable(r *bufio.Reader, l *layout, yield func(record) bool) error {
	if len(l.names) == 0 {
		return errNothing
	}
	in.Note("a table without a text column is stored as one document; for one of each row, name a column with --text")
	above := ""
	for _, line := range l.written {
		above += markup.Literal(strings.TrimRight(line, "\n"+string(l.separator))) + "\n"
	}
	header := l.top[l.above]
	header = append(header, make([]string, max(0, widest(l.sample)-len(header)))...)
	rows := [][]string{header}
	size := 0 // of the rows, in bytes
	isFirst := true
	stopped := false
	emit := func(rec record) bool {
		stopped = !yield(rec)
		return !stopped
	}
	flush := func() bool {
		rec := in.textRecord("table", path.Base(in.path), above+"\n"+tabular.Markdown(rows), nil)
		if !isFirst { // later parts get numbered ids
			rec.id = ""
			rec.isFile = false
		}
		above = ""
		rows = rows[:1]
		size = 0
		isFirst = false
		return emit(rec)
	}
	err := in.readRows(r, l, emit, func(row []string, _ int) bool {
		rows = append(rows, row)
		size += length(row) + len(" | ")*len(row)
		return size < limit.MaxTextFile/2 || flush()
	})
	if hasRest := isFirst || size > 0; hasRest && err == nil && !stopped {
		flush()
	}
	return err
}

// rowRecord makes a record of a row.
func (in *input) rowRecord(l *layout, row []string, line int, formats []columnFormat) record {
	rec := record{fields: make(fields, min(len(row), len(l.names))), line: line, row: true}
	rec.columns = l.columns[:min(len(row), len(l.columns))]
	in.columns.guessed = true
	for i, cell := range row {
		if cell == "" {
			continue
		}
		if i >= len(l.names) {
			rec.err = fmt.Errorf("the row has %d values for %d columns; put quotation marks around values with %q",
				len(row), len(l.names), l.separator)
			return rec
		}
		if v, ok := in.typedValue(l, i, cell); ok {
			rec.fields[l.names[i]] = v
			rec.typed = rec.typed || v.written != ""
			if v.text == "" && isProse(cell, 1) {
				rec.jsonText = append(rec.jsonText, cell)
			}
			continue
		}
		v, err := formats[i].value(cell)
		if err != nil {
			rec.err = fmt.Errorf("column %s: %w", l.names[i], err)
			return rec
		}
		rec.fields[l.names[i]] = v
	}
	for i, column := range rec.columns {
		c := &l.types.columns[i]
		mayGetVectors := c.minDimension > 0 && c.others == 0 && endsLikeVector(column.name)
		if c.hasVectors() || mayGetVectors {
			rec.vectorColumns = append(rec.vectorColumns, column.name)
		}
		if c.hasVectors() && (in.DropVectors || in.whyNoVectors(c.dimension, in.usesNamedVector(&rec)) == "") {
			rec.bareText = true
		}
	}
	if in.OwnerField != "" {
		rec.unlifted = maps.Clone(rec.fields)
	}
	if rec.typed {
		rec.liftColumns()
	}
	return rec
}
