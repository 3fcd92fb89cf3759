package pdf

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file finds the tables of a PDF page by the white space between their columns. pdftotext reads a page column by
// column, which is right for prose, but takes the values of a table out of their rows. Distances are in heights of a
// line.

const (
	// maxRowGap is the most space between two rows of a table, and maxLineGap that between two lines of a cell.
	maxRowGap, maxLineGap = 2.5, 0.5
	// maxPDFColumns bounds the columns of a table, and maxColumnNesting how often a page is divided at running text.
	maxPDFColumns, maxColumnNesting = 64, 3
	// shortCell is the most characters that the usual cell of a short column has.
	shortCell = 24
)

// pdfTable is shared by the lines of a table.
type pdfTable struct{ text string }

// pdfRow has the lines that stand side by side, from the left.
type pdfRow struct {
	box
	lines []*pdfLine
}

// pdfColumn has the lines that stand below each other, from the top.
type pdfColumn struct {
	box
	lines []*pdfLine
}

// findTables sets the table of the lines that are in one. depth counts how often the page was divided to get them.
func findTables(lines []*pdfLine, depth int) {
	rows := rowsOf(lines)
	examined := 0 // the rows before this one may be in a table already
	for at := 0; at < len(rows); {
		n := withoutTextBelow(rows[at : at+alignedRows(rows[at:])])
		if n > 1 {
			from := at
			if at > examined && beginsHeader(rows[at-1], rows[at]) {
				from--
			}
			examine(rows[from:at+n], depth)
			examined = at + n
		} else if n == 1 && rows[at].endsWithNumber() {
			keepTogether(rows[at])
		}
		at += max(n, 1)
	}
}

func (r pdfRow) endsWithNumber() bool {
	last := r.lines[len(r.lines)-1].text
	return strings.ContainsFunc(last, unicode.IsDigit) && !strings.ContainsFunc(last, unicode.IsLetter)
}

// keepTogether makes one line of a lone row, such as a total.
func keepTogether(row pdfRow) {
	table := &pdfTable{}
	texts := make([]string, len(row.lines))
	for i, line := range row.lines {
		line.table = table
		texts[i] = line.marked
	}
	table.text = tabular.LineOfCells(texts)
}

// beginsHeader reports whether a lone line is the beginning of a wrapped cell of the row below it.
func beginsHeader(above, row pdfRow) bool {
	return len(above.lines) == 1 && above.left > row.lines[0].right && row.top-above.bottom < maxLineGap*above.height()
}

// rowsOf groups the horizontal lines that are at the same height, from the top.
func rowsOf(lines []*pdfLine) (rows []pdfRow) {
	const maxOffset = 0.4 // between the middles of two lines in a row
	isLevel := func(first, line *pdfLine) bool {
		return line.middle()-first.middle() <= maxOffset*min(line.height(), first.height())
	}
	lines = slices.DeleteFunc(slices.Clone(lines), func(l *pdfLine) bool {
		return l.height() > 2*l.width() && utf8.RuneCountInString(l.text) > 2 // it runs up or down the page
	})
	slices.SortStableFunc(lines, func(a, b *pdfLine) int { return cmp.Compare(a.middle(), b.middle()) })
	for _, line := range lines {
		last := len(rows) - 1
		if last < 0 || !isLevel(rows[last].lines[0], line) {
			rows = append(rows, pdfRow{line.box, []*pdfLine{line}})
		} else {
			rows[last] = pdfRow{rows[last].union(line.box), append(rows[last].lines, line)}
		}
	}
	for _, row := range rows {
		slices.SortStableFunc(row.lines, func(a, b *pdfLine) int { return cmp.Compare(a.left, b.left) })
	}
	return rows
}

// alignedRows returns how many rows from the first on may be a table: until a wide gap, a line across the columns, or
// another table.
func alignedRows(rows []pdfRow) (n int) {
	widest := rows[0]
	if len(widest.lines) == 1 {
		return 0
	}
	for ; n < len(rows); n++ {
		row := rows[n]
		afterWideGap := n > 0 && row.top-rows[n-1].bottom > maxRowGap*row.lines[0].height()
		if afterWideGap || len(row.lines) > maxPDFColumns {
			break
		}
		covered := 0
		for _, cell := range widest.lines {
			if cell.overlapsInWidth(row.box) {
				covered++
			}
		}
		if len(row.lines) == 1 && covered > 1 {
			break
		}
		if end := endOfTable(rows[:n], row); end < n {
			return end
		}
		if len(row.lines) >= len(widest.lines) {
			widest = row
		}
	}
	return n
}

