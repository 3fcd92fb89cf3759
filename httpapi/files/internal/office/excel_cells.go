package office

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// This file reads the cells of a workbook (ECMA-376 part 1, 18.3 and 18.4), with their styles (18.8).

// Value is the value of a cell. Unlike those of a CSV file, it has a type, which it keeps.
type Value struct {
	Text string         // as it was typed; dates and times as in ISO 8601
	JSON jsontext.Value // of a number or boolean; nil for anything else
	// Shown is what Excel shows, if that says more than Text: 5.25%, ~~40~~, [text](url).
	Shown string
}

func textValue(text string) Value { return Value{Text: norm.NFC.String(text)} }

// Cell is a cell of a sheet.
type Cell struct {
	Value
	// Plain is the text without notation, which ids and the names of columns are made of. It is "" in a cell that only
	// repeats a merged cell above it, or only has a check box on it.
	Plain string
	// MergedFrom is the number of the row whose merged cell it repeats, or 0.
	MergedFrom int
}

// Display returns what Excel shows.
func (c Cell) Display() string { return cmp.Or(c.Shown, c.Text) }

// cellFont is a font, as far as it changes the meaning of a text.
type cellFont struct {
	markup.RunFormat
	name string
}

func fontOf(e *element) *cellFont {
	if e == nil {
		return nil
	}
	font := &cellFont{name: cmp.Or(e.child("name"), e.child("rFont")).attr("val")}
	font.Struck = e.child("strike").on()
	switch e.child("vertAlign").attr("val") {
	case "superscript":
		font.Baseline = markup.Raised
	case "subscript":
		font.Baseline = markup.Lowered
	}
	return font
}

// cellStyle is what a cell's style says about its value.
type cellStyle struct {
	format   *numberFormat
	font     cellFont
	checkBox bool
}

// richText is a text that may consist of runs with fonts of their own.
type richText struct {
	plain string
	runs  []cellRun
}

// cellRun is a part of a text. Without a font, it has that of the cell.
type cellRun struct {
	text string
	font *cellFont
}

// readTables reads the texts and styles that cells refer to.
func (w *Workbook) readTables(links []link) {
	for _, part := range w.linked(links, "sharedStrings") {
		for e := range w.elements(part, "si") {
			w.strings = append(w.strings, richTextOf(e))
			if len(w.strings) > maxSharedStrings {
				w.err = fmt.Errorf("the workbook has more than %d different texts; save it as CSV", maxSharedStrings)
				return
			}
		}
	}
	part := w.firstLinked(links, "styles")
	if part == "" {
		return
	}
	codes := map[string]string{}          // by numFmtId
	formats := map[string]*numberFormat{} // by numFmtId; each is parsed once
	var fonts []cellFont
	for e := range w.elements(part, "numFmts", "fonts", "cellXfs") {
		for _, child := range e.children {
			switch id := child.attr("numFmtId"); e.name {
			case "numFmts":
				codes[id] = child.attr("formatCode")
			case "fonts":
				fonts = append(fonts, *fontOf(child))
			default:
				if code, ok := codes[id]; formats[id] == nil && ok {
					formats[id] = new(parseNumberFormat(code))
					w.budget.Used += int64(len(code)) * limit.CellBytes // the memory of its tokens
				} else if formats[id] == nil {
					formats[id] = new(builtInFormat(id))
				}
				// So far, Excel uses the extension xfComplement only to show a boolean as a check box.
				style := cellStyle{format: formats[id], checkBox: child.first("xfComplement") != nil}
				if at := child.number("fontId", 0); at >= 0 && at < len(fonts) {
					style.font = fonts[at]
				}
				w.styles = append(w.styles, style)
			}
		}
	}
}

// escapedCharacter matches how Excel writes characters that XML can't have, such as _x000D_.
var escapedCharacter = regexp.MustCompile(`_x[0-9A-Fa-f]{4}_`)

// cellText returns a text as it was typed, without the space around it.
func cellText(text string) string {
	if strings.Contains(text, "_x") {
		text = escapedCharacter.ReplaceAllStringFunc(text, func(escape string) string {
			code, _ := strconv.ParseUint(escape[2:6], 16, 16)
			return string(rune(code))
		})
	}
	return tabular.TrimCells([]string{textenc.UnixLineEnds(text)})[0]
}

// richTextOf returns a text without its phonetic reading.
func richTextOf(e *element) (text richText) {
	if e == nil {
		return text
	}
	var plain strings.Builder
	hasFonts := false
	for _, child := range e.children {
		run := cellRun{child.child("t").content(), fontOf(child.child("rPr"))}
		if child.name == "t" {
			run.text = child.content()
		}
		isText := child.name == "t" || child.name == "r" // and not rPh, the phonetic reading
		if isText && run.text != "" {
			plain.WriteString(run.text)
			text.runs = append(text.runs, run)
			hasFonts = hasFonts || run.font != nil
		}
	}
	text.plain = cellText(plain.String())
	if !hasFonts {
		text.runs = nil
	}
	return text
}

// cell returns a text in a style. What applies to the whole cell is only in Shown, so that filters still find it.
func (t richText) cell(style *cellStyle) Cell {
	c := Cell{Value: textValue(t.plain)}
	c.Plain = c.Text
	if c.Plain == "" {
		return c
	}
	if t.runs == nil {
		c.Text = markup.PlainBoxes(markup.InFonts(style.font.name, "", c.Text))
		c.show(style.format.showText(c.Text), style.font.Struck)
		return c
	}
	var text markup.InlineText
	for _, run := range t.runs {
		font := cmp.Or(run.font, &style.font)
		text.Add(markup.PlainBoxes(markup.InFonts(font.name, "", run.text)), font.RunFormat)
	}
	c.Value = textValue(cellText(text.String()))
	return c
}

