package pdf

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file joins what pdftotext makes a line of its own, although it belongs to the text beside it.

// scriptBaseline returns where a word stands that touches the word before it.
func scriptBaseline(word, before box) markup.Baseline {
	const ( // in heights of the word before
		smaller = 0.87 // an exponent or index, at most
		lifted  = 0.1  // the middle of an exponent, at least
		sunk    = 0.04 // the baseline of an index, at least
		descent = 0.22 // the part of a usual font that is below its baseline
	)
	switch h := before.height(); {
	case word.height() >= smaller*h || word.height() <= h/2: // the latter follows a drop cap
	case word.middle() < before.middle()-lifted*h:
		return markup.Raised
	case word.bottom-descent*word.height() > before.bottom-descent*h+sunk*h:
		return markup.Lowered
	}
	return markup.OnBaseline
}

// pieceOfWord matches what pdftotext makes of a slanted label, whose letters rise like exponents.
var pieceOfWord = lazy.Regexp(`^\p{Ll}{2,3}$`)

// joinMarks appends exponents, indexes and the marks of notes to the lines whose ends they touch. It finds those by a
// spatial hash of the right ends, because comparing all pairs of lines would take quadratic time.
func joinMarks(lines []*pdfLine) []*pdfLine {
	const grid = 4.0 // points
	cell := func(x, y float64) [2]float64 { return [2]float64{math.Round(x), math.Round(y / grid)} }
	ends := make(map[[2]float64]*pdfLine, len(lines))
	for _, line := range lines {
		ends[cell(line.right, line.middle())] = line
	}
	return slices.DeleteFunc(lines, func(mark *pdfLine) bool {
		if len(mark.text) > markup.MaxNoteMark {
			return false
		}
		for _, dy := range []float64{0, grid, -grid, 2 * grid, -2 * grid} {
			for _, dx := range []float64{0, -1, 1} {
				line := ends[cell(mark.left+dx, mark.middle()+dy)]
				if line == nil || !line.mayTake(mark) {
					continue
				}
				if position := scriptBaseline(mark.box, line.box); position != markup.OnBaseline {
					line.appendMark(mark, position)
					delete(ends, cell(line.right, line.middle())) // a line takes one mark, which bounds the copying
					return true
				}
			}
		}
		return false
	})
}

// mayTake reports whether a short line at the end of this one may be its exponent or index.
func (l *pdfLine) mayTake(mark *pdfLine) bool {
	if l.text == "" { // it has become a mark itself
		return false
	}
	inOtherRow := mark.bottom < l.top+mark.height()/3 || mark.top > l.middle()
	slanted := pieceOfWord().MatchString(l.text) && unicode.IsLetter(firstRune(mark.text))
	return !inOtherRow && !slanted
}

// appendMark moves the text of a mark to the end of the line, where it is raised or lowered.
func (l *pdfLine) appendMark(mark *pdfLine, position markup.Baseline) {
	join := func(text string, markIsStruck bool) string {
		var joined markup.InlineText
		joined.Add(text, markup.RunFormat{})
		joined.Add(mark.text, markup.RunFormat{Baseline: position, Struck: markIsStruck})
		return joined.String()
	}
	before := l.marked
	l.text = join(l.text, false)
	l.marked = join(before, false)
	if mark.marked != mark.text {
		l.marked = joinStrikeOuts(join(before, true))
	}
	mark.text = ""
}

// joinStrikeOuts makes one of two struck-out texts that touch. Markdown would take their four tildes for text.
func joinStrikeOuts(text string) string { return strings.ReplaceAll(text, strikeMark+strikeMark, "") }

var (
	currencySign = regexp.MustCompile(`^\p{Sc}$`)
	amount       = regexp.MustCompile(`^[-(]?\d[\d., ]*\)?$`)
)

// joinCurrencies puts the sign that an accounting format has at the left edge of a cell before its amount.
func joinCurrencies(lines []*pdfLine) []*pdfLine {
	isLetterOrCurrency := func(r rune) bool { return unicode.IsLetter(r) || unicode.Is(unicode.Sc, r) }
	for _, row := range rowsOf(lines) {
		for i := 1; i < len(row.lines)-1; i++ {
			sign := row.lines[i]
			before, next := row.lines[i-1], row.lines[i+1]
			if !currencySign.MatchString(sign.text) || !amount.MatchString(next.text) {
				continue
			}
			if !strings.ContainsFunc(before.text, isLetterOrCurrency) { // the sign may belong to that number
				continue
			}
			next.text = sign.text + next.text
			next.marked = joinStrikeOuts(sign.marked + next.marked)
			sign.text = ""
		}
	}
	return slices.DeleteFunc(lines, func(line *pdfLine) bool { return line.text == "" })
}