// withoutTextBelow returns the number of rows without the lone lines that follow a table after a gap.
func withoutTextBelow(rows []pdfRow) int {
	end := len(rows)
	for at := end - 1; at > 0 && len(rows[at].lines) == 1; at-- {
		if rows[at].top-rows[at-1].bottom > maxLineGap*rows[at].height() {
			end = at
		}
	}
	return end
}

// endOfTable returns how many rows belong to a table if the next row begins another one, and otherwise len(rows). It
// does if it has other columns, and a caption or more space above it than the rows before have.
func endOfTable(rows []pdfRow, next pdfRow) int {
	const compared = 8 // rows
	if len(next.lines) == 1 || len(rows) < 2 {
		return len(rows)
	}
	end := withoutTextBelow(rows)
	if end == 1 && !rows[0].endsWithNumber() { // a header need not be aligned with its values
		return len(rows)
	}
	if end == len(rows) { // there is no caption
		gap := next.top - rows[end-1].bottom
		gapBefore := rows[end-1].top - rows[end-2].bottom
		if gap < gapBefore+maxLineGap*next.lines[0].height() {
			return len(rows)
		}
	}
	for _, line := range next.lines[1:] { // the first cells of a table may be indented
		hasColumn := func(row pdfRow) bool { return slices.ContainsFunc(row.lines, line.isAlignedWith) }
		if !slices.ContainsFunc(rows[max(end-compared, 0):end], hasColumn) {
			return end
		}
	}
	return len(rows)
}

// pdfColumnsOf takes the columns from the rows that have the usual number of cells. In others, a cell may span
// columns, and then goes to the first of them.
func pdfColumnsOf(rows []pdfRow) (columns []pdfColumn) {
	var rowsWith [maxPDFColumns + 1]int
	usual := 2 // the number of cells of those rows that together have the most
	for _, row := range rows {
		rowsWith[len(row.lines)]++
	}
	for n := usual; n < len(rowsWith); n++ {
		if rowsWith[n]*n >= rowsWith[usual]*usual {
			usual = n
		}
	}
	find := func(line *pdfLine) int {
		return slices.IndexFunc(columns, func(c pdfColumn) bool { return c.overlapsInWidth(line.box) })
	}
	var first, others []*pdfLine
	for _, row := range rows {
		if len(row.lines) == usual {
			first = append(first, row.lines...)
		} else {
			others = append(others, row.lines...)
		}
	}
	// Narrow cells of one column may not overlap each other, but they overlap its widest.
	slices.SortStableFunc(first, func(a, b *pdfLine) int { return cmp.Compare(b.width(), a.width()) })
	for _, line := range append(first, others...) {
		switch at := find(line); {
		case at < 0 && len(columns) == maxPDFColumns:
			return nil
		case at < 0:
			columns = append(columns, pdfColumn{box: line.box})
			slices.SortFunc(columns, func(a, b pdfColumn) int { return cmp.Compare(a.left, b.left) })
		case at+1 == len(columns) || line.right <= columns[at+1].left: // a cell that spans columns widens none
			columns[at].box = columns[at].union(line.box)
		}
	}
	for _, row := range rows {
		for _, line := range row.lines {
			at := max(find(line), 0) // a line without width overlaps nothing
			columns[at].lines = append(columns[at].lines, line)
		}
	}
	return joinHeaders(slices.DeleteFunc(columns, func(c pdfColumn) bool { return len(c.lines) == 0 }), rows[0])
}

// joinHeaders joins each column that is only a header with the values beside it that have none. A centred header need
// not overlap its values, nor a left-aligned one its numbers.
func joinHeaders(columns []pdfColumn, first pdfRow) []pdfColumn {
	const mostLines = 3
	heads := func(header, values pdfColumn) bool {
		beginsInFirstRow := header.lines[0].top < first.bottom
		endsAboveValues := header.lines[len(header.lines)-1].middle() < values.lines[0].top
		return len(header.lines) <= mostLines && beginsInFirstRow && endsAboveValues
	}
	for at := len(columns) - 1; at > 0; at-- { // from the right, because the first column often has no header
		header, values := columns[at-1], columns[at]
		if heads(values, header) {
			header, values = values, header
		} else if !heads(header, values) {
			continue
		}
		joined := pdfColumn{header.union(values.box), slices.Concat(header.lines, values.lines)}
		columns = slices.Replace(columns, at-1, at+1, joined)
	}
	return columns
}

