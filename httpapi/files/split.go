package files

import "github.com/snipdb/snipdb/httpapi/files/internal/split"

// DefaultTarget is the target size of snippets in bytes.
const DefaultTarget = split.DefaultTarget

// SplitOptions say how large snippets are.
type SplitOptions struct {
	// Target is the size of a snippet in bytes; 0 means DefaultTarget. No snippet has more than twice as many.
	Target int
	// Window is how many tokens the collection's model reads; 0 means that there is no limit. Tokens are estimated.
	Window int
	// Title is the document's title. The model reads it before each snippet, so it takes a part of the window.
	Title string
}

// SplitText splits Markdown or plain text into snippets that can be understood alone:
//
//   - A heading begins a snippet, and each snippet begins with the path of its headings: "## Backups > Restore".
//     A heading that is such a path already stays as it is, so that splitting a text again adds nothing.
//   - No snippet is only a heading.
//   - Paragraphs, lists, tables and code stay whole if they fit. Otherwise they are cut at the end of a line, a
//     sentence or a word. Code is cut at an empty line, so that a comment stays with its command.
//   - Tables lose the spaces and dashes that align their columns. The parts of a table repeat its header, and a table
//     whose header is too long for that is divided by columns.
//   - Code and lists stay with the sentence that introduces them, or repeat it.
//   - Embedded pictures (data: URLs and SVG) are left out.
//
// Time and memory are linear in the length of the text.
func SplitText(text string, o SplitOptions) []string { return split.Text(text, split.Options(o)) }

// Split is SplitText without a model's window.
func Split(text string, target int) []string { return SplitText(text, SplitOptions{Target: target}) }

// CutText cuts a text into snippets of the size that SplitText makes, but adds and drops nothing: their concatenation
// is the text. It cuts before a heading, after a paragraph, or else where SplitText cuts a long paragraph.
func CutText(text string, o SplitOptions) (snippets []string) {
	return split.Cut(text, split.Options(o))
}

// Bisect cuts a text of at least two characters in two near its middle, at a line, a sentence or a word if possible.
func Bisect(text string) (first, rest string) { return split.Bisect(text) }