// show sets what Excel shows.
func (c *Cell) show(text string, struck bool) {
	if struck {
		text = markup.StruckOut(text)
	}
	c.Shown = ""
	if text != c.Text {
		c.Shown = text
	}
}

// linkFormula matches a formula that is a link to a fixed address.
var linkFormula = regexp.MustCompile(`^(?i)\s*HYPERLINK\(\s*"([^"]*)"\s*[,)]`)

// cell returns a cell. url is the address of its link, or "".
func (w *Workbook) cell(e *element, url string) Cell {
	style := &cellStyle{format: &numberFormat{}}
	if at := e.number("s", 0); at >= 0 && at < len(w.styles) {
		style = &w.styles[at]
	}
	c := w.value(e, style)
	if parts := linkFormula.FindSubmatch([]byte(e.child("f").content())); parts != nil {
		url = string(parts[1])
	}
	if url != "" && c.Text != "" {
		c.show(markup.Hyperlink(c.Display(), url), false)
	}
	w.budget.Used += int64(len(c.Shown)) // the file has a format or link once, but each cell repeats it
	return c
}

// value returns a cell without its link. The attribute t has its type (ST_CellType).
func (w *Workbook) value(e *element, style *cellStyle) (c Cell) {
	text := e.child("v").content()
	switch kind := e.attr("t"); {
	case kind == "inlineStr":
		return richTextOf(e.child("is")).cell(style)
	case text == "":
		if e.child("f") != nil && kind != "str" { // the result of a formula may be the empty string
			w.remarks.LeaveOut("formulas without a stored result", 1)
		}
		return c
	case kind == "s": // a shared string
		index, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || index < 0 || index >= len(w.strings) {
			w.fail("a cell", errors.New("it refers to a text that doesn't exist"))
			return c
		}
		shared := w.strings[index]
		w.budget.Used += int64(len(shared.plain)) // the file has the text once, but each cell repeats it
		for _, run := range shared.runs {
			w.budget.Used += int64(len(run.text))
		}
		if w.budget.Exceeded() {
			w.fail("a cell", limit.ErrUnpacked)
			return c
		}
		return shared.cell(style)
	case kind == "b":
		checked := text == "1" || text == "true"
		c.Text = strconv.FormatBool(checked)
		c.JSON = jsontext.Value(c.Text)
		if style.checkBox {
			c.Shown = markup.CheckBox(checked)
		}
	case kind == "d":
		c.Value = textValue(strings.TrimSuffix(text, "T00:00:00"))
	case kind == "" || kind == "n":
		c.Value = style.format.value(text, w.epoch)
	default: // an error such as #N/A, or the text that a formula returned
		return richText{plain: strings.TrimSpace(text)}.cell(style)
	}
	c.Plain = c.Text
	c.show(c.Display(), style.font.Struck)
	return c
}

// dateEpoch returns day 0 of the dates in a workbook or chart.
func dateEpoch(date1904 bool) time.Time {
	if date1904 {
		return time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	// Day 1 is 1900-01-01, but Excel also counts 1900-02-29, which didn't exist. This is right for all later dates.
	return time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
}

// value returns the value of a number, which may stand for a date or a time.
func (f *numberFormat) value(text string, epoch time.Time) Value {
	const year = 366        // a longer time that isn't formatted as a duration is a date
	const lastDay = 2958465 // 9999-12-31
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return textValue(text)
	}
	whole := strings.Trim(text, "-0123456789") == ""
	v := Value{JSON: jsontext.Value(text)}
	if !whole || !v.JSON.IsValid() { // Excel writes 1.1 as 1.1000000000000001
		v.JSON = jsontext.Value(jsontext.Float(n).String())
	}
	v.Text = string(v.JSON)
	onlyClock := f.clock && !f.date && math.Abs(n) <= lastDay
	isDuration := f.elapsed || n <= year
	tooLargeForDate := n > lastDay && f.digits == 0 // a code of any size is still padded below
	switch {
	case onlyClock && isDuration:
		return Value{Text: clockTime(n, f.decimals)}
	case n < 0 || tooLargeForDate: // it can't be a date, so it stays a number
	case f.date || f.clock:
		return Value{Text: tabular.ISODate(time.Unix(epoch.Unix()+int64(math.Round(n*secondsPerDay)), 0).UTC())}
	case f.digits > 0 && whole: // a code such as 01234, which is text
		v = Value{Text: strings.Repeat("0", max(f.digits-len(text), 0)) + text}
	}
	// A whole number stays as it is if it has no format, or more digits than Excel shows, as a long code does.
	staysAsWritten := f.sections == nil || len(text) > excelDigits
	if whole && staysAsWritten {
		return v
	}
	v.Shown = f.show(n)
	if v.Shown == "" && n != 0 { // the format hides the number, as ";;;" does
		v.Shown = tabular.MarkHidden(v.Text, true)
	}
	return v
}

const secondsPerDay = 24 * 60 * 60

// clockTime returns a number of days as hours, minutes and seconds.
func clockTime(days float64, decimals int) string {
	perSecond := int64(math.Pow10(decimals))
	ticks := int64(math.Round(math.Abs(days) * secondsPerDay * float64(perSecond)))
	seconds := ticks / perSecond
	text := fmt.Sprintf("%02d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)
	if decimals > 0 {
		text += fmt.Sprintf(".%0*d", decimals, ticks%perSecond)
	}
	if days < 0 && ticks > 0 {
		return "-" + text
	}
	return text
}