// examine makes a table of rows that have columns. If one of these is running text, it looks for tables in that column
// and on each side of it instead.
func examine(rows []pdfRow, depth int) {
	columns := pdfColumnsOf(rows)
	if len(columns) < 2 || len(rows)*len(columns) > limit.MaxElements {
		return
	}
	if at := runningText(columns); at >= 0 && !hasRowsOfSentences(rows, columns) {
		for _, part := range [][]pdfColumn{columns[:at], columns[at : at+1], columns[at+1:]} {
			var lines []*pdfLine
			for _, c := range part {
				lines = append(lines, c.lines...)
			}
			if depth < maxColumnNesting {
				findTables(lines, depth+1)
			}
		}
		return
	}
	cells, lines := tableCellsOf(rows, columns)
	if !mostAreAligned(columns) || !isDense(cells, len(columns)) {
		return // a formula, or the labels of a figure
	}
	isList := len(columns) == 2 && columns[0].all(listMarker())
	table := &pdfTable{pdfTableText(cells, isList)}
	for _, line := range lines {
		line.table = table
	}
}

// mostAreAligned reports whether at least two columns, and half of all, have aligned lines.
func mostAreAligned(columns []pdfColumn) bool {
	aligned := 0
	for _, c := range columns {
		if c.isAligned() {
			aligned++
		}
	}
	return aligned >= 2 && 2*aligned >= len(columns)
}

// isDense reports whether at least two rows, and half of all, have several values, and a quarter of the cells has one.
func isDense(cells [][]string, columns int) bool {
	fullRows := 0
	values := 0
	for _, row := range cells {
		filled := tabular.Filled(row)
		values += filled
		if filled > 1 {
			fullRows++
		}
	}
	return fullRows >= 2 && 2*fullRows >= len(cells) && 4*values >= len(cells)*columns
}

var (
	// listMarker matches a bullet or the number of an item, and listedText a line that begins with a bullet.
	listMarker = lazy.Regexp(`^([^\pL\pN]|o|\(?(\d{1,3}|[a-zA-Z]|[ivx]{1,4})[.)]|\[\w+\])$`)
	listedText = regexp.MustCompile(`^[•◦▪■●‣–\x{f000}-\x{f0ff}]`)
)

func (c pdfColumn) all(pattern *regexp.Regexp) bool {
	return !slices.ContainsFunc(c.lines, func(l *pdfLine) bool { return !pattern.MatchString(l.text) })
}

// runningText returns the first column that is read on its own, or -1. A table has a column of short cells, and
// about as many paragraphs in each of the others. Lists side by side are no table either.
func runningText(columns []pdfColumn) int {
	rows := 0 // of the table, judging by its short columns
	for i, c := range columns {
		isList := len(c.lines) > 1 && c.all(listedText)
		// Bare bullets in the first column are the markers of one list, which pdfTableText writes.
		if isList && (i > 0 || !c.all(listMarker())) {
			return max(i-1, 0)
		}
		if c.isShort() && len(c.lines) > 1 {
			rows = max(rows, c.paragraphs())
		}
	}
	return slices.IndexFunc(columns, func(c pdfColumn) bool {
		// Descriptions in lower case look like one paragraph, but each row has one, and they have no periods.
		described := len(c.lines) == rows && !slices.ContainsFunc(c.lines, endsSentenceInside)
		switch {
		case c.isShort():
			return false
		case rows == 0:
			return true
		}
		fewParagraphs := 2*c.paragraphs() <= min(rows, len(c.lines))
		return fewParagraphs && !described
	})
}

