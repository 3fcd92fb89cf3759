package importer

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file reads the charts of DrawingML (ECMA-376 part 1, 21.2). A chart has a copy of the values that it shows.

// maxChartPoints bounds the points of a series. Nobody reads single values off a chart with more.
const maxChartPoints = 1000

// chart returns the titles of a chart, its values as tables with a column for each series, and its typed labels.
func (w *officeWriter) chart(part string) []officeBlock {
	root := w.optional(part, "chartSpace")
	plot := root.child("chart", "plotArea")
	if plot == nil || root.child("chartData") != nil { // the kinds of Office 2016 have another format
		w.in.leaveOut(embedded, 1)
		if title := w.chartText(root.child("chart", "title", "tx")); title != "" {
			return []officeBlock{{text: "Chart: " + title}}
		}
		return nil
	}
	var axes, labels []string
	for _, title := range plot.all("title") {
		axes = append(axes, w.chartText(title.child("tx")))
	}
	for _, label := range plot.all("dLbl") {
		if label.first("fld") == nil { // a field has only a name, such as [VALUE]
			labels = append(labels, w.chartText(label.child("tx")))
		}
	}
	title := captioned("Chart", w.chartText(root.child("chart", "title", "tx")))
	blocks := []officeBlock{{text: cmp.Or(title, "Chart") + "\n" + captioned("Axes", axes...)}}
	for _, rows := range w.chartTables(plot.all("ser"), root.child("date1904").on()) {
		blocks = append(blocks, officeBlock{rows: rows})
	}
	return append(blocks, officeBlock{text: captioned("Labels", labels...)})
}

// captioned returns "caption: a, b", or "" if all texts are empty.
func captioned(caption string, texts ...string) string {
	if texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" }); len(texts) == 0 {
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
	return cmp.Or(w.drawingLine(tx.child("rich")), oneLine(strings.Join(texts, " ")), w.drawingLine(tx))
}

// chartTables returns a table for each run of series with the same categories.
func (w *officeWriter) chartTables(series []*element, date1904 bool) (tables [][][]string) {
	var (
		categories map[int]string
		names      []string
		columns    []map[int]string
	)
	endTable := func() {
		if len(columns) > 0 {
			tables = append(tables, w.chartRows(append([]string{""}, names...), slices.Insert(columns, 0, categories)))
		}
		names, columns = nil, nil
	}
	for i, e := range series {
		own := w.chartPoints(cmp.Or(e.child("cat"), e.child("xVal")), date1904)
		if len(own) > 0 && !maps.Equal(own, categories) {
			endTable()
			categories = own
		}
		name := cmp.Or(w.chartText(e.child("tx")), "Series "+strconv.Itoa(i+1))
		names, columns = append(names, name), append(columns, w.chartPoints(cmp.Or(e.child("val"), e.child("yVal")), date1904))
		if sizes := e.child("bubbleSize"); sizes != nil {
			names, columns = append(names, name+" (size)"), append(columns, w.chartPoints(sizes, date1904))
		}
	}
	endTable()
	return tables
}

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
		if !w.spend(length(row) + len(row)*cellBytes) {
			break
		}
		rows = append(rows, row)
	}
	return rows
}

// chartPoints returns the categories or values of a series by their index.
func (w *officeWriter) chartPoints(data *element, date1904 bool) map[int]string {
	points, levels, code := map[int]string{}, data.all("lvl"), data.first("formatCode").content()
	if len(levels) == 0 {
		levels = []*element{data}
	}
	isNumber := cmp.Or(data.child("numRef"), data.child("numLit")) != nil
	code = code[:min(len(code), maxLabel)]
	for depth, level := range levels[:min(len(levels), listLevels)] {
		texts := map[int]string{}
		for _, point := range level.all("pt") {
			switch at, text := point.number("idx", 0), oneLine(point.child("v").content()); {
			case at < 0 || at >= maxChartPoints:
				w.in.leaveOut("values of charts", 1)
			case isNumber:
				texts[at] = chartNumber(text, cmp.Or(point.attr("formatCode"), code), date1904)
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
			if outer = cmp.Or(texts[at], outer); w.spend(len(outer)) {
				points[at] = strings.TrimSpace(outer + " " + points[at])
			}
		}
	}
	return points
}

// chartNumber returns a value as a date, a percentage or a plain number, as its format says.
func chartNumber(text, code string, date1904 bool) string {
	const digits, lastDay = 15, 2_958_465 // Excel's precision, and the end of the year 9999
	n, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil:
		return text
	case parseNumberFormat(code).date && n >= 0 && n <= lastDay:
		epoch := time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
		if date1904 {
			epoch = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
		}
		return epoch.AddDate(0, 0, int(math.Floor(n))).Format(time.DateOnly)
	case strings.Contains(formatLiterals.ReplaceAllString(code, ""), "%"):
		return strconv.FormatFloat(100*n, 'g', digits, 64) + "%"
	}
	return strconv.FormatFloat(n, 'g', digits, 64)
}
