package content

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file lays out hits for a person at a terminal.

// The colours are those of ripgrep.
const (
	fileStyle    = "\x1b[35m"
	lineStyle    = "\x1b[32m"
	matchStyle   = "\x1b[1;31m"
	faintStyle   = "\x1b[2m"
	headingStyle = "\x1b[1m"
	noStyle      = "\x1b[0m"
)

const (
	// passageRows is how many rows of a hit's text are shown. Most snippets of prose fit.
	passageRows = 8
	// headingRows bounds a hit's title and headings.
	headingRows = 2
	// defaultColumns is the width of a terminal that doesn't tell its own.
	defaultColumns = 80
	// margin indents everything but the first line of a hit.
	margin = "  "
)

// hitPage shows hits as a search page does.
type hitPage struct {
	columns int
	colors  bool
	owners  bool // the hits may have different owners
}

var escapeSequence = regexp.MustCompile("\x1b[^m]*m")

func (p hitPage) render(w io.Writer, hits []wire.Hit) error {
	p.columns = max(cmp.Or(p.columns, defaultColumns), display.MinColumnWidth)
	var b strings.Builder
	for i := range hits {
		b.WriteString(strings.Join(p.hit(&hits[i]), "\n") + "\n\n")
	}
	text := b.String()
	if !p.colors {
		text = escapeSequence.ReplaceAllString(text, "")
	}
	_, err := io.WriteString(w, text)
	return err
}

// hit returns the rows of one hit: where it is, its headings, and its passage.
func (p hitPage) hit(hit *wire.Hit) []string {
	source := sourceOf(hit)
	text := readSnippet(hit.Content, source.Format, hit.Line)
	words := foundWords(hit.Highlights)
	rows := closeStyles(display.Fill(p.location(hit, source), p.columns))

	headings := text.headings
	// The title leads the headings, unless the hit shows the same words already.
	title := display.OneSpace(hit.Title)
	repeatsID := title == hit.ID || title == path.Base(hit.ID)
	repeatsHeading := len(headings) > 0 && headings[0] == inlineText(title)
	redundant := repeatsID || repeatsHeading
	if title != "" && !redundant {
		headings = slices.Insert(headings, 0, title)
	}
	if len(headings) > 0 {
		all := wrapStyled(words.highlight(display.Clean(strings.Join(headings, " › ")), headingStyle),
			p.columns-2*len(margin))
		if len(all) > headingRows {
			all = all[:headingRows]
			all[headingRows-1] += " …"
		}
		for _, row := range all {
			rows = append(rows, margin+row)
		}
	}
	for _, explanation := range explanationRows(hit.Explain) {
		for _, row := range wrapStyled(faintStyle+explanation+noStyle, p.columns-len(margin)) {
			rows = append(rows, margin+row)
		}
	}
	own := p.textRows(text.lines, words)
	if len(hit.Before)+len(hit.After) == 0 {
		return append(rows, passage(own)...)
	}
	// The user has asked for the neighboring snippets in order to read continuous text, so the hit isn't shortened.
	return slices.Concat(rows, p.neighborRows(hit.Before, source), own, p.neighborRows(hit.After, source))
}

// explanationRows returns a row for each part of a hit's score, with its points. e may be nil.
func explanationRows(e *wire.Explanation) (rows []string) {
	if e == nil {
		return nil
	}
	addSide := func(name string, side *wire.Evidence) {
		if side == nil {
			return
		}
		row := fmt.Sprintf("%+.4f %s", side.Points, name)
		if side.Rank > 0 {
			row += fmt.Sprintf(", rank %d", side.Rank)
		}
		if side.Score != nil {
			row += fmt.Sprintf(", score %.3f", *side.Score)
		}
		if len(side.Words) > 0 {
			row += ": " + display.Clean(strings.Join(side.Words, " "))
		}
		rows = append(rows, row)
	}
	addSide("text", e.Text)
	addSide("vector", e.Vector)
	for _, boost := range e.Boosts {
		row := fmt.Sprintf("%+.4f %s", boost.Points, display.Clean(boost.Name))
		if boost.Factor != 0 {
			row += fmt.Sprintf(", factor %.3f", boost.Factor)
		}
		rows = append(rows, row)
	}
	return rows
}

