package markup

import (
	"regexp"
	"strings"
)

// This file helps the readers of other formats to write Markdown.

// MaxIndents is how deeply lists and quotations are nested in Markdown. Deeper ones are flattened, because each level
// indents all lines inside it again.
const MaxIndents = 8

// OneLine replaces each run of white space with one space, and trims the text.
func OneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

var blockMarkup = regexp.MustCompile("^(#+(\\s|$)|[-=]+$|```|~~~|<[A-Za-z/!?])")

// IsBlockMarkup reports whether Markdown takes a line for a heading or its underline, a code fence or HTML.
func IsBlockMarkup(line string) bool { return blockMarkup.MatchString(line) }

// Literal escapes the lines of plain text that Markdown would take for a heading, code or HTML. It drops blank lines.
func Literal(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		if out.Len() > 0 {
			out.WriteByte('\n')
		}
		if IsBlockMarkup(line) {
			out.WriteByte('\\')
		}
		out.WriteString(line)
	}
	return out.String()
}

// FenceFor returns a code fence that doesn't occur in the code. It gives up at ten backticks.
func FenceFor(code string) string {
	const longest = 10
	fence := "```"
	for len(fence) < longest && strings.Contains(code, fence) {
		fence += "`"
	}
	return fence
}

var markdownNumber = regexp.MustCompile(`^\d{1,9}[.)]$`)

// IsListMarker reports whether a label begins an item in Markdown. Others, such as 1.2 and (a), follow a dash.
func IsListMarker(label string) bool { return markdownNumber.MatchString(label) }
