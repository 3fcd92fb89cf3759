package office_test

import (
	"fmt"
	"html"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func styled(style int, runs string) string {
	return fmt.Sprintf(`<c t="inlineStr" s="%d"><is>%s</is></c>`, style, runs)
}

func richRun(properties, text string) string {
	return "<r><rPr>" + properties + "</rPr><t>" + text + "</t></r>"
}

func TestCellsAreWhatExcelShows(t *testing.T) {
	for cell, want := range map[string]string{
		styled(0, "<r><t>10</t></r>"+richRun(`<vertAlign val="superscript"/>`, "6")):             "10^6",
		styled(0, "<r><t>CO</t></r>"+richRun(`<vertAlign val="subscript"/>`, "2")):               "CO2",
		styled(0, "<r><t>5 </t></r>"+richRun(`<rFont val="Symbol"/>`, "m")+richRun("", "g")):     "5 µg",
		styled(2, "<r><t>40</t></r>"+richRun(`<strike val="0"/>`, " 50")+"<rPh><t>no</t></rPh>"): "~~40~~ 50",
		styled(3, "<t>þ</t>"):         "[x]",
		`<c s="2"><v>40</v></c>`:      "~~40~~",
		`<c s="1"><v>0.0525</v></c>`:  "5.25%",
		`<c s="4" t="b"><v>0</v></c>`: "[ ]",
		`<c t="str"><f>HYPERLINK("https://b.example","b")</f><v>b</v></c>`: "[b](https://b.example)",
	} {
		table := RichWorkbook(SheetData(SheetRow("Item", "Value"), SheetRow("a", cell)), "")
		if got := read(t, "f.xlsx", ZipOf(t, table...)); !strings.Contains(got, "| a | "+want+" |") {
			t.Errorf("a table: got %s, want %s", got, want)
		}
		records := RichWorkbook(SheetData(SheetRow("Text", "Value"), SheetRow(cell, "a")), "")
		if got := read(t, "f.xlsx", ZipOf(t, records...)); !strings.Contains(got, "||"+want+"⏎⏎Value: a|") {
			t.Errorf("a record: got %s, want %s", got, want)
		}
	}
}

func TestNumberFormats(t *testing.T) {
	const accounting = `_("$"* #,##0.00_);_("$"* \(#,##0.00\);_("$"* "-"??_);_(@_)`
	for _, c := range [][3]string{
		{"General", "0.30000000000000004", "0.3"}, {"0.00", "1.005", "1.01"}, {"0.0", "-0.01", "0.0"},
		{"0%", "0.07", "7%"},
		{"#,##0.00", "-1234567.891", "-1,234,567.89"}, {"0,000", "12", "0,012"}, {"#.##", "0.5", ".5"},
		{`0.0,,"M"`, "1250000", "1.3M"},
		{`#,##0.00\ [$€-407]`, "19.9", "19.90 €"}, {`[$£-809]#,##0`, "-5", "-£5"}, {`0 "days"`, "3", "3 days"},
		{accounting, "1234.5", "$1,234.50"}, {accounting, "-2", "$(2.00)"}, {accounting, "0", "$-"},
		{"0;[Red]0", "-4", "-4"}, {`"yes";;"no"`, "0", "no"}, {";;;", "7", "7 (hidden)"},
		{`General" kg"`, "2.5", "2.5 kg"},
		{"0.00E+00", "0.000123456", "1.23E-04"}, {"0.0E+0", "9999", "1.0E+4"}, {"##0.0E+0", "12345", "12.3E+3"},
		{"# ?/?", "3.5", "3 1/2"}, {"# ??/??", "0.3333", "1/3"}, {"?/8", "1.25", "10/8"}, {"# ?/?", "2", "2"},
		{"# ?/10", "0.3", "3/10"},
		{"000-00-0000", "12345678", "012-34-5678"},
		{`[<=9999999]###-####;(###) ###-####`, "2125551234", "(212) 555-1234"},
		{`[>=1000]0.0,"k";0`, "-12", "-12"}, {"@", "12", "12"}, {"0", "12345678901234567", "12345678901234567"},
		{"#,##0.00 CHF", "4", "4.00 CHF"}, {"0 USD", "4", "4 USD"}, {`_("EUR"* 0_)`, "4", "EUR 4"},
		{"#_ ?/?", "3.5", "3 1/2"},
		{"h:mm", "45322.4375", "2024-01-31T10:30:00"}, {"[h]:mm", "400.5", "9612:00:00"},
		{"[h]:mm", "-0.5", "-12:00:00"},
		{"yyyy-mm-dd 00:00", "45322", "2024-01-31"}, {"[mm]", "0.0625", "01:30:00"},
		{"mm:ss.00", "0.000965856", "00:01:23.45"},
	} {
		parts := RichWorkbook(SheetData(SheetRow("Item"), SheetRow(`<c s="0"><v>`+c[1]+"</v></c>")), "")
		parts[7] = `<s><numFmts><numFmt numFmtId="200" formatCode="` + html.EscapeString(c[0]) + `"/></numFmts>` +
			`<cellXfs><xf numFmtId="200"/></cellXfs></s>`
		if got := read(t, "f.xlsx", ZipOf(t, parts...)); !strings.Contains(got, "| "+c[2]+" |") {
			t.Errorf("%s in %s: got %s, want %s", c[1], c[0], got, c[2])
		}
	}
}

// layoutSheet has a hidden column and row, merged cells and a link.
func layoutSheet(text string) string {
	return `<cols><col min="4" max="4" hidden="1"/></cols>` + SheetData(SheetRow("ID", "Site", text, "Rate"),
		SheetRow("7", "Harbour", "seal", `<c s="1"><v>0.5</v></c>`), HiddenRow("", "", "bearing"), SheetRow(),
		SheetRow("", "", "hose")) +
		`<mergeCell ref="A2:A3"/><mergeCell ref="B2:B4"/><hyperlink ref="B2" r:id="r1"/>`
}

func TestLayoutOfASheet(t *testing.T) {
	const site = "[Harbour](https://a.example/)"
	for _, c := range []struct{ sheet, state, want string }{
		{layoutSheet("Text"), "visible", "7||seal⏎⏎Site: " + site +
			`⏎Rate (hidden): 50.00%|{"hidden_columns":["rate"],"rate":0.5,"site":"Harbour"}` +
			"\nf.xlsx:2||bearing⏎⏎Site: " + site + `⏎(hidden)|{"hidden":true,"id":"7","site":"Harbour"}` +
			"\nf.xlsx:3||hose|"},
		{layoutSheet("Part"), "veryHidden",
			"f.xlsx|f.xlsx|# S (hidden)⏎⏎| ID | Site | Part | Rate (hidden) |⏎|-|-|-|-|⏎| 7 | " + site +
				" | seal | 50.00% |⏎| 7 | " + site + ` | bearing (hidden row) |⏎|  |  | hose ||` +
				`{"format":"excel","path":"f.xlsx"}`},
		{SheetData(SheetRow("a", "b"), SheetRow("c", "d", "e")), "",
			`f.xlsx|f.xlsx|# S⏎⏎| a | b |  |⏎|-|-|-|⏎| c | d | e ||{"format":"excel","path":"f.xlsx"}`},
	} {
		if got := remarked(t, "f.xlsx", ZipOf(t, RichWorkbook(c.sheet, c.state)...)); got != c.want {
			t.Errorf("\n got %s\nwant %s", got, c.want)
		}
	}
}

func TestHeaderOfTwoRows(t *testing.T) {
	sheet := SheetData(SheetRow("Site", "Description", "Cost"), SheetRow("", "", "Parts", "Labour"),
		SheetRow("Quay", "seal", "high", "low"), SheetRow("Dock", "hose")) +
		`<mergeCell ref="A1:A2"/><mergeCell ref="B1:B2"/><mergeCell ref="C1:D1"/>`
	const want = "f.xlsx:2||seal⏎⏎Site: Quay⏎Cost Parts: high⏎Cost Labour: low|"
	if got := read(t, "f.xlsx", ZipOf(t, RichWorkbook(sheet, "")...)); !strings.Contains(got, want) {
		t.Errorf("\n got %s\nwant %s", got, want)
	}

	sheet = SheetData(SheetRow("Pumps", "Text", "Cost"), SheetRow("", "seal", "high"), SheetRow("", "hose", "low")) +
		`<mergeCell ref="A1:A3"/>`
	if got := read(t, "f.xlsx", ZipOf(t, RichWorkbook(sheet, "")...)); !strings.Contains(got, "Cost: low") {
		t.Errorf("with a caption beside all rows: got %s", got)
	}
}

func TestLowerRowsOfAHeaderNameTheColumns(t *testing.T) {
	const (
		years  = "Region,Notes,2023,,2024\n,,H1,H2,H1,H2\nNorth,It grew a lot,1,2,3,4\nSouth,It fell a bit,5,6,7,8\n"
		halves = `f.xlsx:2||It grew a lot⏎⏎Region: North|{"2023_h1":"1","2023_h2":"2","2024_h1":"3","2024_h2":"4",`
	)
	for _, c := range []struct{ name, table, merged, want string }{
		{"merged down and across", years, "A1:A2 B1:B2 C1:D1 E1:F1", halves},
		{"merged only across", years, "C1:D1 E1:F1", halves},
		{"three rows", "Text,Cost\n,Parts,,Labour\n,net,gross\nseal the pump,1,2,3\n", "A1:A3 B1:D1 B2:C2 D2:D3",
			`f.xlsx:3||seal the pump|{"cost_labour":"3","cost_parts_gross":"2","cost_parts_net":"1"}`},
		{"no column becomes the id", "Text,Doc\n,Kind,ID\nseal the pump,1,2\n", "A1:A2 B1:C1",
			"f.xlsx:2||seal the pump|"},
		{"numbers are data", "Text,Size\n,1,2\nseal the pump,3,4\n", "B1:C1", "f.xlsx:1||"},
		{"a sentence below a wide cell", "Pumps,Text,\n,The lamp is out\n,The door is stuck\n", "A1:A2 B1:C1",
			"f.xlsx:1||The lamp"},
		{"a caption beside the only row", "Pumps,Text,Date\n,seal,today\n", "A1:A2", "f.xlsx:1||seal"},
	} {
		sheet := SheetData(SheetOf(c.table))
		for cells := range strings.FieldsSeq(c.merged) {
			sheet += `<mergeCell ref="` + cells + `"/>`
		}
		if got := read(t, "f.xlsx", ZipOf(t, RichWorkbook(sheet, "")...)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// drawnWorkbook has check boxes on a row and below the rows, a text box and a chart.
func drawnWorkbook() []string {
	box := func(row int, checked string) string {
		return fmt.Sprintf(`<v:shape><v:textbox><div><font>Paid</font></div></v:textbox>`+
			`<x:ClientData ObjectType="Checkbox">`+
			`<x:Anchor>1, 5, %d, 18, 2, 0, %d, 1</x:Anchor>%s</x:ClientData></v:shape>`, row-2, row, checked)
	}
	return append(RichWorkbook(layoutSheet("Part"), ""),
		"xl/v.vml", "<xml>"+box(5, "<x:Checked>1</x:Checked>")+box(9, "")+"</xml>",
		"xl/d.xml", `<xdr:wsDr><xdr:sp><a:p><a:r><a:t>Draft</a:t></a:r></a:p></xdr:sp><c:chart r:id="r1"/></xdr:wsDr>`,
		"xl/_rels/d.xml.rels", Relationships("chart", "c.xml"),
		"xl/c.xml",
		`<c:chartSpace><c:chart><c:title><c:tx><c:rich><a:p><a:r><a:t>Faults</a:t></a:r></a:p></c:rich>`+
			`</c:tx></c:title>`+
			`<c:plotArea/></c:chart></c:chartSpace>`)
}

func TestDrawingsOfASheet(t *testing.T) {
	const want = "|  | [x] Paid | hose |⏎⏎- [ ] Paid⏎⏎Draft⏎⏎Chart: Faults|"
	if got := remarked(t, "f.xlsx", ZipOf(t, drawnWorkbook()...)); !strings.Contains(got, want) {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}
