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

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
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
	table        *pdfTable // the table that contains the line, or nil
}

// strikeMark stands before and after struck-out text.
const strikeMark = "~~"

// layoutReader turns the output of pdftotext into text, page by page.
type layoutReader struct {
	head  strings.Builder // with the title and the author, as HTML
	pages []string
	left  int // the bytes of text that may still follow; negative once there are too many
	// struck has the struck-out text of each page. It may end before the last page.
	struck []struckLines
	areas  []float64 // of each page, in square points
	// garbled has the pages with control characters inside words. They are the raw codes of a font without a map to
	// Unicode.
	garbled map[int]bool

	lines       []*pdfLine // of the current page
	area        float64
	flow, block int
	// words and markedWords become text and marked of the current line.
	words, markedWords markup.InlineText
	endsStruck         bool // the last character so far is struck out
	word               box  // of the word that is being read
	// last is the word before it, and level the line's last word that is neither raised nor lowered.
	last, level box
}

// maxLayoutToken bounds a word or a title in the output of pdftotext, in bytes.
const maxLayoutToken = 1 << 20

// read scans the tags itself. They are regular: pdftotext escapes each ">" in a text.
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
		name, attributes, _ := strings.Cut(strings.TrimSuffix(tag, ">"), " ")
		switch name {
		case "page":
			size := parseBox(attributes) // it has only a width and a height
			l.area = size.left * size.top
		case "flow":
			l.flow++
		case "block":
			l.block++
		case "line":
			l.lines = append(l.lines, &pdfLine{box: parseBox(attributes), flow: l.flow, block: l.block})
			l.words = markup.InlineText{}
			l.markedWords = markup.InlineText{}
			l.left-- // the line break
		case "word":
			l.word = parseBox(attributes)
		case "/word":
			l.addWord(html.UnescapeString(text))
		case "/line":
			l.endLine()
		case "/page":
			l.pages = append(l.pages, pageText(l.lines))
			l.areas = append(l.areas, l.area)
			l.lines = nil
			l.left-- // the form feed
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
	hasLetters := strings.ContainsFunc(text, unicode.IsLetter)
	text = strings.Map(func(r rune) rune {
		if r < ' ' { // it might be taken for softBreak or the end of a page
			if hasLetters {
				l.garbled[len(l.pages)] = true
			}
			return -1
		}
		return r
	}, text)
	l.left -= len(text) + 1
	var format markup.RunFormat
	gap := ""
	if l.words.Len() > 0 {
		apart, vertical := spacing(l.last, l.word)
		if apart {
			gap = " "
		} else if !vertical {
			format.Baseline = scriptBaseline(l.word, l.level)
		}
	}
	l.last = l.word
	if format.Baseline == markup.OnBaseline {
		l.level = l.word
	}
	l.words.Add(gap+text, format)
	l.addMarkedWord(gap, text, format)
}

// spacing reports whether there is a space between two words of a line, and whether the line runs up or down the page.
func spacing(before, word box) (apart, vertical bool) {
	const (
		minSpace   = 0.1  // of the size of the font
		minOverlap = 0.87 // of the width of a word, for those of a vertical line
		tolerance  = 0.1  // points by which words that touch may overlap
	)
	// The gaps are negative where the boxes overlap.
	horizontalGap := max(word.left-before.right, before.left-word.right)
	verticalGap := max(word.top-before.bottom, before.top-word.bottom)
	width := min(word.width(), before.width())
	stacked := horizontalGap < -width*minOverlap && verticalGap > -tolerance
	if stacked && verticalGap > horizontalGap {
		return verticalGap > minSpace*width, true
	}
	return horizontalGap > minSpace*min(word.height(), before.height()), false
}

// addMarkedWord appends a word to markedWords, after a gap that is a space or "". A part of the word may be struck out:
// pdftotext makes one word of a number and its replacement.
func (l *layoutReader) addMarkedWord(gap, text string, format markup.RunFormat) {
	var struck []bool
	if page := len(l.pages); page < len(l.struck) {
		struck = l.struck[page].struckCharacters(l.word, utf8.RuneCountInString(text))
	}
	// A dash counts as struck out only together with other text.
	if len(struck) == 0 || !l.endsStruck && onlyDashesAreStruck(text, struck) {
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

// endLine gives the current line its text, or removes it if it has none.
func (l *layoutReader) endLine() {
	if len(l.lines) == 0 {
		return
	}
	line := l.lines[len(l.lines)-1]
	line.text = strings.TrimSpace(l.words.String())
	line.marked = strings.TrimSpace(l.markedWords.String())
	if line.text == "" {
		l.lines = l.lines[:len(l.lines)-1]
	}
}

// softBreak stands between two lines of a block or a cell until joinDividedWords has seen it.
const softBreak = "\v"

// pageText returns the lines of a page in reading order, with an empty line between its flows. A table stands where its
// first line would.
func pageText(lines []*pdfLine) string {
	horizontal, sideways := byDirection(lines)
	cells := joinMarks(horizontal)
	if areLabels(sideways, cells) {
		cells = append(cells, sideways...)
	}
	findTables(joinCurrencies(cells), 0)
	var out strings.Builder
	var last *pdfLine
	for _, line := range lines {
		switch {
		case line.text == "": // it was joined to another line
			continue
		case line.table != nil && line.table.text == "": // it was written at its first line
			continue
		case last == nil:
		case line.table != nil, last.table != nil, line.flow != last.flow:
			out.WriteString("\n\n")
		case line.block == last.block && endsWithHyphen(last.text):
			out.WriteString(softBreak)
		default:
			out.WriteString("\n")
		}
		last = line
		if line.table == nil {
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
