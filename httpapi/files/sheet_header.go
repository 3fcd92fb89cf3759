package files

import (
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/office"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file reads a header of several rows, such as "2023" above "H1" and "H2". Only merged cells show that a row is
// part of the header.

const (
	// maxHeaderRows bounds the rows of a header.
	maxHeaderRows = 4
	// lowerHeaderRows names those below the first in Source.LeftOut.
	lowerHeaderRows = "further rows of headers, which name the columns"
)

// joinHeader adds the lower rows of a header to the names and labels of the columns. rows begins with its first row.
func (r *recordRows) joinHeader(rows []office.Row) {
	labels := rows[0].Texts(office.Cell.Display)
	names := rows[0].Texts(func(c office.Cell) string { return c.Plain })
	for at := 1; at < min(len(rows), maxHeaderRows) && r.continuesHeader(rows[at-1:]); at++ {
		above := rows[at-1]
		row := rows[at]
		r.header = row.Number
		r.lower = at
		r.extend(len(row.Cells))
		more := make([]string, len(r.columns)-len(labels))
		labels = append(labels, more...)
		names = append(names, more...)
		var label, name string // of the nearest cell above
		for i, c := range row.Cells {
			if i < len(above.Cells) && above.Cells[i].Text != "" {
				label = labels[i]
				name = names[i]
			}
			if c.Plain != "" && len(label) <= tabular.MaxMergedCell {
				labels[i] = markup.OneLine(label + " " + c.Display())
				names[i] = name + " " + c.Plain
				r.columns[i].label = tabular.MarkHidden(labels[i], r.IsHidden(i))
			}
		}
	}
	for i, name := range columnNamesOf(names) {
		// The ids, titles and texts are those that the first row names.
		if !r.in.isRaw(r.columns[i].name) && !r.in.isRaw(name) {
			r.columns[i].name = name
		}
	}
}

// continuesHeader reports whether the second of some rows belongs to the header, as the first does.
func (r *recordRows) continuesHeader(rows []office.Row) bool {
	above := rows[0]
	row := rows[1]
	isOwn := func(row office.Row, i int) bool { return i < len(row.Cells) && row.Cells[i].Plain != "" }
	mergedDown := false // a cell of the header reaches into the row
	divides := true     // all its values are short labels below cells that are merged across
	leavesGap := false  // it has no id, title or text where the next row has one
	spanEnd := -1       // the last column of the latest cell above that is merged across
	for i := range max(len(above.Cells), len(row.Cells)) {
		if last, ok := r.MergedAcross(above.Number, i); ok {
			spanEnd = last
		}
		isRaw := i < len(r.columns) && r.in.isRaw(r.columns[i].name)
		switch {
		case isOwn(row, i):
			text := row.Cells[i].Plain
			isBelowSpan := i <= spanEnd
			if isRaw && !isBelowSpan {
				return false // it has an id, a title or a text
			}
			if isRaw && isProse(text, proseWords) {
				return false // a sentence is no label, even below merged cells
			}
			isNumber := strings.ContainsAny(text[:1], "-0123456789") && !isYear.MatchString(text)
			isLabel := !isNumber && !isProse(text, proseWords+1)
			divides = divides && isBelowSpan && !isRaw && isLabel
		case i < len(row.Cells) && row.Cells[i].MergedFrom > 0:
			mergedDown = mergedDown || isRaw || r.MergedDown(row.Cells[i].MergedFrom, i) == row.Number
		default:
			leavesGap = leavesGap || isRaw && len(rows) > 2 && isOwn(rows[2], i)
		}
	}
	hasOnlySublabels := divides && leavesGap
	return mergedDown || hasOnlySublabels
}
