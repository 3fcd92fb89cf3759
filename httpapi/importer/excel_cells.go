package importer

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// This file reads the cells of a workbook (ECMA-376 part 1, 18.3 and 18.4), with their styles (18.8).

// sheetCell is a cell of a sheet.
type sheetCell struct {
	value
	// plain is the text without notation, which ids and the names of columns are made of. It is "" in a cell that only
	// repeats a merged cell above it, or only has a check box on it.
	plain string
	// mergedFrom is the number of the row whose merged cell it repeats, or 0.
	mergedFrom int
}

// display returns what Excel shows.
func (c sheetCell) display() string { return cmp.Or(c.shown, c.text) }

// cellFont is a font, as far as it changes the meaning of a text.
type cellFont struct {
	runFormat
	name string
}

func fontOf(e *element) *cellFont {
	if e == nil {
		return nil
	}
	font := &cellFont{name: cmp.Or(e.child("name"), e.child("rFont")).attr("val")}
	font.struck = e.child("strike").on()
	switch e.child("vertAlign").attr("val") {
	case "superscript":
		font.baseline = raised
	case "subscript":
		font.baseline = lowered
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
func (w *workbook) readTables(links []link) {
	for _, part := range w.linked(links, "sharedStrings") {
		for e := range w.elements(part, "si") {
			if w.strings = append(w.strings, richTextOf(e)); len(w.strings) > maxSharedStrings {
				w.err = fmt.Errorf("the workbook has more than %d different texts; save it as CSV", maxSharedStrings)
				return
			}
		}
	}
	part := w.firstLinked(links, "styles")
	if part == "" {
		return
	}
	codes, formats := map[string]string{}, map[string]*numberFormat{}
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
					w.in.unpacked.used += int64(len(code)) * cellBytes // its tokens
				} else if formats[id] == nil {
					formats[id] = new(builtInFormat(id))
				}
				// So far, Excel complements a style only to show a boolean as a check box.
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
	return cells([]string{lineEnds.Replace(text)})[0]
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
		if run.text != "" && (child.name == "t" || child.name == "r") {
			plain.WriteString(run.text)
			text.runs, hasFonts = append(text.runs, run), hasFonts || run.font != nil
		}
	}
	if text.plain = cellText(plain.String()); !hasFonts {
		text.runs = nil
	}
	return text
}

// cell returns a text in a style. What applies to the whole cell is only in shown, so that filters still find it.
func (t richText) cell(style *cellStyle) sheetCell {
	c := sheetCell{value: textValue(t.plain)}
	if c.plain = c.text; c.plain == "" {
		return c
	}
	if t.runs == nil {
		c.text = boxes.Replace(inFonts(style.font.name, "", c.text))
		c.show(style.format.showText(c.text), style.font.struck)
		return c
	}
	var text inlineText
	for _, run := range t.runs {
		font := cmp.Or(run.font, &style.font)
		text.add(boxes.Replace(inFonts(font.name, "", run.text)), font.runFormat)
	}
	c.value = textValue(cellText(text.String()))
	return c
}

// show sets what Excel shows.
func (c *sheetCell) show(text string, struck bool) {
	if struck {
		text = struckOut(text)
	}
	if c.shown = ""; text != c.text {
		c.shown = text
	}
}

// linkFormula matches a formula that is a link to a fixed address.
var linkFormula = regexp.MustCompile(`^(?i)\s*HYPERLINK\(\s*"([^"]*)"\s*[,)]`)

// cell returns a cell. url is the address of its link, or "".
func (w *workbook) cell(e *element, url string) sheetCell {
	style := &cellStyle{format: &numberFormat{}}
	if at := e.number("s", 0); at >= 0 && at < len(w.styles) {
		style = &w.styles[at]
	}
	c := w.value(e, style)
	if parts := linkFormula.FindSubmatch([]byte(e.child("f").content())); parts != nil {
		url = string(parts[1])
	}
	if url != "" && c.text != "" {
		c.show(hyperlink(c.display(), url), false)
	}
	w.in.unpacked.used += int64(len(c.shown)) // formats and links are shared, which is a compression, too
	return c
}

func (w *workbook) value(e *element, style *cellStyle) (c sheetCell) {
	text := e.child("v").content()
	switch kind := e.attr("t"); {
	case kind == "inlineStr":
		return richTextOf(e.child("is")).cell(style)
	case text == "":
		if e.child("f") != nil && kind != "str" {
			w.in.leaveOut("formulas without a stored result", 1)
		}
		return c
	case kind == "s":
		index, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || index < 0 || index >= len(w.strings) {
			w.fail("a cell", errors.New("it refers to a text that doesn't exist"))
			return c
		}
		shared := w.strings[index]
		w.in.unpacked.used += int64(len(shared.plain)) // sharing texts is a compression, too
		for _, run := range shared.runs {
			w.in.unpacked.used += int64(len(run.text))
		}
		if w.in.unpacked.exceeded() {
			w.fail("a cell", errUnpacked)
			return c
		}
		return shared.cell(style)
	case kind == "b":
		checked := text == "1" || text == "true"
		c.text = strconv.FormatBool(checked)
		if c.json = jsontext.Value(c.text); style.checkBox {
			c.shown = checkBox(checked)
		}
	case kind == "d":
		c.value = textValue(strings.TrimSuffix(text, "T00:00:00"))
	case kind == "" || kind == "n":
		c.value = style.format.value(text, w.epoch)
	default:
		return richText{plain: strings.TrimSpace(text)}.cell(style)
	}
	c.plain = c.text
	c.show(c.display(), style.font.struck)
	return c
}

// dateEpoch returns day 0 of the dates in a workbook or chart.
func dateEpoch(date1904 bool) time.Time {
	if date1904 {
		return time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
}

// value returns the value of a number, which may stand for a date or a time.
func (f *numberFormat) value(text string, epoch time.Time) value {
	const year = 366        // a longer time that isn't formatted as a duration is a date
	const lastDay = 2958465 // 9999-12-31
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return textValue(text)
	}
	whole := strings.Trim(text, "-0123456789") == ""
	v := value{json: jsontext.Value(text)}
	if !whole || !v.json.IsValid() { // Excel writes 1.1 as 1.1000000000000001
		v.json = jsontext.AppendFloat(nil, n, 64)
	}
	v.text = string(v.json)
	switch {
	case f.clock && !f.date && math.Abs(n) <= lastDay && (f.elapsed || n <= year):
		return value{text: clockTime(n, f.decimals)}
	case n < 0 || n > lastDay && f.digits == 0:
	case f.date || f.clock:
		return value{text: isoDate(time.Unix(epoch.Unix()+int64(math.Round(n*secondsPerDay)), 0).UTC())}
	case f.digits > 0 && whole:
		v = value{text: strings.Repeat("0", max(f.digits-len(text), 0)) + text}
	}
	if whole && (f.sections == nil || len(text) > excelDigits) { // a long code keeps all its digits
		return v
	}
	if v.shown = f.show(n); v.shown == "" && n != 0 {
		v.shown = marked(v.text, true)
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
