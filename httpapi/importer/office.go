package importer

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

// hiddenText names the hidden passages and shapes of Word and PowerPoint in Source.LeftOut.
const hiddenText = "hidden texts"

// officeWriter collects the Markdown of a file that is one document.
type officeWriter struct {
	*container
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

// cellBytes is what an empty cell counts for in spend: its size in memory.
const cellBytes = 16

// maxMade is how many bytes spend allows. It counts the text of a cell or a note more than once.
const maxMade = 2 * maxTextFile

// spend counts bytes of text as they are made, and reports whether the reader may go on. Numbers, links and merged
// cells repeat a text, so a small file can make much of it before any is written.
func (w *officeWriter) spend(bytes int) bool {
	if w.made += bytes; w.made > maxMade {
		w.err = cmp.Or(w.err, errTooMuchText)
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
	if w.text.Len()+len(line) > maxTextFile {
		w.err = cmp.Or(w.err, errTooMuchText)
		return
	}
	w.text.WriteString(line + "\n")
}

// maxHeading is the deepest level of headings in Markdown.
const maxHeading = 6

func (w *officeWriter) heading(level int, text string) {
	if text = oneLine(text); text != "" {
		w.block(strings.Repeat("#", min(level, maxHeading)) + " " + text)
	}
}

// markdownNumber matches the labels that begin an item in Markdown. Others, such as 1.2 and (a), follow a dash.
var markdownNumber = regexp.MustCompile(`^\d{1,9}[.)]$`)

func (w *officeWriter) item(b officeBlock) {
	marker, text := "-", b.line()
	if text == "" {
		return
	}
	if markdownNumber.MatchString(b.label) {
		marker, text = b.label, oneLine(b.text)
	}
	if len(w.list) == 0 {
		w.write("")
	}
	level, spaces := min(b.level, maxIndents), 0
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
			w.block(tableOfRows(b.rows))
		case b.heading > 0:
			w.heading(b.heading, b.line())
		case b.item:
			w.item(b)
		default:
			w.block(literal(b.text))
		}
	}
}

// line returns a block as one line, for places that can't have blocks. A table becomes "a, b; c, d".
func (b officeBlock) line() string {
	var rows []string
	for _, row := range b.rows {
		if filled(row) > 0 {
			rows = append(rows, strings.TrimRight(strings.Join(row, ", "), ", "))
		}
	}
	return oneLine(b.label + " " + b.text + strings.Join(rows, "; "))
}

func lineOfBlocks(blocks []officeBlock) string {
	lines := make([]string, len(blocks))
	for i, b := range blocks {
		lines[i] = b.line()
	}
	return oneLine(strings.Join(lines, " "))
}

// tableOfRows returns a table in Markdown. Its header is as wide as the widest row, so that no cell is outside it.
func tableOfRows(rows [][]string) string {
	var table markdownTable
	width := 0
	for _, row := range rows {
		width = max(width, len(row))
	}
	for _, row := range rows {
		if filled(row) == 0 {
			continue
		}
		for at := range max(len(row), width) {
			if at < len(row) {
				table.cell(row[at])
			} else {
				table.cell("")
			}
		}
		table.endRow()
		width = 0
	}
	return table.String()
}

// maxMergedCell is the length of the longest merged cell that is repeated in each of its rows, in bytes. A longer one
// would leave the row's own cells no room in a snippet.
const maxMergedCell = DefaultTarget

// mergedCell returns the text of a cell that is merged with the one above it. rows are those before its own.
func (w *officeWriter) mergedCell(rows [][]string, column int) string {
	if len(rows) == 0 || column >= len(rows[len(rows)-1]) {
		return ""
	}
	if text := rows[len(rows)-1][column]; len(text) <= maxMergedCell && w.spend(len(text)) {
		return text
	}
	return ""
}

// address returns the URL for the format of a run, or "" if it is too long to be kept.
func (w *officeWriter) address(url string) string {
	if len(url) > maxLink || !w.spend(len(url)) {
		return ""
	}
	return url
}

var hyphens = strings.NewReplacer("\u00ad", "", "\u2011", "-")

// typed returns the characters of a run without soft hyphens, and with plain hyphens and check boxes.
func typed(text string) string { return boxes.Replace(hyphens.Replace(text)) }

// bulletLabel returns a bullet if it says something about its item, as a check box or a tick does, or else "".
func bulletLabel(font, bullet string) string {
	// These boxes have a shadow. They are among the standard bullets of Office, and nobody ticks them.
	if strings.EqualFold(font, "Wingdings") && strings.ContainsAny(bullet, "pqr\uf070\uf071\uf072") {
		return ""
	}
	bullet = typed(fromSymbolFont(font, bullet))
	if slices.Contains([]string{checkBox(true), checkBox(false), "✓", "✔", "✗", "✘"}, bullet) {
		return bullet
	}
	return ""
}

// finish yields the document.
func (w *officeWriter) finish(format, title string, yield func(record) bool) error {
	property, f := w.properties(coreProperties)
	if w.err == nil {
		yield(w.in.textRecord(format, cmp.Or(oneLine(title), property, path.Base(w.in.path)), w.text.String(), f))
	}
	return w.err
}
