package importer

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

const (
	// sampleBytes is how much of a table tells its form.
	sampleBytes = 256 << 10
	// maxAbove is how many rows may be above the column names.
	maxAbove = 40
)

// separators between columns, the most common first. Only the first ones tell a table from other text.
var separators = []rune(",;\t|^~:#*!/\x1f\x01 ")

const commonSeparators = ",;\t|"

// layout is the form of a table.
type layout struct {
	separator rune
	hint      bool // the first line tells Excel the separator
	lazy      bool // quotation marks inside of values, such as 5", are not doubled
	above     int  // rows above the column names
	names     []string
	sample    [][]string // rows below
}

// rows returns a reader of the rows. If it is lazy, a quotation mark inside a value is one.
func rows(r io.Reader, separator rune, lazy bool) *csv.Reader {
	table := csv.NewReader(r)
	table.Comma = separator
	table.FieldsPerRecord = -1
	table.LazyQuotes = lazy
	table.TrimLeadingSpace = separator != '\t' && separator != ' '
	return table
}

// cells returns the values of a row without the space around them. NULs come from exports of fixed width.
func cells(row []string) []string {
	for i, cell := range row {
		row[i] = strings.TrimSpace(strings.Trim(strings.ReplaceAll(cell, "\u00a0", " "), "\x00 "))
	}
	return row
}

func filled(row []string) (n int) {
	for _, cell := range row {
		if cell != "" {
			n++
		}
	}
	return n
}

