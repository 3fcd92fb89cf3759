package pdf

import (
	"cmp"
	"math"
	"unicode/utf8"
)

// This file finds the lines that run up or down the page, because pdftotext doesn't report a line's direction. Marks
// and tables are inferred for horizontal text, so sideways text keeps the order that pdftotext gives it.

// rounded returns a length in hundredths of a point, so that lengths which differ by rounding errors are equal.
func rounded(points float64) float64 { return math.Round(points * 100) }

// byDirection divides the lines of a page.
//
// The box of a short line, such as a cell with "35", doesn't show its direction. But one of its sides is the height of
// its font, which it shares with other lines: horizontal lines of a font are equally high, and sideways lines equally
// wide. So the lines whose shapes are clear vote for their font's height, and each line follows the majority.
func byDirection(lines []*pdfLine) (horizontal, sideways []*pdfLine) {
	heights := map[float64]int{} // of horizontal lines
	widths := map[float64]int{}  // of sideways lines
	lead := 0                    // of the sideways lines over the horizontal ones
	for _, line := range lines {
		switch {
		case isShapedLikeText(line.text, line.width(), line.height()):
			heights[rounded(line.height())]++
			lead--
		case isShapedLikeText(line.text, line.height(), line.width()):
			widths[rounded(line.width())]++
			lead++
		}
	}
	for _, line := range lines {
		// If the line's font doesn't decide, the page does.
		if cmp.Or(widths[rounded(line.width())]-heights[rounded(line.height())], lead) > 0 {
			sideways = append(sideways, line)
		} else {
			horizontal = append(horizontal, line)
		}
	}
	return horizontal, sideways
}

// isShapedLikeText reports whether a text clearly has this length along its line and this height across it. A usual
// character is half as long as it is high, so two of them are about square in either direction.
func isShapedLikeText(text string, length, height float64) bool {
	const clearRatio = 1.3
	switch utf8.RuneCountInString(text) {
	case 1:
		return height > clearRatio*length
	case 2:
		return false
	}
	return length > clearRatio*height
}

// areLabels reports whether the sideways lines of a page may be headers of its horizontal tables, which are often
// turned to save room. They aren't if they are most of the page, or if they form several rows of their own.
func areLabels(sideways, horizontal []*pdfLine) bool {
	cells := map[float64]int{} // by the left edge, which the cells of a sideways row share
	rows := 0
	for _, line := range sideways {
		cells[rounded(line.left)]++
		if cells[rounded(line.left)] == 2 {
			rows++
		}
	}
	return rows < 2 && len(sideways) <= len(horizontal)
}