// hasRowsOfSentences reports whether columns of long texts are a table all the same: each has a short header, and their
// texts begin side by side, again and again. Those of prose begin wherever the one before has ended.
func hasRowsOfSentences(rows []pdfRow, columns []pdfColumn) bool {
	const mostLines = 5 // of a cell, on average
	header := pdfColumn{lines: rows[0].lines}
	if len(header.lines) != len(columns) || !header.isShort() || slices.ContainsFunc(header.lines, endsSentence) {
		return false
	}
	continues := map[*pdfLine]bool{}
	for _, c := range columns {
		for i, line := range c.lines[1:] {
			continues[line] = c.wraps(c.lines[i], line)
		}
	}
	capitalised := 0 // rows in which each column has a line that begins with a capital
	begun := 0       // those of them in which a line can't be the continuation of the one above
	for _, row := range rows[1:] {
		capitals := len(row.lines) == len(columns) &&
			!slices.ContainsFunc(row.lines, func(l *pdfLine) bool { return !unicode.IsUpper(firstRune(l.text)) })
		begins := slices.ContainsFunc(row.lines, func(l *pdfLine) bool { return !continues[l] })
		switch {
		case capitals && begins:
			begun++
			capitalised++
		case capitals:
			capitalised++
		case begins && len(row.lines) > 1: // a paragraph begins beside the middle of another
			return false
		}
	}
	body := len(rows) - 1
	oneLineEach := capitalised > 1 && capitalised == body
	beginOften := begun > 1 && mostLines*begun >= body
	return oneLineEach || beginOften
}

func endsSentenceInside(line *pdfLine) bool { return strings.Contains(line.text, ". ") }

func endsSentence(line *pdfLine) bool { return strings.ContainsRune(".!?。", lastRune(line.text)) }

// isShort reports whether most lines of a column are too short for prose. In a narrow column of a newspaper they are,
// too, but they continue each other.
func (c pdfColumn) isShort() bool {
	const fewWords = 3
	var short, allWords int
	afterLong := false
	for _, line := range c.lines {
		letters := utf8.RuneCountInString(line.text)
		words := strings.Count(line.text, " ") + 1
		if unicode.In(firstRune(line.text), unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai) {
			words = letters / 3 // these scripts have no spaces
		}
		long := (words > fewWords || letters > shortCell) && words > 1
		endsParagraph := afterLong && unicode.IsLower(firstRune(line.text)) && endsSentence(line)
		if !long && !endsParagraph {
			short++
		}
		allWords += words
		afterLong = long
	}
	if 2*short <= len(c.lines) {
		return false
	}
	tooFewWordsForProse := allWords <= 2*len(c.lines)
	return tooFewWordsForProse || 2*c.paragraphs() > len(c.lines)
}

// isAligned reports whether most lines of a column are aligned with the one above.
func (c pdfColumn) isAligned() bool {
	aligned := 0
	for i, line := range c.lines[1:] {
		if line.isAlignedWith(c.lines[i]) {
			aligned++
		}
	}
	return aligned > 0 && 2*aligned >= len(c.lines)-1
}

// isAlignedWith reports whether two lines have the same left edge, right edge or centre.
func (l *pdfLine) isAlignedWith(other *pdfLine) bool {
	const near = 0.3
	left, right := l.left-other.left, l.right-other.right
	return min(math.Abs(left), math.Abs(right), math.Abs(left+right)/2) < near*l.height()
}

// paragraphs counts the lines that don't continue the one above. A capital begins one, except in the middle of a
// sentence in a column of which many lines begin in lower case.
func (c pdfColumn) paragraphs() int {
	starts := 1   // lines that begin a paragraph for certain
	capitals := 0 // lines that begin with a capital or a sign in the middle of a sentence
	lower := 0
	for i, line := range c.lines[1:] {
		switch first := firstRune(line.text); {
		case !c.wraps(c.lines[i], line):
			starts++
		case unicode.IsLetter(first) && !unicode.IsUpper(first):
			lower++
		case endsSentence(c.lines[i]):
			starts++
		default:
			capitals++
		}
	}
	if 3*lower < len(c.lines) {
		return starts + capitals
	}
	return starts
}

// wraps reports whether a line may continue the one above it, because that has no room for its first word.
func (c pdfColumn) wraps(above, line *pdfLine) bool {
	word, _, _ := strings.Cut(line.text, " ")
	needed := line.width()*float64(len(word)+1)/float64(len(line.text)) + line.height()
	closeBelow := line.top-above.bottom < maxLineGap*line.height()
	aboveIsFull := above.width()+needed > c.width()
	// In a column of single words or numbers, every line is full.
	aboveIsText := strings.Contains(above.text, " ") || endsWithHyphen(above.text) || len(above.text) > shortCell
	return closeBelow && aboveIsFull && aboveIsText && strings.ContainsFunc(line.text, unicode.IsLetter)
}