// neighborRows returns the rows of the snippets before or after a hit. A bar in the margin distinguishes them from the
// hit's own rows.
func (p hitPage) neighborRows(neighbors []wire.Neighbor, source hitSource) (rows []string) {
	for _, neighbor := range neighbors {
		text := readSnippet(neighbor.Content, source.Format, neighbor.Line)
		for _, row := range p.textRows(text.lines, new(highlighter)) {
			rows = append(rows, faintStyle+"│ "+strings.TrimPrefix(row, margin)+noStyle)
		}
	}
	return rows
}

// location returns the first line of a hit, in pieces that must not be broken. It begins with FILE:LINE, which
// terminals and editors can open.
func (p hitPage) location(hit *wire.Hit, source hitSource) []string {
	location := []string{fileStyle + display.Clean(hit.ID) + noStyle}
	var facts []string
	switch {
	case hit.Line > 0:
		location[0] += ":" + lineStyle + strconv.Itoa(hit.Line) + noStyle
	case hit.Slide > 0:
		location = append(location, ", ", lineStyle+"slide "+strconv.Itoa(hit.Slide)+noStyle)
	case hit.Page > 0:
		location = append(location, ", ", lineStyle+"page "+strconv.Itoa(hit.Page)+noStyle)
	case hit.Index > 0:
		facts = append(facts, fmt.Sprintf("index %d ", hit.Index), "· ")
	}
	if file := cmp.Or(hit.File, source.Path); !strings.Contains(hit.ID, file) {
		facts = append(facts, "in ", display.Clean(file)+" ", "· ")
	}
	if p.owners && hit.Owner != nil {
		facts = append(facts, "owner ", display.Clean(display.Owner(hit.Owner))+" ", "· ")
	}
	facts = append(facts, fmt.Sprintf("relevance %.2f", hit.Relevance))
	if hit.Relevance < wire.WeakRelevance {
		facts = append(facts, " ", "· weak match")
	}
	facts[0] = faintStyle + facts[0]
	return slices.Concat(location, []string{display.Gap}, facts, []string{noStyle})
}

// textRows returns the rows of a text. Source code has its line numbers.
func (p hitPage) textRows(lines []textLine, words *highlighter) []string {
	digits := 0 // of the last line number, which is the widest
	for _, line := range lines {
		if line.number > 0 {
			digits = len(strconv.Itoa(line.number))
		}
	}
	var rows []string
	for _, line := range lines {
		// A line may wrap into several rows. Only the first has the line number, and the others leave that column
		// blank.
		blank := margin
		if digits > 0 {
			blank += strings.Repeat(" ", digits) + display.Gap
		}
		prefix := blank
		if line.number > 0 {
			prefix = fmt.Sprintf("%s%s%*d%s%s", margin, lineStyle, digits, line.number, noStyle, display.Gap)
		}
		text := strings.TrimLeft(line.text, " ")
		// Deeply nested code must leave room for its text.
		indent := strings.Repeat(" ", min(len(line.text)-len(text), p.columns/4))
		hanging := strings.Repeat(" ", len(listMarker.FindString(text)))
		width := max(p.columns-len(blank+indent+hanging), 2) // a character takes up to two columns
		for i, row := range wrapStyled(words.highlight(text, ""), width) {
			if i > 0 {
				prefix = blank
				row = hanging + row
			}
			rows = append(rows, strings.TrimRight(prefix+indent+row, " "))
		}
	}
	return rows
}

// passage returns the rows around the best matches.
func passage(rows []string) []string {
	from, to := bestRows(rows)
	const ellipsis = margin + faintStyle + "…" + noStyle
	var shown []string
	if from > 0 {
		shown = append(shown, ellipsis)
	}
	shown = append(shown, rows[from:to]...)
	if to < len(rows) {
		shown = append(shown, ellipsis)
	}
	return shown
}

var highlightedWord = regexp.MustCompile(regexp.QuoteMeta(matchStyle) + "[^\x1b]*")

