package importer

import (
	"strings"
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
func (r *recordRows) joinHeader(rows []sheetLine) {
	labels, names := rows[0].texts(sheetCell.display), rows[0].texts(func(c sheetCell) string { return c.plain })
	for at := 1; at < min(len(rows), maxHeaderRows) && r.continuesHeader(rows[at-1:]); at++ {
		above, row := rows[at-1], rows[at]
		r.header, r.lower = row.number, at
		r.extend(len(row.cells))
		more := make([]string, len(r.columns)-len(labels))
		labels, names = append(labels, more...), append(names, more...)
		var label, name string // of the nearest cell above
		for i, c := range row.cells {
			if i < len(above.cells) && above.cells[i].text != "" {
				label, name = labels[i], names[i]
			}
			if c.plain != "" && len(label) <= maxMergedCell {
				labels[i], names[i] = oneLine(label+" "+c.display()), name+" "+c.plain
				r.columns[i].label = marked(labels[i], r.isHidden(i))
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
func (r *recordRows) continuesHeader(rows []sheetLine) bool {
	above, row := rows[0], rows[1]
	isOwn := func(row sheetLine, i int) bool { return i < len(row.cells) && row.cells[i].plain != "" }
	mergedDown, divides, leavesGap := false, true, false
	spanEnd := -1 // the last column of the latest cell above that is merged across
	for i := range max(len(above.cells), len(row.cells)) {
		if last, ok := r.mergedAcross[cellAddress{above.number, i}]; ok {
			spanEnd = last
		}
		isRaw := i < len(r.columns) && r.in.isRaw(r.columns[i].name)
		switch {
		case isOwn(row, i) && isRaw && (i > spanEnd || isProse(row.cells[i].plain, proseWords)):
			return false // it has an id, a title or a text
		case isOwn(row, i):
			text := row.cells[i].plain
			divides = divides && i <= spanEnd && !isRaw && !isProse(text, proseWords+1) &&
				(isYear.MatchString(text) || !strings.ContainsAny(text[:1], "-0123456789"))
		case i < len(row.cells) && row.cells[i].mergedFrom > 0:
			mergedDown = mergedDown || isRaw || r.mergedTo[cellAddress{row.cells[i].mergedFrom, i}] == row.number
		default:
			leavesGap = leavesGap || isRaw && len(rows) > 2 && isOwn(rows[2], i)
		}
	}
	return mergedDown || divides && leavesGap
}
