package files

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file finds the comment lines at the top of a table or sheet. A mark such as "#" isn't enough, because it also
// begins headers ("#,Name", "#id", "# of units") and values ("#FF0000"). So a line with a mark is a comment if it is
// too narrow for the table, or if a row below it is the better header. Below the header, every line is a row.

var (
	// commentMark matches the beginning of a line that may be a comment. Excel puts it in quotation marks.
	commentMark = regexp.MustCompile(`^ *"?(#+|//|%+|--) *`)
	// usualComment matches a mark as people and programs write it before a comment: with a space, doubled, alone, or
	// with a key, as in "#Version: 1".
	usualComment = regexp.MustCompile(`^ *"?((#|//|%|--) |##|%%|#$|#\pL+:([ \t,;|]|$))`)
)

// topRow is one of the first rows of a table, which is empty, begins with commentMark, or is a title above those.
type topRow struct {
	cells []string
	// likeComment is set if it matches usualComment.
	likeComment bool
	// end is the offset of the next row in a CSV file.
	end int
}

// mayBeData reports whether a row has a value that only happens to begin with a mark.
func (r topRow) mayBeData() bool { return !r.likeComment && tabular.Filled(r.cells) > 0 }

// markedLines returns the lines at the top of a CSV file that may be comments, with the empty ones among them.
func markedLines(head []byte, separator rune) (marked []topRow) {
	hasTitle := false
	// All rows of a table may begin with a mark, so only as many of those are taken as show its header.
	data := 0
	for end := 0; end < len(head) && data < sampleSheetRows; {
		row, ok := markedLine(head[end:], separator)
		if !ok && end == 0 {
			row.cells = tabular.TrimCells(strings.Split(string(head[:row.end]), string(separator)))
			ok = isTitle(row.cells)
			hasTitle = ok
		}
		if !ok {
			break
		}
		end += row.end
		row.end = end
		marked = append(marked, row)
		if row.mayBeData() {
			data++
		}
	}
	if hasTitle && !hasWideComment(marked) {
		return nil
	}
	return marked
}

// isTitle reports whether the first row of a table may be a title, below which there may be comments.
func isTitle(cells []string) bool { return tabular.Filled(cells) == 1 && usualNames(cells) == 0 }

// hasWideComment reports whether a comment has several cells. Below a title, findHeader passes over the others itself.
func hasWideComment(marked []topRow) bool {
	return slices.ContainsFunc(marked, func(r topRow) bool { return r.likeComment && tabular.Filled(r.cells) > 1 })
}

// markedLine reads the first line of a text, if it is empty or has a mark.
func markedLine(text []byte, separator rune) (topRow, bool) {
	line, _, _ := bytes.Cut(text, []byte("\n"))
	row := topRow{likeComment: usualComment.Match(line), end: min(len(line)+1, len(text))}
	if !commentMark.Match(line) {
		return row, len(bytes.Trim(line, " \t"+string(separator))) == 0
	}
	if row.likeComment && !strings.ContainsRune(commonSeparators, separator) {
		// A space or a colon would divide the sentence into names, one of which may be "text" or "comment".
		row.cells = []string{string(bytes.TrimSpace(line))}
		return row, true
	}
	// A value in quotation marks may have several lines. But a quotation mark in a comment needn't be closed, and must
	// not swallow the header.
	if bytes.Contains(line, []byte(`"`)) {
		source := text
		if row.likeComment && line[0] != '"' {
			source = text[:row.end]
		}
		table := rows(bytes.NewReader(source), separator, false)
		if cells, err := table.Read(); err == nil {
			row.cells = tabular.TrimCells(cells)
			row.end = int(table.InputOffset())
			return row, true
		}
	}
	row.cells = tabular.TrimCells(strings.Split(string(line), string(separator)))
	return row, true
}

// markedRows is markedLines for the rows of a sheet.
func markedRows(found [][]string) (marked []topRow) {
	hasTitle := false
	for at, cells := range found {
		if !beginsWithMark(cells) {
			if at > 0 || !isTitle(cells) {
				break
			}
			hasTitle = true
		}
		marked = append(marked, topRow{cells: cells, likeComment: isLikeComment(cells)})
	}
	if hasTitle && !hasWideComment(marked) {
		return nil
	}
	return marked
}

func beginsWithMark(cells []string) bool { return len(cells) > 0 && commentMark.MatchString(cells[0]) }

