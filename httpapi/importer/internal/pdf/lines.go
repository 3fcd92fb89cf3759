package pdf

import (
	"bufio"
	"bytes"
	"errors"
	"html"
	"io"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/importer/internal/limit"
	"github.com/snipdb/snipdb/httpapi/importer/internal/markup"
)

// This file reads what "pdftotext -bbox-layout" writes: pages, their flows of blocks of lines in reading order, and the
// words of each line with their positions. Its plain text would have no positions, and lacks every hyphen at the end of
// a line.

// box is a rectangle on a page, in points from the top left.
type box struct{ left, top, right, bottom float64 }

func (b box) width() float64  { return b.right - b.left }
func (b box) height() float64 { return b.bottom - b.top }
func (b box) middle() float64 { return (b.top + b.bottom) / 2 }

func (b box) union(o box) box {
	return box{min(b.left, o.left), min(b.top, o.top), max(b.right, o.right), max(b.bottom, o.bottom)}
}

// overlapsInWidth reports whether one box is above the other, at least in part.
func (b box) overlapsInWidth(o box) bool { return b.left < o.right && o.left < b.right }

// pdfLine is a line of text, or a part of one that a wide gap sets off.
type pdfLine struct {
	box
	// text is what the layout is inferred from. marked is what is stored: it also has the marks of struck-out text.
	text, marked string
	flow, block  int
	table        *pdfTable // that it is in, or nil
}

// strikeMark stands before and after struck-out text.
const strikeMark = "~~"

// layoutReader turns the output of pdftotext into text, page by page.
type layoutReader struct {
	head  strings.Builder // with the title and the author, as HTML
	pages []string
	left  int // bytes
	// struck has the struck-out text of each page. It may end before the last page.
	struck []struckLines

	lines       []*pdfLine // of the current page
	flow, block int
	// words and markedWords become text and marked of the current line.
	words, markedWords markup.InlineText
	endsStruck         bool // the last character so far is struck out
	// last is the line's last word, and level its last one that is neither raised nor lowered.
	word, last, level box
}

// maxLayoutToken bounds a word or a title in the output of pdftotext, in bytes.
const maxLayoutToken = 1 << 20

func (l *layoutReader) read(r io.Reader) error {
	s := bufio.NewScanner(r)
	s.Buffer(nil, maxLayoutToken)
	s.Split(func(data []byte, _ bool) (int, []byte, error) { // a text, and the tag after it
		if end := bytes.IndexByte(data, '>'); end >= 0 {
			return end + 1, data[:end+1], nil
		}
		return 0, nil, nil
	})
	for s.Scan() && !strings.HasSuffix(s.Text(), "<body>") {
		if l.head.Len() < maxLayoutToken {
			l.head.Write(s.Bytes())
		}
	}
	for s.Scan() {
		text, tag, _ := strings.Cut(s.Text(), "<")
		switch name, attributes, _ := strings.Cut(strings.TrimSuffix(tag, ">"), " "); name {
		case "flow":
			l.flow++
		case "block":
			l.block++
		case "line":
			l.lines = append(l.lines, &pdfLine{box: parseBox(attributes), flow: l.flow, block: l.block})
			l.words, l.left = markup.InlineText{}, l.left-1
			l.markedWords = markup.InlineText{}
		case "word":
			l.word = parseBox(attributes)
		case "/word":
			l.addWord(html.UnescapeString(text))
		case "/line":
			l.endLine()
		case "/page":
			l.pages, l.lines, l.left = append(l.pages, pageText(l.lines)), nil, l.left-1
		}
		if l.left < 0 {
			return limit.ErrTooMuchText
		}
		if len(l.lines)+l.words.Len() > limit.MaxElements {
			return limit.ErrElements
		}
	}
	if errors.Is(s.Err(), bufio.ErrTooLong) {
		return limit.ErrTooMuchText
	}
	return s.Err()
}

