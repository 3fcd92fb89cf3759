package importer

import (
	"strings"
)

// This file helps the readers of other formats to write Markdown.

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// literal returns lines of plain text in a form that Markdown takes for no heading, code or HTML.
func literal(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if out.Len() > 0 {
			out.WriteByte('\n')
		}
		if strings.HasPrefix(strings.TrimLeft(line, "#"), " ") || strings.Trim(line, "-=") == "" ||
			strings.HasPrefix(line, "```") || strings.HasPrefix(line, "~~~") || line[0] == '<' {
			out.WriteByte('\\')
		}
		out.WriteString(line)
	}
	return out.String()
}

// fenceFor returns a fence for code that the code doesn't contain.
func fenceFor(code string) string {
	const longest = 10
	fence := "```"
	for len(fence) < longest && strings.Contains(code, fence) {
		fence += "`"
	}
	return fence
}

const (
	// maxColumnSpan bounds the columns that one cell covers. A cell that claims more means "the whole width".
	maxColumnSpan = 32
	// maxRepeatedCell is the length of the longest cell that is repeated in each row that it covers, in bytes.
	maxRepeatedCell = 100
)

// markdownTable writes a table, cell by cell. Its first row that isn't empty is the header. Rows are not padded to
// the same width.
type markdownTable struct {
	text  strings.Builder
	row   []string
	above []spanningCell // by column
}

// spanningCell is a cell that covers so many more rows.
type spanningCell struct {
	text string
	rows int
}

// cell adds a cell that covers so many columns and rows; 0 counts as 1.
func (t *markdownTable) cell(text string, columns, rows int) {
	t.skipCovered()
	text = strings.ReplaceAll(oneLine(text), "|", `\|`)
	for range min(max(columns, 1), maxColumnSpan) {
		if at := len(t.row); rows > 1 {
			t.above = append(t.above, make([]spanningCell, max(at+1-len(t.above), 0))...)
			t.above[at].rows = rows - 1
			if t.above[at].text = ""; len(text) <= maxRepeatedCell {
				t.above[at].text = text
			}
		}
		t.row, text = append(t.row, text), ""
	}
}

// skipCovered repeats the cells of earlier rows that cover the next columns.
func (t *markdownTable) skipCovered() {
	for at := len(t.row); at < len(t.above) && t.above[at].rows > 0; at++ {
		t.above[at].rows--
		t.row = append(t.row, t.above[at].text)
	}
}

func (t *markdownTable) endRow() {
	t.skipCovered()
	header := t.text.Len() == 0
	if filled(t.row) > 0 || len(t.row) > maxColumnSpan { // a wide empty row must count towards size
		t.text.WriteString("| " + strings.Join(t.row, " | ") + " |\n")
		if header {
			t.text.WriteString(strings.Repeat("|-", len(t.row)) + "|\n")
		}
	}
	t.row = t.row[:0]
}

// size returns about how many bytes the table has so far.
func (t *markdownTable) size() int { return t.text.Len() + len(" | ")*len(t.row) }

func (t *markdownTable) String() string { return t.text.String() }