// isLikeComment reports whether a row of a sheet matches usualComment, as its line in a CSV file would.
func isLikeComment(cells []string) bool {
	return usualComment.MatchString(strings.Join(cells[:usedWidth(cells)], ","))
}

// countComments returns how many of the marked rows are comments, or empty lines among them. rest has the rows below.
//
// It begins with the header of the rest, and goes up through the marked rows, each of which may take its place.
func (o *Options) countComments(marked []topRow, rest [][]string) int {
	var table [][]string
	for _, row := range marked {
		table = append(table, row.cells)
	}
	header := len(table) - 1
	for header >= 0 && tabular.Filled(table[header]) == 0 {
		header--
	}
	switch {
	case header < 0: // there are only empty lines
		return 0
	case widest(rest) > 0:
		var l layout
		o.findHeader(&l, rest)
		header = len(marked) + l.above
		table = append(table, rest...)
	case marked[header].likeComment && len(rest) > 0: // the rest can't be read with this separator
		return len(marked)
	case marked[header].likeComment: // nothing would be left
		return 0
	}

	hasMark := func(at int) bool { return at >= len(table) || beginsWithMark(table[at]) }
	// The limit bounds the time for a file with thousands of comments. Its header is among the last of them.
	highest := max(len(marked)-2*sampleSheetRows, 0)
	for at := min(header, len(marked)) - 1; at >= highest; at-- {
		row := marked[at]
		if 2*tabular.Filled(row.cells) <= tabular.Filled(table[header]) {
			continue
		}
		amongMarkedValues := row.mayBeData() && hasMark(header) && hasMark(header+1)
		if amongMarkedValues || o.isBetterHeader(row, table[header], table[header+1:]) {
			header = at
		}
	}
	return min(header, len(marked))
}

// isBetterHeader reports whether a marked row is the header, rather than another row below it.
func (o *Options) isBetterHeader(row topRow, other []string, below [][]string) bool {
	own := o.headerScore(row.cells, below)
	others := o.headerScore(other, below)
	if !row.likeComment {
		return others <= 0 || own >= others
	}
	// A row that looks like a comment needs more evidence than the other, which must have none of the usual kinds.
	if others > 0 {
		return false
	}
	// If the user names the text column by its number, the table usually has no header. This row can be the header only
	// if it leaves that column unnamed.
	if o.namesTextByNumber(len(other)) {
		return own > others && o.hasTextColumn(columnNamesOf(row.cells))
	}
	if isNameAboveSentences(other, below) {
		others++
	}
	own -= lowerCasePhrases(row.cells)
	return own >= 0 && own > others
}

// namesTextByNumber reports whether the user has named the text column by its number, as in "column_3", and a table
// with the given number of columns has that column.
func (o *Options) namesTextByNumber(columns int) bool {
	return len(o.Text) > 0 && o.hasTextColumn(columnNamesOf(make([]string, columns)))
}

// isNameAboveSentences reports whether a row has only a word or two in a column where all rows below have a sentence.
func isNameAboveSentences(row []string, below [][]string) bool {
	below = below[:min(len(below), sampleSheetRows)]
	for i, cell := range row {
		lacksSentence := func(other []string) bool { return i >= len(other) || !isProse(other[i], proseWords) }
		isName := cell != "" && lacksSentence(row)
		if isName && len(below) > 0 && !slices.ContainsFunc(below, lacksSentence) {
			return true
		}
	}
	return false
}

// lowerCasePhrases counts the cells that read like the clauses of a sentence: "# exported on 3 May, by the help desk".
func lowerCasePhrases(cells []string) (n int) {
	for _, cell := range cells {
		cell = commentMark.ReplaceAllString(cell, "")
		if unicode.IsLower(firstRune(cell)) && isProse(cell, proseWords) {
			n++
		}
	}
	return n
}

// headerScore is headerVotes for a row without its mark, with more votes for the names of columns.
func (o *Options) headerScore(row []string, below [][]string) int {
	if len(o.Text) > 0 && o.hasTextColumn(row) {
		return 2 * len(row) // the user has named it, which outweighs all votes
	}
	row = slices.Clone(row)
	if len(row) > 0 {
		row[0] = commentMark.ReplaceAllString(row[0], "")
	}
	return headerVotes(row, below) + min(usualNames(row), 1)
}
