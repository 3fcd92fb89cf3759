package officetest

import (
	"fmt"
	"strings"
)

// ExcelParts returns a workbook. Each sheet is given as its rows.
func ExcelParts(sheets ...string) []string {
	parts := []string{
		"[Content_Types].xml", "<Types/>",
		"xl/strings.xml", `<sst><si><t>text</t></si><si><r><t>Zü</t></r><r><t>rich_x000D_` + "\n" +
			`x</t></r><rPh><t>no</t></rPh></si></sst>`,
		"xl/styles.xml", `<styleSheet><numFmts><numFmt numFmtId="164" formatCode="00000"/>` +
			`<numFmt numFmtId="165" formatCode="0.0 &quot;days&quot;;[Red]0"/>` +
			`<numFmt numFmtId="166" formatCode="dd\.mm\.yyyy hh:mm"/></numFmts>` +
			`<cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="164"/><xf numFmtId="165"/>` +
			`<xf numFmtId="166"/></cellXfs></styleSheet>`,
	}
	list, links := "", []string{}
	for i, rows := range sheets {
		list += fmt.Sprintf(`<sheet name="S%d" sheetId="9" r:id="r%d"/>`, i+1, i+1)
		links = append(links, "worksheet", fmt.Sprint(i, ".xml"))
		parts = append(parts, fmt.Sprint("xl/", i, ".xml"), "<worksheet><sheetData>"+rows+"</sheetData></worksheet>")
	}
	return append(parts, "xl/workbook.xml", "<workbook><sheets>"+list+"</sheets></workbook>",
		"xl/_rels/workbook.xml.rels",
		Relationships(append(links, "sharedStrings", "strings.xml", "styles", "styles.xml")...))
}

// SheetRow returns the XML of a row. Each argument is either a cell's XML or a plain text, which becomes a text cell.
func SheetRow(cells ...string) string {
	for i, cell := range cells {
		if !strings.HasPrefix(cell, "<") {
			cells[i] = `<c t="inlineStr"><is><t>` + cell + `</t></is></c>`
		}
	}
	return "<row>" + strings.Join(cells, "") + "</row>"
}

// SheetOf converts a comma-separated table to the XML rows of a sheet.
func SheetOf(table string) (rows string) {
	for line := range strings.Lines(table) {
		rows += SheetRow(strings.Split(strings.TrimSuffix(line, "\n"), ",")...)
	}
	return rows
}

// The styles of RichWorkbook, by their index.
const richStyles = `<styleSheet><fonts><font/><font><strike/></font><font><name val="Wingdings"/></font></fonts>` +
	`<cellXfs><xf/><xf numFmtId="10"/><xf fontId="1"/><xf fontId="2"/>` +
	`<xf><extLst><xfpb:xfComplement i="0"/></extLst></xf></cellXfs></styleSheet>`

// RichWorkbook returns the parts of a workbook with one sheet, which has a link, a check box and a drawing.
func RichWorkbook(sheet, state string) []string {
	return []string{
		"[Content_Types].xml", "<Types/>",
		"xl/workbook.xml", `<workbook><sheet name="S" state="` + state + `" r:id="r1"/></workbook>`,
		"xl/_rels/workbook.xml.rels", Relationships("worksheet", "0.xml", "styles", "styles.xml"),
		"xl/styles.xml", richStyles,
		"xl/0.xml", "<x:worksheet>" + sheet + "</x:worksheet>",
		"xl/_rels/0.xml.rels",
		strings.Replace(Relationships("hyperlink", "https://a.example/", "vmlDrawing", "v.vml", "drawing", "d.xml"),
			"/>", ` TargetMode="External"/>`, 1),
	}
}

// SheetData returns the element that holds the rows of a sheet.
func SheetData(rows ...string) string {
	return "<x:sheetData>" + strings.Join(rows, "") + "</x:sheetData>"
}

// HiddenRow returns a row like SheetRow, but hidden.
func HiddenRow(cells ...string) string {
	return strings.Replace(SheetRow(cells...), "<row>", `<row hidden="1">`, 1)
}
