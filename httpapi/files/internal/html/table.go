package html

import (
	"bytes"
	"slices"

	"github.com/JohannesKaufmann/html-to-markdown/v2/converter"
	"github.com/JohannesKaufmann/html-to-markdown/v2/marker"
	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// tableRows returns the rows of a table as they are shown: the header first and the footer last, wherever they are.
func tableRows(table *html.Node) (rows []*html.Node) {
	for _, name := range []string{"thead", "tbody", "tfoot"} {
		for _, group := range childElements(table, name) {
			rows = append(rows, childElements(group, "tr")...)
		}
	}
	return rows
}

func tableCells(row *html.Node) []*html.Node { return childElements(row, "td", "th") }

func isOneColumn(rows []*html.Node) bool {
	return !slices.ContainsFunc(rows, func(row *html.Node) bool { return len(tableCells(row)) > 1 })
}

// hasHeader reports whether a table names its columns, and so has data and doesn't lay out the page.
func hasHeader(table *html.Node) bool {
	rows := tableRows(table)
	if len(rows) < 2 || attribute(table, "role") == "presentation" {
		return false
	}
	first := rows[0]
	mostlyHeaderCells := len(childElements(first, "th")) > len(childElements(first, "td"))
	return len(tableCells(first)) > 1 && (first.Parent.Data == "thead" || mostlyHeaderCells)
}

// tableToBlocks makes each cell of a table a block of text.
func tableToBlocks(table *html.Node) {
	table.Data = "div"
	for _, row := range tableRows(table) {
		for _, cell := range tableCells(row) {
			cell.Data = "div"
		}
	}
}

// tableRenderer writes the tables of a page as Markdown. The converter's own plugin allocates all cells that a colspan
// and rowspan cover, and runs the cells together if one has a line break.
type tableRenderer struct {
	left  int // the bytes that the page's tables may still make; negative once there are too many
	depth int // of the table that is being written
}

func (t *tableRenderer) render(ctx converter.Context, w converter.Writer, node *html.Node) converter.RenderStatus {
	t.depth++
	ctx.RenderNodes(ctx, w, childElements(node, "div")...) // the caption
	rows := t.grid(ctx, node)
	t.depth--
	switch {
	case t.left < 0: // the page is refused
	case t.depth > 0: // a cell of Markdown is one line
		w.WriteString(" " + tabular.Line(rows) + " ")
	default:
		w.WriteString("\n\n" + tabular.Markdown(rows) + "\n\n")
	}
	return converter.RenderSuccess
}

// grid returns the texts of a table by row and column (HTML, "Forming a table"). A cell is in the first of its columns,
// and in each of its rows.
func (t *tableRenderer) grid(ctx converter.Context, table *html.Node) (grid [][]string) {
	type spanning struct {
		text string
		end  int // the first row that it doesn't cover
	}
	var (
		above []spanning // by column
		group *html.Node
	)
	rows := tableRows(table)
	for y, tr := range rows {
		if tr.Parent != group { // no cell reaches beyond its group of rows
			above = nil
			group = tr.Parent
		}
		var row []string
		add := func(text string) {
			row = append(row, text)
			t.left -= len(text) + limit.CellBytes
		}
		for _, cell := range tableCells(tr) {
			for len(row) < len(above) && above[len(row)].end > y { // these columns are taken
				add(above[len(row)].text)
			}
			var content bytes.Buffer
			ctx.RenderChildNodes(ctx, &content, cell)
			lines := bytes.ReplaceAll(content.Bytes(), marker.BytesMarkerCodeBlockNewline, []byte(" "))
			text := markup.OneLine(string(lines))
			height := integer(attribute(cell, "rowspan"), 1)
			if height == 0 { // it means "to the end of the group"
				height = len(rows)
			}
			for range min(max(integer(attribute(cell, "colspan"), 1), 1), tabular.MaxColumnSpan) {
				if at := len(row); height > 1 {
					above = append(above, make([]spanning, max(at+1-len(above), 0))...)
					above[at] = spanning{end: y + height}
					if len(text) <= tabular.MaxMergedCell {
						above[at].text = text
					}
				}
				add(text)
				text = ""
			}
			if t.left < 0 {
				return nil
			}
		}
		for len(above) > 0 && above[len(above)-1].end <= y {
			above = above[:len(above)-1]
		}
		for len(row) < len(above) { // the row has too few cells, but some from above cover it further right
			if cell := above[len(row)]; cell.end > y {
				add(cell.text)
			} else {
				add("")
			}
		}
		grid = append(grid, row)
		if t.left < 0 {
			return nil
		}
	}
	return grid
}
