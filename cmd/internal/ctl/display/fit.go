package display

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/term"
	"golang.org/x/text/width"
)

// This file fits tables and texts to the terminal. People copy addresses, ids, tokens and paths from there, so a table
// never breaks a word, nor a cell of type Whole. One that is wider than the terminal is left to the terminal, whose own
// wrapping adds no line break to what is copied.

// Gap is between the columns of a table.
const Gap = "  "

// MinColumnWidth is how narrow a column may get when its cells are wrapped.
const MinColumnWidth = 12

// maxOverflowingColumns is how many columns may be too narrow for their words. Each can add a line to every row.
const maxOverflowingColumns = 2

// TerminalWidth returns the width of the terminal, or else $COLUMNS. It returns 0 if there is no limit, as in a pipe,
// where programs expect one line per row.
func TerminalWidth(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if columns, _, err := term.GetSize(int(f.Fd())); err == nil {
			return columns
		}
	}
	columns, _ := strconv.Atoi(os.Getenv("COLUMNS"))
	return columns
}

// CellWidth returns how many columns a cell takes. Escape sequences take none, and Chinese characters two.
func CellWidth(cell string) (n int) {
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

// pieces divides a text where a line may end: after a space, between the members of a JSON object or list, and after
// each character of Chinese and the like, which have no spaces. A word with a slash is a path in any script.
func pieces(text string) (all []string) {
	for word := range strings.SplitAfterSeq(text, " ") {
		isPath := strings.Contains(word, "/")
		start := 0
		for i, r := range word {
			end := i + len(string(r))
			endsMember := r == ',' && strings.HasPrefix(word[end:], `"`)
			isWide := !isPath && CellWidth(string(r)) > 1
			if endsMember || isWide {
				all = append(all, word[start:end])
				start = end
			}
		}
		all = append(all, word[start:])
	}
	return all
}

// Fill puts as many pieces on each line as fit. A piece that is too wide has a line of its own.
func Fill(pieces []string, columns int) (lines []string) {
	first := 0 // of the pieces on the current line
	used := 0
	lineUpTo := func(end int) string { return strings.TrimRight(strings.Join(pieces[first:end], ""), " ") }
	for i, piece := range pieces {
		needed := CellWidth(strings.TrimRight(piece, " ")) // spaces at the end of a line are dropped
		if used > 0 && needed > 0 && used+needed > columns {
			lines = append(lines, lineUpTo(i))
			first = i
			used = 0
		}
		used += CellWidth(piece)
	}
	return append(lines, lineUpTo(len(pieces)))
}

// Wrap breaks a text into lines of at most so many columns. It cuts only words that are wider than a whole line.
func Wrap(text string, columns int) []string {
	var fitting []string
	for _, piece := range pieces(text) {
		if CellWidth(strings.TrimRight(piece, " ")) <= columns {
			fitting = append(fitting, piece)
		} else {
			fitting = append(fitting, characterOrStyle.FindAllString(piece, -1)...)
		}
	}
	return Fill(fitting, columns)
}

// characterOrStyle matches one character, with the escape sequences before it, or those at the end of a text.
var characterOrStyle = regexp.MustCompile("(?s)(?:\x1b[^m]*m)*[^\x1b]|(?:\x1b[^m]*m)+")

// Cell is one value of a table.
type Cell struct {
	Text  string
	whole bool // not even broken at spaces
}

func (c Cell) pieces() []string {
	if c.whole {
		return []string{c.Text}
	}
	return pieces(c.Text)
}

// grid is a table, or a part of it, as it is printed. Its first row has the headings.
type grid struct {
	rows         [][]Cell
	rightAligned map[int]bool // by column
}

// arrange returns the grids that show a table best in so many columns; 0 is no limit. If wrapping the cells isn't
// enough, each row becomes a column, or a long value takes a line of its own, as a device's name does in df. The last
// resort is to show a few rows at a time, as columns.
func (g grid) arrange(columns int) []grid {
	headings, records := g.rows[0], g.rows[1:]
	if columns == 0 || len(records) == 0 || g.fits(columns, 0) {
		return []grid{g}
	}
	isWide := len(headings) > len(g.rows)
	if all := sideBySide(headings, records); isWide && all.fits(columns, 0) {
		return []grid{all}
	}
	// With two columns, there is nothing to gain by showing each row by itself.
	if len(headings) <= 2 || g.fits(columns, maxOverflowingColumns) {
		return []grid{g}
	}
	var parts []grid
	for len(records) > 0 {
		count := 1
		for count < len(records) && sideBySide(headings, records[:count+1]).fits(columns, 0) {
			count++
		}
		parts = append(parts, sideBySide(headings, records[:count]))
		records = records[count:]
	}
	return parts
}

// sideBySide returns a grid with the headings in the first column, and a column for each record.
func sideBySide(headings []Cell, records [][]Cell) grid {
	var g grid
	for i, heading := range headings {
		row := []Cell{heading}
		for _, record := range records {
			row = append(row, record[i])
		}
		g.rows = append(g.rows, row)
	}
	return g
}

// measure returns the width of each column without wrapping, and the least width at which no piece overflows.
func (g grid) measure() (natural, least []int) {
	natural = make([]int, len(g.rows[0]))
	least = make([]int, len(g.rows[0]))
	for _, row := range g.rows {
		for i, c := range row {
			natural[i] = max(natural[i], CellWidth(c.Text))
			least[i] = max(least[i], min(natural[i], MinColumnWidth))
			for _, piece := range c.pieces() {
				least[i] = max(least[i], CellWidth(strings.TrimRight(piece, " ")))
			}
		}
	}
	return natural, least
}

// total returns the width of a table with these columns.
func total(widths []int) (sum int) {
	for _, n := range widths {
		sum += n + len(Gap)
	}
	return sum - len(Gap)
}

// allowOverflow lowers the least widths of up to so many columns, the widest first, until their total fits.
func allowOverflow(least []int, columns, overflowing int) {
	for ; overflowing > 0 && total(least) > columns; overflowing-- {
		widest := slices.Index(least, slices.Max(least))
		least[widest] = min(least[widest], MinColumnWidth)
	}
}

// fits reports whether the grid fits the terminal if the pieces of so many columns may overflow.
func (g grid) fits(columns, overflowing int) bool {
	_, least := g.measure()
	allowOverflow(least, columns, overflowing)
	return total(least) <= columns
}

// widths returns the width of each column. It narrows the widest ones until the grid fits, as far as that is possible.
func (g grid) widths(columns int) []int {
	widths, least := g.measure()
	if columns == 0 {
		return widths
	}
	allowOverflow(least, columns, maxOverflowingColumns)
	for total(widths) > columns {
		widest := -1
		for i, n := range widths {
			if n > least[i] && (widest < 0 || n >= widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}
	return widths
}

// lines returns the grid as text.
func (g grid) lines(columns int) (lines []string) {
	widths := g.widths(columns)
	for _, row := range g.rows {
		wrapped := make([][]string, len(row))
		height := 0
		for i, c := range row {
			wrapped[i] = Fill(c.pieces(), widths[i])
			height = max(height, len(wrapped[i]))
		}
		for at := range height {
			texts := make([]string, len(row))
			for i := range row {
				if at < len(wrapped[i]) {
					texts[i] = wrapped[i][at]
				}
			}
			lines = append(lines, g.align(texts, widths, columns)...)
		}
	}
	return lines
}

// align puts each text into its column. That takes several lines if a text overflows: those after it move to the next
// line, and so does the text itself if it would pass the terminal's edge.
func (g grid) align(texts []string, widths []int, columns int) (lines []string) {
	line := ""
	for i, text := range texts {
		if text == "" {
			continue
		}
		start := total(widths[:i]) + len(Gap)
		if g.rightAligned[i] {
			start += max(0, widths[i]-CellWidth(text))
		}
		if columns > 0 {
			start = max(0, min(start, columns-CellWidth(text)))
		}
		if line != "" && CellWidth(line)+len(Gap) > start {
			lines = append(lines, line)
			line = ""
		}
		line += strings.Repeat(" ", start-CellWidth(line)) + text
	}
	return append(lines, line)
}