// parseBox reads `xMin="1.5" yMin="2" xMax="3" yMax="4"`.
func parseBox(attributes string) box {
	var n [4]float64
	for i := range n {
		var number string
		_, attributes, _ = strings.Cut(attributes, `"`)
		number, attributes, _ = strings.Cut(attributes, `"`)
		if v, err := strconv.ParseFloat(number, 64); err == nil && !math.IsNaN(v) && !math.IsInf(v, 0) {
			n[i] = v
		}
	}
	return box{n[0], n[1], n[2], n[3]}
}

// addWord appends a word to the line. pdftotext also ends a word where its font changes, so only a gap is a space.
func (l *layoutReader) addWord(text string) {
	const (
		space  = 0.1  // of the height of a word, at least
		shared = 0.87 // of the width of a word, by which those of an upright line overlap
		touch  = 0.1  // points
	)
	text = strings.Map(func(r rune) rune {
		if r < ' ' {
			return -1
		}
		return r
	}, text)
	l.left -= len(text) + 1
	w, format := l.word, markup.RunFormat{}
	gap := ""
	if l.words.Len() > 0 {
		across, down := max(w.left-l.last.right, l.last.left-w.right), max(w.top-l.last.bottom, l.last.top-w.bottom)
		apart := across > space*min(w.height(), l.last.height())
		if down > across && across < -min(w.width(), l.last.width())*shared && down > -touch { // the line is upright
			apart = down > space*min(w.width(), l.last.width())
		} else if !apart {
			format.Baseline = scriptBaseline(w, l.level)
		}
		if apart {
			gap = " "
		}
	}
	if l.last = w; format.Baseline == markup.OnBaseline {
		l.level = w
	}
	l.words.Add(gap+text, format)
	l.addMarkedWord(gap, text, format)
}

// addMarkedWord appends a word to markedWords, after a gap that is a space or "". A part of the word may be struck out:
// pdftotext makes one word of a number and its replacement.
func (l *layoutReader) addMarkedWord(gap, text string, format markup.RunFormat) {
	var struck []bool
	if page := len(l.pages); page < len(l.struck) {
		struck = l.struck[page].struckCharacters(l.word, utf8.RuneCountInString(text))
	}
	if len(struck) == 0 {
		l.markedWords.Add(gap+text, format)
		l.endsStruck = false
		return
	}
	format.Struck = l.endsStruck && struck[0] // one pair of marks encloses several words
	l.markedWords.Add(gap, format)
	for i, r := range []rune(text) {
		format.Struck = struck[i]
		l.markedWords.Add(string(r), format)
	}
	l.endsStruck = format.Struck
}

func (l *layoutReader) endLine() {
	if last := len(l.lines) - 1; last >= 0 {
		l.lines[last].marked = strings.TrimSpace(l.markedWords.String())
		if l.lines[last].text = strings.TrimSpace(l.words.String()); l.lines[last].text == "" {
			l.lines = l.lines[:last]
		}
	}
}

// softBreak stands between two lines of a block or a cell until joinDividedWords has seen it.
const softBreak = "\v"

// pageText returns the lines of a page in reading order, with an empty line between its flows. A table stands where its
// first line would.
func pageText(lines []*pdfLine) string {
	lines = joinCurrencies(joinMarks(lines))
	findTables(lines, 0)
	var out strings.Builder
	var last *pdfLine
	for _, line := range lines {
		switch {
		case line.table != nil && line.table.text == "":
			continue
		case last == nil:
		case line.table != nil, last.table != nil, line.flow != last.flow:
			out.WriteString("\n\n")
		case line.block == last.block && endsWithHyphen(last.text):
			out.WriteString(softBreak)
		default:
			out.WriteString("\n")
		}
		if last = line; line.table == nil {
			out.WriteString(line.marked)
		} else {
			out.WriteString(line.table.text)
			line.table.text = ""
		}
	}
	return out.String()
}

// isRightToLeft reports whether a character is of a script that pdftotext puts into reading order only in plain text.
func isRightToLeft(r rune) bool {
	return r >= 0x590 && unicode.In(r, unicode.Hebrew, unicode.Arabic, unicode.Syriac, unicode.Thaana, unicode.Nko)
}

func firstRune(text string) rune {
	r, _ := utf8.DecodeRuneInString(text)
	return r
}

func lastRune(text string) rune {
	r, _ := utf8.DecodeLastRuneInString(text)
	return r
}