// bestRows returns the first range of passageRows rows that has the most different highlighted words.
func bestRows(rows []string) (from, to int) {
	if len(rows) <= passageRows+1 { // the ellipsis would take a row too
		return 0, len(rows)
	}
	matches := make([][]string, len(rows))
	for i, row := range rows {
		matches[i] = highlightedWord.FindAllString(strings.ToLower(row), -1)
	}
	most := 0
	for start := range rows {
		// Apart from the text's beginning, a passage begins one row before a match.
		precedesMatch := start+1 < len(rows) && len(matches[start+1]) > 0
		if start > 0 && !precedesMatch {
			continue
		}
		words := slices.Concat(matches[start:min(start+passageRows, len(rows))]...)
		slices.Sort(words)
		if n := len(slices.Compact(words)); n > most {
			from = start
			most = n
		}
	}
	from = min(from, len(rows)-passageRows)
	if from == 1 { // the first row takes no more room than the ellipsis that would replace it
		return 0, passageRows + 1
	}
	return from, from + passageRows
}

func wrapStyled(text string, columns int) []string { return closeStyles(display.Wrap(text, columns)) }

// closeStyles makes each row begin and end its own styles, so that rows can be left out.
func closeStyles(rows []string) []string {
	open := "" // the style that is in effect at the end of the previous row
	for i, row := range rows {
		row = open + row
		open = ""
		if at := strings.LastIndexByte(row, '\x1b'); at >= 0 {
			if last := escapeSequence.FindString(row[at:]); last != noStyle {
				open = last
				row += noStyle
			}
		}
		rows[i] = row
	}
	return rows
}

// hitSource is what an import has written into the metadata of a hit.
type hitSource struct {
	Format string `json:"format"`
	// FileFormat is snippet.FileFormatField. sourceOf copies it to Format.
	FileFormat string `json:"_snipdb_format"`
	Path       string `json:"path"`
}

func sourceOf(hit *wire.Hit) (source hitSource) {
	_ = json.Unmarshal(hit.Metadata, &source) // users' fields of these names may have other types, and are skipped
	source.Format = cmp.Or(source.FileFormat, source.Format)
	return source
}

// highlighter colours the words that a search has found. The node's highlights can't be shown instead, because they
// cover only some passages, and still have their Markdown.
type highlighter struct {
	byFirstByte [256][]string // the longest first
}

var emphasized = regexp.MustCompile(`<em>([^<]+)</em>`)

func foundWords(highlights []string) *highlighter {
	var words []string
	for _, match := range emphasized.FindAllStringSubmatch(strings.Join(highlights, " "), -1) {
		words = append(words, display.Clean(html.UnescapeString(match[1])))
	}
	slices.SortFunc(words, func(a, b string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a, b)) })
	m := new(highlighter)
	for _, word := range slices.Compact(words) {
		m.byFirstByte[word[0]] = append(m.byFirstByte[word[0]], word)
	}
	return m
}

// highlight returns a clean text with the words in matchStyle, and the rest in the given style.
func (m *highlighter) highlight(text, style string) string {
	var b strings.Builder
	b.WriteString(style)
	for at := 0; at < len(text); {
		words := m.byFirstByte[text[at]]
		if i := slices.IndexFunc(words, func(word string) bool { return hasWordAt(text, at, word) }); i >= 0 {
			b.WriteString(matchStyle + words[i] + noStyle + style)
			at += len(words[i])
		} else {
			b.WriteByte(text[at])
			at++
		}
	}
	if style != "" {
		b.WriteString(noStyle)
	}
	return b.String()
}

// hasWordAt reports whether a word is at this offset, and is not just a piece of a longer one. The parts of camelCase
// are words, and so is anything in a script without case, which may have no spaces.
func hasWordAt(text string, at int, word string) bool {
	rest, ok := strings.CutPrefix(text[at:], word)
	if !ok {
		return false
	}
	continues := func(left, right string) bool {
		before, _ := utf8.DecodeLastRuneInString(left)
		after, _ := utf8.DecodeRuneInString(right)
		sameWord := unicode.In(before, unicode.Ll, unicode.Lu) && unicode.IsLower(after)
		sameNumber := unicode.IsDigit(before) && unicode.IsDigit(after)
		return sameWord || sameNumber
	}
	return !continues(text[:at], word) && !continues(word, rest)
}
