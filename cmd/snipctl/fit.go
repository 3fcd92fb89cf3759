package main

import (
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/term"
	"golang.org/x/text/width"
)

// gap is between the columns of a table.
const gap = "  "

// minColumnWidth is how narrow a column may get when its cells are wrapped.
const minColumnWidth = 12

// terminalWidth returns the width of the terminal, or else $COLUMNS. It returns 0 if there is no limit, as in a pipe,
// where programs expect one line per row.
func terminalWidth(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if columns, _, err := term.GetSize(int(f.Fd())); err == nil {
			return columns
		}
	}
	columns, _ := strconv.Atoi(os.Getenv("COLUMNS"))
	return columns
}

// cellWidth returns how many columns a cell takes. Escape sequences take none, and Chinese characters two.
func cellWidth(cell string) (n int) {
	escaped := false
	for _, r := range cell {
		switch {
		case escaped:
			escaped = r != 'm'
		case r == '\x1b':
			escaped = true
		default:
			n++
			if kind := width.LookupRune(r).Kind(); kind == width.EastAsianWide || kind == width.EastAsianFullwidth {
				n++
			}
		}
	}
	return n
}

// widths returns the width of each column.
func (t *table) widths() []int {
	widths := make([]int, len(t.header))
	for i, name := range t.names() {
		widths[i] = cellWidth(name)
		for _, row := range t.rows {
			widths[i] = max(widths[i], cellWidth(row[i]))
		}
	}
	return widths
}

// total returns the width of a table with these columns.
func total(widths []int) (sum int) {
	for _, n := range widths {
		sum += n + len(gap)
	}
	return sum - len(gap)
}

// fit returns column widths that fit a terminal of the given width, by narrowing the widest columns. It returns nil if
// the table doesn't fit even then.
func (t *table) fit(columns int) []int {
	widths := t.widths()
	for total(widths) > columns {
		widest := 0
		for i, n := range widths {
			if n >= widths[widest] {
				widest = i
			}
		}
		if widths[widest] <= minColumnWidth {
			return nil
		}
		widths[widest]--
	}
	return widths
}

// transposed returns the table with rows and columns swapped.
func (t *table) transposed() *table {
	names := t.names()
	out := newTable(names[0])
	for _, row := range t.rows {
		out.header = append(out.header, row[0])
	}
	for i, name := range names[1:] {
		line := []string{name}
		for _, row := range t.rows {
			line = append(line, row[i+1])
		}
		out.rows = append(out.rows, line)
	}
	return out
}

// wrap breaks a cell into lines of at most so many columns, at spaces if there are some.
func wrap(cell string, columns int) (lines []string) {
	for {
		// The line ends at the byte offset at. space is the offset after its last space.
		var at, space, used int
		escaped := false // within an escape sequence, which takes no columns and ends with 'm'
	scan:
		for i, r := range cell {
			switch {
			case r == '\x1b':
				escaped = true
			case escaped:
				escaped = r != 'm'
			default:
				used += cellWidth(string(r))
				if used > columns {
					break scan
				}
			}
			at = i + len(string(r))
			if r == ' ' {
				space = at
			}
		}
		if at == len(cell) {
			break
		}
		if cell[at] == ' ' { // the last word ends exactly at the limit
			space = at
		}
		// Break at the last space, unless that would leave half of the line empty. Then cut the long word instead.
		if space > at/2 {
			at = space
		}
		if at == 0 {
			break // not even one character fits
		}
		lines = append(lines, strings.TrimRight(cell[:at], " "))
		cell = strings.TrimLeft(cell[at:], " ")
	}
	return append(lines, cell)
}
