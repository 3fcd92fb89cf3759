package tabular

import (
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/split"
)

// MaxColumnSpan bounds the columns that one cell covers. A cell that claims more means "the whole width".
const MaxColumnSpan = 32

// Writer writes a table, cell by cell. Its first row that isn't empty is the header. Rows are not padded to
// the same width.
type Writer struct {
	text strings.Builder
	row  []string
}

// Cell appends a cell to the current row.
func (t *Writer) Cell(text string) {
	t.row = append(t.row, strings.ReplaceAll(markup.OneLine(text), "|", `\|`))
}

// ExtendCell appends a text, as it is, to the last cell of the current row.
func (t *Writer) ExtendCell(text string) { t.row[len(t.row)-1] += text }

// EndRow writes the current row.
func (t *Writer) EndRow() {
	header := t.text.Len() == 0
	if Filled(t.row) > 0 || len(t.row) > MaxColumnSpan { // a wide empty row must count towards Size
		t.text.WriteString("| " + strings.Join(t.row, " | ") + " |\n")
		if header {
			t.text.WriteString(strings.Repeat("|-", len(t.row)) + "|\n")
		}
	}
	t.row = t.row[:0]
}

// Size returns about how many bytes the table has so far.
func (t *Writer) Size() int { return t.text.Len() + len(" | ")*len(t.row) }

func (t *Writer) String() string { return t.text.String() }

// Markdown returns a table in Markdown. Its header is as wide as the widest row, so that no cell is outside it.
func Markdown(rows [][]string) string {
	var table Writer
	width := 0
	for _, row := range rows {
		width = max(width, len(row))
	}
	for _, row := range rows {
		if Filled(row) == 0 {
			continue
		}
		for at := range max(len(row), width) {
			if at < len(row) {
				table.Cell(row[at])
			} else {
				table.Cell("")
			}
		}
		table.EndRow()
		width = 0 // only the header is padded
	}
	return table.String()
}

// MaxMergedCell is the length of the longest merged cell that is repeated in each of its rows, in bytes. A longer one
// would leave the row's own cells no room in a snippet.
const MaxMergedCell = split.DefaultTarget

// Line returns a table as "a, b; c, d", for places that can't have one.
func Line(rows [][]string) string {
	var lines []string
	for _, row := range rows {
		if Filled(row) > 0 {
			lines = append(lines, strings.TrimRight(strings.Join(row, ", "), ", "))
		}
	}
	return markup.OneLine(strings.Join(lines, "; "))
}
