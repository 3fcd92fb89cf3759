package pdf

import (
	"bufio"
	"bytes"
	"io"
	"math"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// This file reads the positions of glyphs and horizontal rules from the output of pdftops. That is PostScript only by
// its prologue: the pages have the operators of PDF (ISO 32000, sections 8 and 9), one to a line, with forms and
// annotations already expanded.

const (
	// maxPageItems bounds the glyphs and the rules that are kept of a page. Only maps and plots have more.
	maxPageItems = 100_000
	// maxSavedStates bounds the stack of graphics states.
	maxSavedStates = 1000
)

// glyph is a character of horizontal text. Like a box, it is measured in points from the top left of its page.
type glyph struct {
	left, right, baseline float64
	size                  float64 // of its font: one em
	struck                bool
}

func (g glyph) centre() float64 { return (g.left + g.right) / 2 }

// rule is a horizontal line, which may be drawn as a stroke or as a thin rectangle.
type rule struct {
	left, right, y, thickness float64
	// glyphsBefore is how many glyphs of the page were painted before it.
	glyphsBefore int
}

// drawing is what a page paints, in that order.
type drawing struct {
	glyphs []glyph
	rules  []rule
}

// matrix is an affine transformation, written as in PDF: [a b c d e f].
type matrix [6]float64

var identity = matrix{1, 0, 0, 1, 0, 0}

func (m matrix) point(x, y float64) (float64, float64) {
	return m[0]*x + m[2]*y + m[4], m[1]*x + m[3]*y + m[5]
}

// then returns the transformation that applies m first and outer second.
func (m matrix) then(outer matrix) matrix {
	e, f := outer.point(m[4], m[5])
	return matrix{
		m[0]*outer[0] + m[1]*outer[2], m[0]*outer[1] + m[1]*outer[3],
		m[2]*outer[0] + m[3]*outer[2], m[2]*outer[1] + m[3]*outer[3],
		e, f,
	}
}

// graphicsState is what the operator q saves and Q restores.
type graphicsState struct {
	toPage    matrix // the current transformation matrix
	lineWidth float64

	textMatrix              matrix
	textX, textY            float64 // the position of the next glyph, in text space
	fontSize, rise, stretch float64
}

// postScriptReader interprets the operators that place text and paths. It ignores colours, clipping and images.
type postScriptReader struct {
	// onPage is called at the end of each page.
	onPage func(drawing)

	inPage bool
	page   drawing
	graphicsState
	saved    []graphicsState
	subpaths []box // the bounding boxes of the current path
	// operands has the numbers since the last operator. Those of Tj take a line each.
	operands []float64
}

func (p *postScriptReader) read(r io.Reader) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLayoutToken)
	for lines.Scan() {
		line := lines.Bytes()
		switch {
		case bytes.HasPrefix(line, []byte("%%Page: ")):
			*p = postScriptReader{onPage: p.onPage, inPage: true}
			p.graphicsState = graphicsState{toPage: identity, lineWidth: 1, textMatrix: identity, stretch: 1}
		case !p.inPage: // the prologue and the fonts
		case string(line) == "%%PageTrailer":
			p.inPage = false
			p.onPage(p.page)
		default:
			p.readLine(line)
		}
		if len(p.saved) > maxSavedStates || len(p.operands) > limit.MaxElements {
			return limit.ErrElements
		}
	}
	return lines.Err()
}

// readLine reads operands and the operator after them. Only the last word of a line can be an operator. That keeps the
// words of strings apart, because a line of a string ends with ")" or "\".
func (p *postScriptReader) readLine(line []byte) {
	var operator []byte
	for word := range bytes.FieldsSeq(line) {
		if number, ok := parseOperand(word); ok {
			p.operands = append(p.operands, number)
			operator = nil
		} else {
			operator = word
		}
	}
	if operator == nil {
		return
	}
	p.setState(string(operator), p.operands)
	p.drawPath(string(operator), p.operands)
	p.drawText(string(operator), p.operands)
	p.operands = p.operands[:0]
}

// parseOperand reads a number, which may be the first or last of an array.
func parseOperand(word []byte) (float64, bool) {
	word = bytes.TrimSuffix(bytes.TrimPrefix(word, []byte("[")), []byte("]"))
	// ParseFloat would also take "Inf" and "NaN", and allocates an error for each operator.
	if len(word) == 0 || word[0] != '-' && (word[0] < '0' || word[0] > '9') {
		return 0, false
	}
	number, err := strconv.ParseFloat(string(word), 64)
	return number, err == nil && !math.IsInf(number, 0)
}