// tableCellsOf returns the texts of a table by row and column, and the lines that they are made of. A row of the table
// has several rows of lines if its cells are wrapped.
func tableCellsOf(rows []pdfRow, columns []pdfColumn) (cells [][]string, lines []*pdfLine) {
	columnOf := map[*pdfLine]int{}
	for at, c := range columns {
		for _, line := range c.lines {
			columnOf[line] = at
		}
	}
	var table [][][]*pdfLine // by row and column
	for i, row := range rows {
		if i == 0 || !continuesRow(table[len(table)-1], rows[i-1], row, columns, columnOf) {
			table = append(table, make([][]*pdfLine, len(columns)))
		}
		for _, line := range row.lines {
			cell := &table[len(table)-1][columnOf[line]]
			*cell = append(*cell, line)
		}
	}
	for _, row := range table {
		texts := make([]string, len(row))
		for at, cell := range row {
			var text strings.Builder
			for i, line := range cell {
				if i > 0 && endsWithHyphen(cell[i-1].text) && line.top > cell[i-1].middle() {
					text.WriteString(softBreak)
				} else if i > 0 {
					text.WriteString(" ")
				}
				text.WriteString(line.marked)
			}
			texts[at] = text.String()
		}
		cells = append(cells, texts)
	}
	for len(cells) > 0 && tabular.Filled(cells[len(cells)-1]) < 2 { // the text below the table
		cells = cells[:len(cells)-1]
	}
	table = table[:len(cells)]
	for len(cells) > 0 && tabular.Filled(cells[0]) < 2 { // its caption
		cells = cells[1:]
		table = table[1:]
	}
	for _, row := range table {
		lines = append(lines, slices.Concat(row...)...)
	}
	return cells, lines
}

// continuesRow reports whether a row of lines belongs to the row of the table that ends with the one above it.
func continuesRow(cells [][]*pdfLine, above, row pdfRow, columns []pdfColumn, columnOf map[*pdfLine]int) bool {
	// Cells that are centred vertically stand between the lines of their neighbours.
	const overlap = 0.3
	interleaved := above.bottom-row.top > overlap*row.lines[0].height()
	if interleaved && len(row.lines)+len(above.lines) <= len(columns) {
		return true
	}
	// A word in lower case below a header isn't its end if the row has an amount of its own.
	ownAmount := len(above.lines) > 1 && slices.ContainsFunc(row.lines, func(l *pdfLine) bool {
		return len(cells[columnOf[l]]) == 0 && tabular.NumberOrDate.MatchString(strings.TrimRight(l.text, "%"))
	})
	// A new row of the table usually fills its first column, and most others.
	sparse := len(row.lines) == 1 || columnOf[row.lines[0]] > 0 && len(row.lines) < len(columns)
	hasEmptyCells := min(len(row.lines), len(above.lines)) < len(columns)
	wrapped := false
	for _, line := range row.lines {
		at := columnOf[line]
		cell := cells[at]
		if len(cell) == 0 {
			continue
		}
		last := cell[len(cell)-1]
		inSentence := unicode.IsLower(firstRune(line.text)) && unicode.IsUpper(firstRune(cell[0].text)) &&
			line.top-last.bottom < maxLineGap*line.height()
		unfinished := inSentence || sparse && !endsSentence(last)
		wrappedAtEdge := unfinished && columns[at].wraps(last, line)
		brokenEarly := inSentence && hasEmptyCells && !ownAmount
		if !wrappedAtEdge && !brokenEarly {
			return false
		}
		wrapped = true
	}
	return wrapped
}

// pdfTableText returns a table in Markdown, or a list whose markers stand apart from their items as lines.
func pdfTableText(cells [][]string, isList bool) string {
	var lines []string
	for i, row := range cells {
		if isList {
			lines = append(lines, strings.TrimSpace(strings.Join(row, " ")))
			continue
		}
		for at := range row {
			row[at] = strings.ReplaceAll(row[at], "|", `\|`)
		}
		lines = append(lines, "| "+strings.Join(row, " | ")+" |")
		if i == 0 {
			lines = append(lines, strings.Repeat("|-", len(row))+"|")
		}
	}
	return strings.Join(lines, "\n")
}
