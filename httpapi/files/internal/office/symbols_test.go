package office_test

import (
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func TestCodesOfSymbolFonts(t *testing.T) {
	const unknown = "5 \ufffdg"
	for properties, want := range map[string]string{
		`<a:latin typeface="Symbol"/><a:sym typeface="Symbol"/>`: "5 µγ",
		`<a:latin typeface="Arial"/><a:sym typeface="Symbol"/>`:  "5 µg",
		`<a:sym typeface="Other"/>`:                              unknown,
	} {
		line := "<a:p><a:r><a:rPr>" + properties + "</a:rPr><a:t>5 \uf06dg</a:t></a:r></a:p>"
		got := shownText(t, "f.pptx", deckParts("<p:sld>"+boxAt(0, 0, 9, line)+"</p:sld>"))
		if got != "# Slide 1⏎⏎"+want {
			t.Errorf("PowerPoint, %s: got %q, want %q", properties, got, want)
		}
	}
	for fonts, want := range map[string]string{`w:ascii="Arial" w:hAnsi="Symbol"`: "5 µg", `w:ascii="Other"`: unknown} {
		got := shownText(t, "f.docx", NumberedParts(WordLine(WordRun("<w:rFonts "+fonts+"/>", "5 \uf06dg"))))
		if got != want {
			t.Errorf("Word, %s: got %q, want %q", fonts, got, want)
		}
	}
	for cell, want := range map[string]string{
		"5 \uf06dg": unknown, styled(0, richRun(`<rFont val="Marlett"/>`, "a")): "✓",
	} {
		got := shownText(t, "f.xlsx", RichWorkbook(SheetData(SheetRow("Dose"), SheetRow(cell)), ""))
		if !strings.Contains(got, want) {
			t.Errorf("Excel: got %q, want %q", got, want)
		}
	}
}
