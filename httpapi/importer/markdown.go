package importer

import (
	"regexp"
	"strings"
)

// This file helps the readers of other formats to write Markdown.

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// blockMarkup matches a line that Markdown takes for a heading or its underline, a code fence or HTML.
var blockMarkup = regexp.MustCompile("^(#+(\\s|$)|[-=]+$|```|~~~|<[A-Za-z/!?])")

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
		if blockMarkup.MatchString(line) {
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

// maxColumnSpan bounds the columns that one cell covers. A cell that claims more means "the whole width".
const maxColumnSpan = 32

// markdownTable writes a table, cell by cell. Its first row that isn't empty is the header. Rows are not padded to
// the same width.
type markdownTable struct {
	text strings.Builder
	row  []string
}

func (t *markdownTable) cell(text string) {
	t.row = append(t.row, strings.ReplaceAll(oneLine(text), "|", `\|`))
}

func (t *markdownTable) endRow() {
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