// findLayout finds the form of a table from its beginning. all says that there is no more.
func (o *Options) findLayout(head []byte, all bool) *layout {
	if separator, rest, ok := separatorLine(head); ok {
		l := o.layoutWith(rest, separator, all)
		l.hint = true
		return l
	}
	if o.Separator != 0 {
		return o.layoutWith(head, o.Separator, all)
	}
	var best *layout
	for _, separator := range separators {
		if !bytes.ContainsRune(head, separator) ||
			separator == ' ' && best != nil && o.namesText(best.names) && len(best.names) > 1 {
			continue
		}
		if l := o.layoutWith(head, separator, all); best == nil || l.score(o) > best.score(o) {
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

// score is higher if the column names are known and more rows have a value for each.
func (l *layout) score(o *Options) float64 {
	if len(l.names) < 2 {
		return 0
	}
	same := 1
	for _, row := range l.sample {
		if len(row) == len(l.names) {
			same++
		}
	}
	score := float64(same) / float64(len(l.sample)+1)
	if o.namesText(l.names) {
		score++
	}
	return score + float64(min(len(l.names), 100))/1000
}

// namesText reports whether one of the column names is that of a text.
func (o *Options) namesText(names []string) bool {
	f := fields{}
	for _, name := range names {
		f[name] = value{text: name}
	}
	return o.findText(f, single) || len(o.Text) == 0 && f.find(summaryNames, single) != ""
}

// layoutWith looks for the column names: in the first row that names a text and has the most values.
func (o *Options) layoutWith(head []byte, separator rune, all bool) *layout {
	l := &layout{separator: separator}
	found, err := sampleRows(head, separator, false)
	if errors.Is(err, csv.ErrBareQuote) {
		l.lazy = true
		found, _ = sampleRows(head, separator, true)
	}
	if !all && len(found) > 1 {
		found = found[:len(found)-1] // which is not complete
	}
	widest, known := 0, false
	for at, row := range found[:min(len(found), maxAbove)] {
		names := o.namesText(row)
		if n := filled(row); names && !known || n > widest && names == known {
			l.above, widest, known = at, n, names
		}
	}
	if len(found) > 0 {
		l.names, l.sample = columnNamesOf(found[l.above]), found[l.above+1:]
	}
	return l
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
		found = append(found, cells(row))
	}
}

// columnNamesOf returns different names in lower case with "_" for spaces, because people change both without a thought.
func columnNamesOf(row []string) []string {
	names := make([]string, len(row))
	for i, name := range row {
		name = strings.ToLower(strings.Join(strings.Fields(textValue(name).text), "_"))
		if name == "" {
			name = fmt.Sprintf("column_%d", i+1)
		}
		for again, first := 2, name; slices.Contains(names[:i], name); again++ {
			name = fmt.Sprintf("%s_%d", first, again)
		}
		names[i] = name
	}
	return names
}

// beginsTable reports whether text without a telling name is a table with columns for the text and something else.
func beginsTable(in *input, head []byte) bool {
	l := in.findLayout(lineEndBytes(head), len(head) < headBytes)
	return len(l.names) > 1 && strings.ContainsRune(commonSeparators, l.separator) && in.namesText(l.names) && l.score(in.Options) > 1.9 && len(l.sample) > 0
}

func lineEndBytes(text []byte) []byte { return []byte(lineEnds.Replace(string(text))) }

func readTable(in *input, yield func(record) bool) error {
	r := in.lines(sampleBytes)
	head, err := r.Peek(sampleBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if bytes.HasPrefix(head, []byte("```")) {
		return errors.New("remove the code fence (```) around the table")
	}
	l := in.findLayout(head, err != nil)
	if len(l.names) == 0 {
		return errNothing
	}
	if !in.namesText(l.names) {
		guess := Guessed(in.from)
		if guess != "" {
			guess = ". It is " + guess
		}
		return fmt.Errorf("no column has the usual name of a text; name it with --text "+
			"(the first row of the table has %s)%s", strings.Join(l.names, ", "), guess)
	}
	forms, err := in.findForms(l)
	if err != nil {
		return err
	}
	return in.readRows(r, l, forms, yield)
}

func (in *input) readRows(r *bufio.Reader, l *layout, forms []form, yield func(record) bool) error {
	line := 0
	if l.hint {
		if _, err := r.ReadSlice('\n'); err != nil {
			return err
		}
		line++
	}
	guard := &bounded{r: r, left: maxValue}
	table := rows(guard, l.separator, l.lazy)
	for at := 0; ; at++ {
		row, err := table.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if errors.Is(err, errLarge) {
			return fmt.Errorf("a row has more than %d bytes; a quotation mark may not be closed", maxValue)
		}
		guard.left = maxValue
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			if !yield(record{line: line + wrong.StartLine, err: openQuote(line+wrong.StartLine, line+wrong.Line)}) {
				return nil
			}
			continue
		}
		if err != nil {
			return err
		}
		if at <= l.above || filled(cells(row)) == 0 {
			continue
		}
		first, _ := table.FieldPos(0)
		if l.lazy && l.separator == '\t' && slices.ContainsFunc(row, severalRows) {
			last := first + strings.Count(strings.Join(row, ""), "\n")
			if !yield(record{line: line + first, err: openQuote(line+first, line+last)}) {
				return nil
			}
			continue
		}
		if !yield(l.record(row, line+first, forms)) {
			return nil
		}
	}
}

func openQuote(from, to int) error {
	return fmt.Errorf("a quotation mark is not closed, or not doubled, so the row goes from line %d to %d", from, to)
}

// severalRows reports whether a value goes on over the next rows, with their tabs and quotation marks.
func severalRows(cell string) bool {
	return strings.Contains(cell, "\n") && strings.Contains(cell, "\t") && strings.Contains(cell, `"`)
}

// record makes a record of a row.
func (l *layout) record(row []string, line int, forms []form) record {
	rec := record{fields: make(fields, len(row)), line: line}
	for i, cell := range row {
		if cell == "" {
			continue
		}
		if i >= len(l.names) {
			rec.err = fmt.Errorf("the row has %d values for %d columns; put quotation marks around values with %q",
				len(row), len(l.names), l.separator)
			return rec
		}
		v, err := forms[i].value(cell)
		if err != nil {
			rec.err = fmt.Errorf("column %s: %w", l.names[i], err)
			return rec
		}
		rec.fields[l.names[i]] = v
	}
	return rec
}
