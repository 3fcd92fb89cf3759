package office

import (
	"cmp"
	"slices"
	"strings"
)

// A slide has its shapes in the order in which they are drawn, which says nothing about how they are read. This file
// orders them by the recursive XY-cut: into rows, each row into columns, and so on.

// These are the two axes of a frame.
const (
	across = iota
	down
)

// maxCuts bounds the recursion, and with it the time. What isn't divided by then is read from top to bottom.
const maxCuts = 8

// extent is the range that a shape covers in one direction.
type extent struct{ from, to float64 }

func (e extent) length() float64 { return e.to - e.from }

// core returns an extent without an eighth at each end. Shapes have margins, and often overlap a little.
func (e extent) core() extent { return extent{e.from + e.length()/8, e.to - e.length()/8} }

func (e extent) overlaps(o extent) bool {
	return e.core().from < o.core().to && o.core().from < e.core().to
}

// frame is the rectangle of a shape, across and down.
type frame [2]extent

func (f frame) overlaps(o frame) bool {
	return f[across].overlaps(o[across]) && f[down].overlaps(o[down])
}

// slideShape is a shape with text, or a group of them.
type slideShape struct {
	frame
	blocks  []officeBlock
	members []slideShape
}

// frameAround returns the smallest frame around one or more shapes.
func frameAround(shapes []slideShape) frame {
	around := shapes[0].frame
	for _, s := range shapes {
		for axis, e := range s.frame {
			around[axis] = extent{min(around[axis].from, e.from), max(around[axis].to, e.to)}
		}
	}
	return around
}

// inReadingOrder returns the blocks of shapes. A group is read as a whole, unless another shape overlaps it.
func inReadingOrder(shapes []slideShape) (blocks []officeBlock) {
	const mostCompared = 100 // comparing all shapes with each other takes quadratic time
	var units []slideShape
	for i, s := range shapes {
		mayUngroup := len(s.members) > 0 && len(shapes) <= mostCompared
		if mayUngroup && overlapsAnother(shapes, i) {
			units = append(units, s.members...)
		} else {
			units = append(units, s)
		}
	}
	for _, s := range xyCut(units, 0) {
		blocks = append(blocks, s.blocks...)
		blocks = append(blocks, inReadingOrder(s.members)...)
	}
	return blocks
}

// overlapsAnother reports whether shapes[i] overlaps one of the other shapes.
func overlapsAnother(shapes []slideShape, i int) bool {
	overlaps := func(other slideShape) bool { return shapes[i].overlaps(other.frame) }
	return slices.ContainsFunc(shapes[:i], overlaps) || slices.ContainsFunc(shapes[i+1:], overlaps)
}

// xyCut orders shapes by cutting them into rows or, if there is only one row, into columns.
func xyCut(shapes []slideShape, depth int) (ordered []slideShape) {
	if len(shapes) < 2 {
		return shapes
	}
	parts := withHeadingsJoined(withGridsAsTables(cutAtGaps(shapes, down)))
	if len(parts) == 1 && len(parts[0]) == 1 { // all shapes have become one table
		return parts[0]
	}
	if len(parts) == 1 {
		parts = cutAtGaps(shapes, across)
	}
	if len(parts) == 1 || depth == maxCuts {
		return slices.SortedStableFunc(slices.Values(shapes), func(a, b slideShape) int {
			return cmp.Or(
				cmp.Compare(a.frame[down].from, b.frame[down].from),
				cmp.Compare(a.frame[across].from, b.frame[across].from),
			)
		})
	}
	for _, part := range parts {
		ordered = append(ordered, xyCut(part, depth+1)...)
	}
	return ordered
}

// cutAtGaps divides shapes into rows (down) or columns (across).
func cutAtGaps(shapes []slideShape, axis int) (parts [][]slideShape) {
	sorted := slices.SortedStableFunc(slices.Values(shapes), func(a, b slideShape) int {
		return cmp.Compare(a.frame[axis].core().from, b.frame[axis].core().from)
	})
	end := 0.0 // of the last part
	for _, s := range sorted {
		core := s.frame[axis].core()
		if len(parts) == 0 || core.from > end {
			parts = append(parts, nil)
			end = core.to
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], s)
		end = max(end, core.to)
	}
	return parts
}

// withHeadingsJoined joins each row of headings with the row below it, so that the two are read by columns.
func withHeadingsJoined(rows [][]slideShape) (joined [][]slideShape) {
	for i := 0; i < len(rows); i++ {
		if i+1 < len(rows) && areHeadings(rows[i], rows[i+1]) {
			joined = append(joined, slices.Concat(rows[i], rows[i+1]))
			i++
		} else {
			joined = append(joined, rows[i])
		}
	}
	return joined
}

// areHeadings reports whether the upper row has the headings of the lower one: both have the same columns, and the
// lower row is clearly taller, or has longer texts below labels.
func areHeadings(upper, lower []slideShape) bool {
	const taller = 1.4
	columns := countColumns(slices.Concat(upper, lower))
	sameColumns := columns > 1 && len(upper) == columns && countColumns(lower) == columns
	if !sameColumns {
		return false
	}
	if frameAround(lower)[down].length() > taller*frameAround(upper)[down].length() {
		return true
	}
	return areLabels(upper) && !areLabels(lower)
}

func countColumns(shapes []slideShape) int {
	return len(cutAtGaps(shapes, across))
}

// areLabels reports whether each shape has one short line of text.
func areLabels(shapes []slideShape) bool {
	const longest = 60 // bytes
	for _, s := range shapes {
		isOneText := len(s.members) == 0 && len(s.blocks) == 1 && s.blocks[0].rows == nil
		if !isOneText {
			return false
		}
		if text := s.blocks[0].text; len(text) > longest || strings.Contains(strings.TrimSpace(text), "\n") {
			return false
		}
	}
	return true
}

// withGridsAsTables replaces rows of labels that have the same columns by a table. Nothing shows whether such a grid
// is read by rows or by columns, and a table keeps both.
func withGridsAsTables(rows [][]slideShape) (out [][]slideShape) {
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && areGrid(rows[n-1], rows[n]) {
			n++
		}
		if n == 1 {
			out = append(out, rows[0])
			rows = rows[1:]
			continue
		}
		cells := make([][]string, n)
		for i, row := range rows[:n] {
			for _, column := range cutAtGaps(row, across) {
				cells[i] = append(cells[i], column[0].blocks[0].line())
			}
		}
		table := slideShape{frame: frameAround(slices.Concat(rows[:n]...)), blocks: []officeBlock{{rows: cells}}}
		out = append(out, []slideShape{table})
		rows = rows[n:]
	}
	return out
}

// areGrid reports whether two rows have a label in each of the same columns, and the upper ones aren't headings.
func areGrid(upper, lower []slideShape) bool {
	n := len(upper)
	if n < 2 || len(lower) != n {
		return false
	}
	onlyLabels := areLabels(upper) && areLabels(lower) && !areHeadings(upper, lower)
	if !onlyLabels {
		return false
	}
	return countColumns(upper) == n && countColumns(lower) == n && countColumns(slices.Concat(upper, lower)) == n
}