func (p *postScriptReader) setState(operator string, n []float64) {
	switch {
	case operator == "pdfSetupPaper" && len(n) == 2: // PostScript measures from the bottom of the paper
		p.toPage = matrix{1, 0, 0, -1, 0, n[1]}
	case operator == "translate" && len(n) == 2:
		p.toPage = matrix{1, 0, 0, 1, n[0], n[1]}.then(p.toPage)
	case operator == "rotate" && len(n) == 1:
		sin, cos := math.Sincos(n[0] * math.Pi / 180)
		p.toPage = matrix{cos, sin, -sin, cos, 0, 0}.then(p.toPage)
	case operator == "cm" && len(n) == 6:
		p.toPage = matrix(n).then(p.toPage)
	case operator == "w" && len(n) == 1:
		p.lineWidth = n[0]
	case operator == "q":
		p.saved = append(p.saved, p.graphicsState)
	case operator == "Q" && len(p.saved) > 0:
		p.graphicsState = p.saved[len(p.saved)-1]
		p.saved = p.saved[:len(p.saved)-1]
	}
}

func (p *postScriptReader) drawPath(operator string, n []float64) {
	switch operator {
	case "m":
		p.beginSubpath(n)
	case "re":
		if len(n) == 4 {
			x, y, width, height := n[0], n[1], n[2], n[3]
			p.beginSubpath([]float64{x, y, x + width, y, x + width, y + height, x, y + height})
		}
	case "l", "c": // a curve stays within its control points
		p.extendSubpath(n)
	case "S":
		p.paint(p.lineWidth * math.Hypot(p.toPage[1], p.toPage[3]))
	case "f", "f*":
		p.paint(0)
	case "W", "W*", "Ws": // the path only clips
		p.subpaths = p.subpaths[:0]
	}
}

// beginSubpath begins a subpath with points, which are given as x, y, x, y.
func (p *postScriptReader) beginSubpath(points []float64) {
	if len(points) < 2 || len(p.subpaths) == maxPageItems {
		return
	}
	x, y := p.toPage.point(points[0], points[1])
	p.subpaths = append(p.subpaths, box{x, y, x, y})
	p.extendSubpath(points[2:])
}

func (p *postScriptReader) extendSubpath(points []float64) {
	if len(p.subpaths) == 0 {
		return
	}
	last := &p.subpaths[len(p.subpaths)-1]
	for ; len(points) >= 2; points = points[2:] {
		x, y := p.toPage.point(points[0], points[1])
		*last = last.union(box{x, y, x, y})
	}
}

// paint ends the path, and keeps its flat subpaths as rules. pen is the width of the stroke, or 0 for a fill.
func (p *postScriptReader) paint(pen float64) {
	for _, b := range p.subpaths {
		thickness := b.height() + pen
		if b.width() > thickness && len(p.page.rules) < maxPageItems {
			p.page.rules = append(p.page.rules, rule{b.left, b.right, b.middle(), thickness, len(p.page.glyphs)})
		}
	}
	p.subpaths = p.subpaths[:0]
}

func (p *postScriptReader) drawText(operator string, n []float64) {
	switch {
	case operator == "Tm" && len(n) == 6:
		p.textMatrix = matrix(n)
	case operator == "Td" && len(n) == 2: // unlike in PDF, it isn't relative to the line before
		p.textX, p.textY = n[0], n[1]
	case operator == "Tf" && len(n) == 1:
		p.fontSize = n[0]
	case operator == "Ts" && len(n) == 1:
		p.rise = n[0]
	case operator == "Tz" && len(n) == 1:
		p.stretch = n[0]
	case operator == "TJm" && len(n) == 1: // kerning, in thousandths of an em
		p.textX -= n[0] / 1000 * p.fontSize * p.stretch
	case operator == "Tj":
		p.showGlyphs(n)
	}
}

// showGlyphs adds the glyphs of a string. advances has the horizontal and the vertical advance of each.
func (p *postScriptReader) showGlyphs(advances []float64) {
	const maxSlope = 0.01
	toPage := p.textMatrix.then(p.toPage)
	size := -toPage[3] * p.fontSize // negative if the text is upside down
	for ; len(advances) >= 2; advances = advances[2:] {
		left, baseline := toPage.point(p.textX, p.textY+p.rise)
		p.textX += advances[0]
		p.textY += advances[1]
		right, end := toPage.point(p.textX, p.textY+p.rise)
		horizontal := size > 0 && math.Abs(end-baseline) < maxSlope*(right-left)
		if horizontal && len(p.page.glyphs) < maxPageItems {
			p.page.glyphs = append(p.page.glyphs, glyph{left: left, right: right, baseline: baseline, size: size})
		}
	}
}
