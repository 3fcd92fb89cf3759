package files

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file finds the header of a table or sheet. A cell that says "Message" or "Notes" may as well be data, so the
// shape of the rows decides. Whatever it decides, no row with data is left out; see aboveHeader.

// findHeader divides the first rows of a table into the rows above the header, the header and a sample.
func (o *Options) findHeader(l *layout, found [][]string) {
	if len(found) == 0 {
		return
	}
	shape := shapeOf(found)
	l.above = o.headerWithText(shape, found)
	if l.above < 0 {
		l.above = o.guessHeader(shape, found)
		l.unclear = o.hasTextColumn(found[l.above]) // the row names a text column, but isHeader rejected it
	}
	header := found[l.above]
	l.top = found[:l.above+1]
	l.sample = found[l.above+1:]
	l.names = columnNamesOf(header)

	isLastRow := l.above > 0 && len(l.sample) == 0 // a row with no data below it is rarely a header
	lacksEvidence := usualNames(header) > 0 && !o.isCertainHeader(header, l.sample)
	l.unclear = l.unclear || isLastRow || lacksEvidence
	l.likeData = o.namesColumns() && headerVotes(header, l.sample) < 0
	l.columns = make([]column, len(l.names))
	for i, name := range l.names {
		l.columns[i] = column{name, markup.OneLine(header[i])}
	}
}

// headerWithText returns the index of the header that names a text column, or -1.
func (o *Options) headerWithText(shape tableShape, found [][]string) int {
	header := -1
	for at, row := range found[:min(len(found), maxPreambleRows)] {
		if header >= 0 { // only a much wider or more typical row takes the place of an earlier header
			muchWider := tabular.Filled(row) >= 2*tabular.Filled(found[header])
			if !muchWider && usualNames(row) <= usualNames(found[header]) {
				continue
			}
		}
		if o.hasTextColumn(row) && o.isHeader(shape, found, at) {
			header = at
		}
	}
	return header
}

// guessHeader returns the index of the likeliest header of a table in which headerWithText finds none.
func (o *Options) guessHeader(shape tableShape, found [][]string) int {
	top := found[:min(len(found), maxPreambleRows)]
	header := max(slices.IndexFunc(top, func(row []string) bool { return tabular.Filled(row) > 0 }), 0)
	// A first row with the name of a text stays the header: the rows below may be wider only by a wrong separator.
	if !o.hasTextColumn(found[header]) {
		header = max(slices.IndexFunc(top, func(row []string) bool { return !shape.isNarrow(row) }), header)
	}
	// A row with a name such as "title" is a better guess than a note above it.
	named := slices.IndexFunc(top, func(row []string) bool { return usualNames(row) > 0 })
	if named > header && shape.isPreamble(found[:named], found[named]) {
		return named
	}
	return header
}

// withoutHeader treats the table as having no header, so that all rows are data, if the user names the text column by
// its number, as in "column_3".
func (o *Options) withoutHeader(l *layout, found [][]string) {
	if len(o.Text) == 0 || o.hasTextColumn(l.names) {
		return
	}
	width := 0
	for _, row := range found {
		width = max(width, min(len(row), limit.MaxTableColumns+1))
	}
	names := columnNamesOf(make([]string, width))
	if !o.hasTextColumn(names) {
		return
	}
	l.above = -1
	l.top = nil
	l.sample = found
	l.unclear = false
	l.likeData = false
	l.names = names
	l.columns = make([]column, width)
	for i, name := range names {
		l.columns[i].name = name
	}
}

// tableShape describes the typical row of a table, by medians: how many values it has, and where they end.
type tableShape struct{ filled, width int }

func shapeOf(rows [][]string) tableShape {
	var counts, widths []int
	for _, row := range rows {
		if n := tabular.Filled(row); n > 0 {
			counts = append(counts, n)
			widths = append(widths, usedWidth(row))
		}
	}
	if len(counts) == 0 {
		return tableShape{}
	}
	slices.Sort(counts)
	slices.Sort(widths)
	return tableShape{counts[len(counts)/2], widths[len(widths)/2]}
}

// widest returns the number of values in the row that has most.
func widest(rows [][]string) (n int) {
	for _, row := range rows {
		n = max(n, tabular.Filled(row))
	}
	return n
}

// usedWidth returns the length of a row without the empty cells at its end.
func usedWidth(row []string) int {
	n := len(row)
	for n > 0 && row[n-1] == "" {
		n--
	}
	return n
}

// isNarrow reports whether a row has too few values to be the header: less than half as many as is typical. With
// exactly half, it must reach the last column, as the header ",text" of pandas does.
func (s tableShape) isNarrow(row []string) bool {
	twice := 2 * tabular.Filled(row)
	if twice == s.filled {
		return usedWidth(row) < s.width
	}
	return twice < s.filled
}

