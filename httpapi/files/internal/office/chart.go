package office

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// This file reads the charts of DrawingML (ECMA-376 part 1, 21.2). A chart has a copy of the values that it shows.

// maxChartPoints bounds the points of a series. Nobody reads single values off a chart with more.
const maxChartPoints = 1000

// chart returns the titles of a chart, its values as tables with a column for each series, and its typed labels.
func (w *officeWriter) chart(part string) []officeBlock {
	root := w.optional(part, "chartSpace")
	plot := root.child("chart", "plotArea")
	if plot == nil || root.child("chartData") != nil { // the chart types of Office 2016 have another schema
		w.remarks.LeaveOut(report.Embedded, 1)
		if title := w.chartText(root.child("chart", "title", "tx")); title != "" {
			return []officeBlock{{text: "Chart: " + title}}
		}
		return nil
	}
	series := plot.all("ser")
	filtered := map[*element]bool{}
	for _, extensions := range plot.all("extLst") {
		for _, e := range extensions.all("ser") { // the chart's filter hides it
			filtered[e] = true
		}
	}
	w.remarks.LeaveOut("hidden series of charts", len(filtered))
	series = slices.DeleteFunc(series, func(e *element) bool { return filtered[e] })

	var axes, labels []string
	for _, title := range plot.all("title") {
		axes = append(axes, w.chartText(title.child("tx")))
	}
	for _, label := range plot.all("dLbl") {
		for _, p := range label.all("p") { // a field has only a name, such as [VALUE]
			p.children = slices.DeleteFunc(p.children, func(e *element) bool { return e.name == "fld" })
		}
		labels = append(labels, strings.Trim(w.chartText(label.child("tx")), ",; "))
	}
	title := captioned("Chart", w.chartText(root.child("chart", "title", "tx")))
	blocks := []officeBlock{{text: cmp.Or(title, "Chart") + "\n" + captioned("Axes", axes...)}}
	for _, rows := range w.chartTables(series, dateEpoch(root.child("date1904").on())) {
		blocks = append(blocks, officeBlock{rows: rows})
	}
	boxes := w.optional(w.firstLinked(w.links(part), "chartUserShapes"), "userShapes")
	return append(blocks, officeBlock{text: captioned("Labels", labels...)}, officeBlock{text: w.drawingLine(boxes)})
}

// captioned returns "caption: a, b", or "" if all texts are empty.
func captioned(caption string, texts ...string) string {
	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	if len(texts) == 0 {
		return ""
	}
	return caption + ": " + strings.Join(texts, ", ")
}

// chartText returns a title or name, which is typed or comes from cells.
func (w *officeWriter) chartText(tx *element) string {
	var texts []string
	for _, v := range tx.all("v") {
		texts = append(texts, v.content())
	}
	return cmp.Or(w.drawingLine(tx.child("rich")), markup.OneLine(strings.Join(texts, " ")), w.drawingLine(tx))
}

// chartTables returns a table for each run of series with the same categories.
func (w *officeWriter) chartTables(series []*element, epoch time.Time) (tables [][][]string) {
	var (
		categories map[int]string
		names      []string
		columns    []map[int]string
	)
	endTable := func() {
		// Some libraries store no copy of the values and names, and leave that to Excel. Such a chart has no table.
		hasValues := slices.ContainsFunc(columns, func(c map[int]string) bool { return len(c) > 0 })
		hasCategories := len(columns) > 0 && len(categories) > 0
		if hasValues || hasCategories {
			tables = append(tables, w.chartRows(append([]string{""}, names...), slices.Insert(columns, 0, categories)))
		}
		names = nil
		columns = nil
	}
	addColumn := func(name string, points map[int]string) {
		names = append(names, name)
		columns = append(columns, points)
	}
	for i, e := range series {
		own := w.chartPoints(cmp.Or(e.child("cat"), e.child("xVal")), "", epoch)
		if len(own) > 0 && !maps.Equal(own, categories) {
			endTable()
			categories = own
		}
		name := cmp.Or(w.chartText(e.child("tx")), "Series "+strconv.Itoa(i+1))
		values := w.chartPoints(cmp.Or(e.child("val"), e.child("yVal")), labelFormat(e.child("dLbls")), epoch)
		addColumn(name, values)
		if sizes := e.child("bubbleSize"); sizes != nil {
			addColumn(name+" (size)", w.chartPoints(sizes, "", epoch))
		}
		if labels := e.first("dlblRangeCache"); labels != nil {
			addColumn(name+" (label)", w.chartPoints(labels, "", epoch))
		}
	}
	endTable()
	return tables
}

// chartRows returns the header, and a row for each index at which a column has a point.
func (w *officeWriter) chartRows(header []string, columns []map[int]string) [][]string {
	used := map[int]bool{}
	for _, column := range columns {
		for at := range column {
			used[at] = true
		}
	}
	rows := [][]string{header}
	for _, at := range slices.Sorted(maps.Keys(used)) {
		row := make([]string, len(columns))
		for i, column := range columns {
			row[i] = column[at]
		}
		if !w.spend(length(row) + len(row)*limit.CellBytes) {
			break
		}
		rows = append(rows, row)
	}
	return rows
}

// labelFormat returns the number format of labels that show values, or "" if it is that of the values' cells.
func labelFormat(labels *element) string {
	showsValues := labels.child("showVal").on() && !labels.child("showPercent").on()
	if !showsValues || labels.child("numFmt").flag("sourceLinked") {
		return ""
	}
	return labels.child("numFmt").attr("formatCode")
}

// chartPoints returns the categories or values of a series by their index. code replaces their own number format.
func (w *officeWriter) chartPoints(data *element, code string, epoch time.Time) map[int]string {
	points := map[int]string{}
	levels := data.all("lvl") // of nested categories, the innermost first
	if len(levels) == 0 {
		levels = []*element{data}
	}
	isNumber := cmp.Or(data.child("numRef"), data.child("numLit")) != nil
	usual := data.first("formatCode").content()
	usual = usual[:min(len(usual), maxFormat)]
	for depth, level := range levels[:min(len(levels), listLevels)] {
		texts := map[int]string{}
		for _, point := range level.all("pt") {
			at := point.number("idx", 0)
			text := markup.OneLine(point.child("v").content())
			switch {
			case at < 0 || at >= maxChartPoints:
				w.remarks.LeaveOut("values of charts", 1)
			case isNumber:
				pointCode := cmp.Or(code, point.attr("formatCode"), usual)
				w.budget.Used += int64(len(pointCode)) // a shared format is parsed again for each point
				format := parseNumberFormat(pointCode)
				texts[at] = Cell{Value: format.value(text, epoch)}.Display()
			default:
				texts[at] = text
			}
		}
		if depth == 0 {
			points = texts
			continue
		}
		outer := "" // an outer category, such as the year of a quarter, holds until the next one
		for _, at := range slices.Sorted(maps.Keys(points)) {
			outer = cmp.Or(texts[at], outer)
			if w.spend(len(outer)) {
				points[at] = strings.TrimSpace(outer + " " + points[at])
			}
		}
	}
	return points
}

// length returns the bytes of all texts together.
func length(texts []string) (n int) {
	for _, text := range texts {
		n += len(text)
	}
	return n
}
