package office_test

import (
	"fmt"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func wordItem(list, level int, text string) string {
	return WordLine(fmt.Sprintf(`<w:pPr><w:numPr><w:ilvl w:val="%d"/><w:numId w:val="%d"/></w:numPr></w:pPr>`, level,
		list),
		WordRun("", text))
}

func wordCell(properties, text string) string {
	return "<w:tc><w:tcPr>" + properties + "</w:tcPr>" + Paragraph("", text) + "</w:tc>"
}

func fieldRuns(form, instruction, result string) string {
	return `<w:r><w:fldChar w:fldCharType="begin"><w:ffData>` + form + `</w:ffData></w:fldChar><w:instrText>` +
		instruction +
		`</w:instrText><w:fldChar w:fldCharType="separate"/></w:r>` + WordRun("", result) +
		`<w:r><w:fldChar w:fldCharType="end"/></w:r>`
}

var (
	wordMarkup = WordLine(WordRun("", "10"), WordRun(`<w:rStyle w:val="Power"/>`, "6"), WordRun("", " H"),
		WordRun(`<w:vertAlign w:val="subscript"/>`, "2"), WordRun("", "O "), WordRun("<w:strike/>", "40"),
		WordRun(`<w:strike w:val="0"/>`, " 5 "), `<w:r><w:sym w:font="Symbol" w:char="F06D"/></w:r>`, WordRun("", "g "),
		WordRun(`<w:rFonts w:ascii="Symbol"/>`, "W"), WordRun("", " main\u00adtain "), WordRun("<w:vanish/>", "secret"),
		`<w:hyperlink r:id="web">`+WordRun("", "here")+"</w:hyperlink>", WordRun("", " "),
		fieldRuns("", `HYPERLINK "https://example.org/" \l "b"`, "there"), WordRun("", " "),
		fieldRuns(`<w:checkBox><w:default w:val="0"/><w:checked/></w:checkBox>`, "FORMCHECKBOX", ""), WordRun("", " 3"),
		"<m:oMath>"+MathOf("f", "num", "1", "den", "2")+"</m:oMath>")
	wordClauses = wordItem(1, 0, "a") + wordItem(1, 1, "b") + wordItem(1, 2, "c") + wordItem(1, 1, "d") +
		wordItem(1, 2, "e") +
		wordItem(1, 0, "f") + wordItem(2, 0, "g") + wordItem(2, 0, "h")
	wordMerged = "<w:tbl><w:tr>" + wordCell("", "Site") + wordCell("", "Fault") + "</w:tr><w:tr>" +
		wordCell(`<w:vMerge w:val="restart"/>`, "Quay") + wordCell("", "seal") +
		"</w:tr><w:tr><w:tc><w:tcPr><w:vMerge/></w:tcPr><w:p/></w:tc>" +
		"<w:tc><w:tbl><w:tr>" + wordCell("", "a") + wordCell("", "b") + "</w:tr></w:tbl></w:tc></w:tr>" +
		`<w:tr><w:trPr><w:gridBefore w:val="1"/></w:trPr>` + wordCell("", "hose") + "</w:tr></w:tbl>"
)

func TestWordIsStoredAsItIsShown(t *testing.T) {
	for _, c := range []struct{ name, body, want string }{
		{"inline markup", wordMarkup, "10^6 H2O ~~40~~ 5 µg Ω maintain [here](https://example.org/a) " +
			"[there](https://example.org/#b) [x] 3 1/2 left out: [hidden texts:1]"},
		{"clauses", wordClauses, "1. a⏎   - 1.1 b⏎     - (a) c⏎   - 1.2 d⏎     - (a) e⏎2. f⏎7. g⏎8. h"},
		{"headings that styles number", Paragraph("H1", "Rent") + Paragraph("H2", "Due") + Paragraph("", "x"),
			"## Article I Rent > 1.01 Due⏎⏎x"},
		{"merged, nested and skipped cells", wordMerged,
			"| Site | Fault |⏎|-|-|⏎| Quay | seal |⏎| Quay | a, b |⏎|  | hose |"},
		{"a merged cell with an empty run", strings.Replace(wordMerged, "<w:p/>", Paragraph("", ""), 1),
			"| Site | Fault |⏎|-|-|⏎| Quay | seal |⏎| Quay | a, b |⏎|  | hose |"},
		{"a drop cap",
			WordLine(`<w:pPr><w:framePr w:dropCap="drop"/></w:pPr>`, WordRun(`<w:position w:val="-9"/>`, "O")) +
				Paragraph("", "nce"), "Once"},
		{"a check box as a content control",
			WordLine(`<w:sdt><w:sdtPr><w14:checkbox><w14:checked w14:val="0"/></w14:checkbox>`+
				"</w:sdtPr>"+WordRun("", "☐")+"</w:sdt>", WordRun("", " no")), "[ ] no"},
		{"an equation", WordLine("<m:oMath>" +
			MathOf("f", "num", MathOf("rad", "e", MathOf("sSup", "e", "b", "sup", "2")), "den", "2a") +
			"</m:oMath>"), "(sqrt(b^2))/(2a)"},
	} {
		if got := shownText(t, "f.docx", NumberedParts(c.body)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestOnlyPageNumbersAreLeftOut(t *testing.T) {
	parts := append(WordParts(Paragraph("", "x")), "word/c.xml", "<w:comment>"+Paragraph("", "42")+"</w:comment>",
		"word/f.xml", Paragraph("", "7"))
	parts[7] = Relationships("comments", "c.xml", "footer", "f.xml")
	if got, want := shownText(t, "f.docx", parts), "x¶# Comments⏎⏎42"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAParagraphIsNoHeading(t *testing.T) {
	for text, want := range map[string]string{
		"# of units": `\# of units`, "#": `\#`, "#</w:t><w:tab/><w:t>Part": `\# Part`, "#1 is best": "#1 is best",
		"&lt;5 mg": "<5 mg",
	} {
		body := Paragraph("", "a") + Paragraph("", text) + Paragraph("", "b")
		got := read(t, "f.docx", ZipOf(t, WordParts(body)...))
		if !strings.Contains(got, "|a⏎⏎"+want+"⏎⏎b") {
			t.Errorf("%q: got %s", text, got)
		}
	}
}