// isPreamble reports whether rows are titles and notes above a header, and not rows of the same table.
func (s tableShape) isPreamble(rows [][]string, header []string) bool {
	width := tabular.Filled(header)
	return !slices.ContainsFunc(rows, func(row []string) bool {
		n := tabular.Filled(row)
		isNote := n == 2 && slices.ContainsFunc(row, tabular.NumberOrDate.MatchString) // such as "Exported, 2024-03-01"
		likeTypicalRow := usedWidth(row) >= s.width && n >= s.filled-1
		fillsTable := n >= width || likeTypicalRow
		return 2*n > width && fillsTable && !isNote
	})
}

// usualNames counts the cells that have the common name of an id, a title or a text.
func usualNames(row []string) (n int) {
	for _, cell := range row {
		if len(cell) > longestTyped {
			continue
		}
		if isRole(cell) || slices.Contains(summaryNames, normalizeName(cell)) {
			n++
		}
	}
	return n
}

// isHeader reports whether a row that has the name of a text column is the header.
func (o *Options) isHeader(s tableShape, rows [][]string, at int) bool {
	row := rows[at]
	switch {
	case s.isNarrow(row):
		return false
	case len(o.Text) > 0: // the user has named the column
		return true
	}
	// By their shape alone, pairs such as "Site, Harbour" may be rows of a narrow table.
	belowPairs := usualNames(row) > 1 && widest(rows[:at]) <= 2
	belowPreamble := belowPairs || s.isPreamble(rows[:at], row)
	return belowPreamble && !o.isLikeData(row, rows[at+1:])
}

// isLikeData reports whether a row with the name of a text column is like the rows below it: it begins with a number
// or date, or has a sentence, while that column has only single words, or the column has the name again as a value.
func (o *Options) isLikeData(row []string, below [][]string) bool {
	const sentence = 4 // words
	text := slices.IndexFunc(row, func(cell string) bool { return o.hasTextColumn([]string{cell}) })
	below = below[:min(len(below), maxPreambleRows)]
	for _, other := range below {
		if text < len(other) && isProse(other[text], 2) {
			return false
		}
	}
	for _, other := range below {
		if text < len(other) && other[text] == row[text] && !slices.Equal(other, row) { // a header may be repeated
			return true
		}
	}
	first := slices.IndexFunc(row, func(cell string) bool { return cell != "" })
	return tabular.NumberOrDate.MatchString(row[first]) || slices.ContainsFunc(row, func(cell string) bool {
		return isProse(cell, sentence) && !strings.ContainsAny(cell, "?:(")
	})
}

// rowsAboveHeader names the titles of a table in Source.LeftOut.
const rowsAboveHeader = "rows above the header of a table"

// preamble returns the number of rows above the header that aren't empty.
func (l *layout) preamble() (n int) {
	for _, row := range l.top[:max(l.above, 0)] {
		n += min(tabular.Filled(row), 1)
	}
	return n
}

const (
	// maxTitleRows is how many rows with one value each are taken for the title of a table.
	maxTitleRows = 2
	// maxShortComment is how many bytes of comments are left out. More may describe the data, and are worth finding.
	maxShortComment = 300
)

// aboveHeader returns the comments and rows above the header as Markdown, together with the header if that may be data
// too. It returns "" if there is only a title or a short comment, which it counts as left out.
func (in *input) aboveHeader(l *layout) string {
	var lines []string
	var others [][]string // the rows that are no comments
	commentBytes := 0
	for at, row := range slices.Concat(l.comments, l.top[:max(l.above, 0)]) {
		// In a table without a header, a line with several values may be its first row, whatever it begins with.
		mayBeFirstRow := l.above < 0 && tabular.Filled(row) > 1
		switch {
		case isLikeComment(row) && !mayBeFirstRow:
			line := l.commentText(at, row)
			lines = append(lines, line)
			commentBytes += len(line)
		case tabular.Filled(row) > 0:
			lines = append(lines, tabular.LineOfCells(row))
			others = append(others, row)
		}
	}
	onlyTitle := widest(others) <= 1 && len(others) <= maxTitleRows
	switch {
	case !onlyTitle || l.unclear || l.likeData:
		in.Note("the first rows of a table, down to its header, are a document of their own, because they may be data")
		if l.above >= 0 {
			lines = append(lines, tabular.LineOfCells(l.top[l.above]))
		}
	case commentBytes > maxShortComment:
		in.Note("the long comment above a table is a document of its own")
	default:
		in.LeaveOut(rowsAboveHeader, len(lines))
		return ""
	}
	return markup.Literal(strings.Join(lines, "\n"))
}

// commentText returns the comment that is a row above the header. The cells can't tell "1,234" from "1, 234", so it
// takes the line of a CSV file, unless that is divided on purpose, as quotation marks show.
func (l *layout) commentText(at int, cells []string) string {
	cells = cells[:usedWidth(cells)]
	if len(cells) > 1 && at < len(l.written) {
		if line := markup.OneLine(l.written[at]); !strings.HasPrefix(line, `"`) {
			return strings.TrimRight(line, " "+string(l.separator)) // Excel fills each line up with empty cells
		}
	}
	return markup.OneLine(strings.Join(cells, ", "))
}
