package split

import (
	"regexp"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
)

// This file removes the padding of Markdown tables, and divides a table that is too large for a snippet.

// WithoutPadding returns a Markdown text without the spaces and dashes that align the columns of its tables. Every
// line keeps its number, and a table without padding stays as it is.
func WithoutPadding(text string) string {
	if !strings.Contains(text, "|") {
		return text
	}
	tidy := Tidy(text)
	if tableStart(tidy) < 0 || tooIntricate(tidy) {
		return text
	}
	var out strings.Builder
	var visit func(s span)
	visit = func(s span) {
		lines := tidy[s.from:s.to]
		isParagraph := s.node.Kind() == ast.KindParagraph
		if s.node.HasChildren() && !isParagraph && s.node.Kind() != ast.KindHeading {
			for _, child := range children(s.node, tidy, s.from, s.to) {
				visit(child)
			}
			return
		}
		start := tableStart(lines)
		if start < 0 || !isParagraph {
			start = len(lines)
		}
		out.WriteString(lines[:start])
		for row := range strings.Lines(lines[start:]) {
			out.WriteString(unpadded(row))
		}
	}
	visit(span{markdownParser.ParseStringSource(tidy), 0, len(tidy)})
	return out.String()
}

// tableStart returns the offset of the first line that has a delimiter row below it, or -1.
func tableStart(text string) int {
	var header, at int // the offsets of the previous line and of the current one
	for line := range strings.Lines(text) {
		if at > 0 && isDelimiterRow(line) {
			return header
		}
		header = at
		at += len(line)
	}
	return -1
}

// isDelimiterRow reports whether a line is the one below the header of a table: |---|:-:|.
func isDelimiterRow(line string) bool {
	return strings.Contains(line, "|") && strings.Contains(line, "-") && strings.Trim(line, "|-: \t>\n") == ""
}

var longRule = regexp.MustCompile(`-{4,}`)

// unpadded leaves at most one space on each side of a row's cells.
func unpadded(row string) string {
	if isDelimiterRow(row) {
		row = longRule.ReplaceAllString(row, "---")
	}
	cells := cellsOf(row)
	for i, cell := range cells {
		text := strings.Trim(cell, " \t")
		before, after, _ := strings.Cut(cell, text)
		switch {
		case i == 0 && strings.Trim(text, "> ") == "": // the indentation keeps the table in its list or quotation
		case text == "":
			cells[i] = cell[:min(len(cell), 2)]
		case i == 0:
			cells[i] = before + text + after[:min(len(after), 1)]
		default:
			cells[i] = before[:min(len(before), 1)] + text + after[:min(len(after), 1)]
		}
	}
	return strings.Join(cells, "|")
}

// cellsOf divides a row at each pipe that isn't escaped. What stands before the first pipe is the first element.
func cellsOf(row string) (cells []string) {
	start := 0
	for at := range len(row) {
		if row[at] == '|' && (at == 0 || row[at-1] != '\\') {
			cells = append(cells, row[start:at])
			start = at + 1
		}
	}
	return append(cells, row[start:])
}

// withTable returns a paragraph, or the table in it and the text before that. goldmark's table extension is not used,
// because it pads each row to the width of the header, which takes quadratic memory.
func withTable(b block) []block {
	start := tableStart(b.text)
	if start < 0 {
		return []block{b}
	}
	table := block{kind: tableBlock, text: b.text[start:], tight: b.tight}
	lines := strings.SplitAfterN(table.text, "\n", 3)
	table.head = lines[0] + lines[1]
	b.text = strings.TrimRight(b.text[:start], " \t\n")
	if strings.TrimSpace(b.text) == "" {
		return []block{table}
	}
	table.tight = true
	return []block{b, table}
}

// cutTable divides a table into parts, each with the header and as many whole rows as fit into target. A part grows up
// to largest for one row, and only a longer row is cut. A table whose header leaves no room is divided by columns.
func (b *block) cutTable(target, largest size) (parts []block) {
	if b.body() == "" {
		return b.cut(target)
	}
	if b.leavesRoom(largest) {
		return b.cutRows(target, largest)
	}
	for _, narrow := range b.byColumns(target.share(2)) {
		if narrow.leavesRoom(largest) && narrow.body() != "" {
			parts = append(parts, narrow.cutRows(target, largest)...)
		} else { // the name of a single column is too long to be repeated, or the columns are empty
			parts = append(parts, narrow.cut(target)...)
		}
	}
	for i := range parts {
		parts[i].rearranged = true
	}
	return parts
}

func (b *block) cutRows(target, largest size) (parts []block) {
	if !b.leavesRoom(target) {
		target = largest
	}
	target = target.minus(sizeOf(b.head))
	largest = largest.minus(sizeOf(b.head))
	for rest := b.body(); rest != ""; {
		rows, _ := cutFirst(rest, target, false)
		if len(rows) < len(rest) {
			if end := strings.LastIndexByte(rest[:len(rows)+1], '\n'); end > 0 {
				rows = rest[:end]
			} else if row, _, _ := strings.Cut(rest[:min(len(rest), largest.bytes)], "\n"); largest.holds(row) {
				rows = row
			}
		}
		rest = strings.TrimLeft(rest[len(rows):], "\n")
		if strings.Trim(rows, "| \t\n") != "" { // the end of a long row may be only its last pipe
			parts = append(parts, block{
				kind: tableBlock, text: b.head + trimLines(rows), head: b.head, tight: b.tight && len(parts) == 0,
			})
		}
	}
	return parts
}

// maxRowName is the length in bytes up to which a row's first cell is repeated beside its further columns.
const maxRowName = 60

// byColumns divides a table into tables whose headers fit into room. Each begins with the first column, which names
// the rows.
func (b *block) byColumns(room size) (tables []block) {
	var rows [][]string
	for line := range strings.Lines(b.text) {
		line = strings.TrimPrefix(strings.Trim(line, " \t\n"), "|")
		rows = append(rows, cellsOf(strings.TrimSuffix(line, "|")))
	}
	header := rows[0]
	for from := 0; from < len(header); {
		line := func(row []string, to int) string {
			cells := strings.Join(row[from:min(to, len(row))], "|")
			if from == 0 {
				return "|" + cells + "|\n"
			}
			name := row[0]
			if len(name) > maxRowName {
				name = name[:CutPoint(name, maxRowName)]
			}
			return "|" + name + "|" + cells + "|\n"
		}
		head := func(to int) string {
			return line(header, to) + strings.Repeat("|-", min(from, 1)+to-from) + "|\n"
		}
		to := from + 1
		for to < len(header) && room.holds(head(to+1)) {
			to++
		}
		table := block{kind: tableBlock, head: head(to)}
		text := []string{table.head}
		// Dropping the rows that have ended keeps the time linear.
		remaining := rows[:2]
		for _, row := range rows[2:] {
			end := to
			if to == len(header) { // a row may have more cells than the header
				end = len(row)
			}
			if from == 0 || strings.TrimSpace(strings.Join(row[from:min(end, len(row))], "")) != "" {
				text = append(text, line(row, end))
			}
			if len(row) > to {
				remaining = append(remaining, row)
			}
		}
		table.text = strings.Join(text, "")
		tables = append(tables, table)
		rows = remaining
		from = to
	}
	return tables
}
