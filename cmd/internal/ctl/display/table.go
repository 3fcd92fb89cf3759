package display

import (
	"fmt"
	"io"
	"strings"
)

// Table is text in columns. A column whose name starts with '>' is right-aligned.
type Table struct {
	Header []string
	Rows   [][]Cell
}

// NewTable returns a table without rows.
func NewTable(header ...string) *Table { return &Table{Header: header} }

// Styled is a cell that is already clean and may have escape sequences. Use it only in the last
// column, because they have no width.
type Styled string

// Whole is a cell that people copy and that may have spaces, such as a document's id or a path. It stays on one line.
type Whole string

// Add appends a row.
func (t *Table) Add(values ...any) {
	row := make([]Cell, len(values))
	for i, value := range values {
		switch value := value.(type) {
		case Styled:
			row[i] = Cell{Text: string(value)}
		case Whole:
			row[i] = Cell{Text: Clean(string(value)), whole: true}
		default:
			row[i] = Cell{Text: Clean(fmt.Sprint(value))}
		}
	}
	t.Rows = append(t.Rows, row)
}

// Render writes the table so that it fits the terminal: see grid.arrange.
func (t *Table) Render(w io.Writer) error {
	headings := make([]Cell, len(t.Header))
	rightAligned := map[int]bool{}
	for i, name := range t.Header {
		headings[i].Text, rightAligned[i] = strings.CutPrefix(name, ">")
	}
	columns := TerminalWidth(w)
	all := grid{rows: append([][]Cell{headings}, t.Rows...), rightAligned: rightAligned}
	var parts []string
	for _, part := range all.arrange(columns) {
		parts = append(parts, strings.Join(part.lines(columns), "\n")+"\n")
	}
	_, err := io.WriteString(w, strings.Join(parts, "\n"))
	return err
}

// Fields returns a table with the fields of one object.
func Fields(pairs ...any) *Table {
	t := NewTable("FIELD", "VALUE")
	for i := 0; i+1 < len(pairs); i += 2 {
		t.Add(pairs[i], pairs[i+1])
	}
	return t
}
