package office

import (
	"cmp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// officeWriter collects the Markdown of a file that is one document.
type officeWriter struct {
	*Container
	text strings.Builder
	list []listIndent // the items that enclose the next one, if the last block is an item of a list
	made int          // see spend
}

// listIndent says by how many spaces the items below an item are indented.
type listIndent struct{ level, spaces int }

// officeBlock is a paragraph or table of Word or PowerPoint.
type officeBlock struct {
	text    string
	label   string // the number or check box that the program puts before the text
	heading int    // its level; 0 for other text
	item    bool
	level   int        // of an item, from 0
	rows    [][]string // of a table, which has no text
}

// spend counts bytes of text as they are made, and reports whether the reader may go on. Numbers, links and merged
// cells repeat a text, so a small file can make much of it before any is written.
func (w *officeWriter) spend(bytes int) bool {
	w.made += bytes
	if w.made > limit.MaxMade {
		w.err = cmp.Or(w.err, limit.ErrTooMuchText)
	}
	return w.err == nil
}

// block appends a block of Markdown.
func (w *officeWriter) block(text string) {
	if text != "" {
		w.write("\n" + strings.TrimRight(text, "\n"))
		w.list = nil
	}
}

func (w *officeWriter) write(line string) {
	if w.text.Len()+len(line) > limit.MaxTextFile {
		w.err = cmp.Or(w.err, limit.ErrTooMuchText)
		return
	}
	w.text.WriteString(line + "\n")
}

// maxHeading is the deepest level of headings in Markdown.
const maxHeading = 6

func (w *officeWriter) heading(level int, text string) {
	text = markup.OneLine(text)
	if text != "" {
		w.block(strings.Repeat("#", min(level, maxHeading)) + " " + text)
	}
}

// item appends an item of a list. Markdown nests it under an outer item only if it is indented as far as that item's
// text, so the indentation depends on the outer markers, and not on the level alone.
func (w *officeWriter) item(b officeBlock) {
	text := b.line()
	if text == "" {
		return
	}
	marker := "-"
	if markup.IsListMarker(b.label) {
		marker = b.label
		text = markup.OneLine(b.text)
	}
	if len(w.list) == 0 {
		w.write("") // a blank line before the list
	}
	level := min(b.level, markup.MaxIndents)
	spaces := 0
	w.list = slices.DeleteFunc(w.list, func(outer listIndent) bool { return outer.level >= level })
	if len(w.list) > 0 {
		spaces = w.list[len(w.list)-1].spaces
	}
	w.write(strings.Repeat(" ", spaces) + strings.TrimSpace(marker+" "+text))
	w.list = append(w.list, listIndent{level, spaces + len(marker) + 1})
}

// add appends blocks.
func (w *officeWriter) add(blocks []officeBlock) {
	for _, b := range blocks {
		switch {
		case b.rows != nil:
			w.block(tabular.Markdown(b.rows))
		case b.heading > 0:
			w.heading(b.heading, b.line())
		case b.item:
			w.item(b)
		default:
			w.block(markup.Literal(b.text))
		}
	}
}

// line returns a block as one line, for places that can't have blocks.
func (b officeBlock) line() string {
	return markup.OneLine(b.label + " " + b.text + tabular.Line(b.rows))
}

func lineOfBlocks(blocks []officeBlock) string {
	lines := make([]string, len(blocks))
	for i, b := range blocks {
		lines[i] = b.line()
	}
	return markup.OneLine(strings.Join(lines, " "))
}

// mergedCell returns the text of a cell that is merged with the one above it. rows are those before its own.
func (w *officeWriter) mergedCell(rows [][]string, column int) string {
	if len(rows) == 0 || column >= len(rows[len(rows)-1]) {
		return ""
	}
	if text := rows[len(rows)-1][column]; len(text) <= tabular.MaxMergedCell && w.spend(len(text)) {
		return text
	}
	return ""
}

// address returns the URL for the format of a run, or "" if it is too long to be kept.
func (w *officeWriter) address(url string) string {
	if len(url) > markup.MaxLink || !w.spend(len(url)) {
		return ""
	}
	return url
}

// bulletLabel returns a bullet if it says something about its item, as a check box or a tick does, or else "".
func bulletLabel(font, bullet string) string {
	// These boxes have a shadow. They are among the standard bullets of Office, and nobody ticks them.
	if strings.EqualFold(font, "Wingdings") && strings.ContainsAny(bullet, "pqr\uf070\uf071\uf072") {
		return ""
	}
	bullet = markup.Typed(markup.FromSymbolFont(font, bullet))
	if slices.Contains([]string{markup.CheckBox(true), markup.CheckBox(false), "✓", "✔", "✗", "✘"}, bullet) {
		return bullet
	}
	return ""
}

// finish returns the document. title is the one that its text shows, which is preferred to that of its properties.
func (w *officeWriter) finish(title string) (markup.Document, error) {
	doc := w.document(w.text.String(), coreProperties)
	doc.Title = cmp.Or(markup.OneLine(title), doc.Title)
	return doc, w.err
}
