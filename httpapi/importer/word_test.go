package importer

import (
	"fmt"
	"strings"
	"testing"
)

// shownText returns the snippets of a file that is one document, and what is left out.
func shownText(t *testing.T, name string, parts []string) string {
	t.Helper()
	document, leftOut, _ := strings.Cut(remarked(t, name, zipOf(t, parts...)), "\n")
	fields := strings.SplitN(document, "|", 3)
	text, _, _ := strings.Cut(fields[len(fields)-1], `|{"format"`)
	return strings.TrimSpace(text + " " + leftOut)
}

func wordRun(properties, text string) string {
	return "<w:r><w:rPr>" + properties + "</w:rPr><w:t>" + text + "</w:t></w:r>"
}

func wordLine(runs ...string) string { return "<w:p>" + strings.Join(runs, "") + "</w:p>" }

func wordItem(list, level int, text string) string {
	return wordLine(fmt.Sprintf(`<w:pPr><w:numPr><w:ilvl w:val="%d"/><w:numId w:val="%d"/></w:numPr></w:pPr>`, level,
		list),
		wordRun("", text))
}

func wordCell(properties, text string) string {
	return "<w:tc><w:tcPr>" + properties + "</w:tcPr>" + paragraph("", text) + "</w:tc>"
}

func fieldRuns(form, instruction, result string) string {
	return `<w:r><w:fldChar w:fldCharType="begin"><w:ffData>` + form + `</w:ffData></w:fldChar><w:instrText>` +
		instruction +
		`</w:instrText><w:fldChar w:fldCharType="separate"/></w:r>` + wordRun("", result) +
		`<w:r><w:fldChar w:fldCharType="end"/></w:r>`
}

func mathOf(name string, arguments ...string) string {
	out := ""
	for i := 0; i < len(arguments); i += 2 {
		content := arguments[i+1]
		if !strings.HasPrefix(content, "<") {
			content = "<m:r><m:t>" + content + "</m:t></m:r>"
		}
		out += "<m:" + arguments[i] + ">" + content + "</m:" + arguments[i] + ">"
	}
	return "<m:" + name + ">" + out + "</m:" + name + ">"
}

func numberedParts(body string) []string {
	level := func(at int, format, pattern, more string) string {
		return fmt.Sprintf(
			`<w:lvl w:ilvl="%d"><w:start w:val="1"/><w:numFmt w:val="%s"/><w:lvlText w:val="%s"/>%s</w:lvl>`,
			at, format, pattern, more)
	}
	return []string{
		"[Content_Types].xml", "<Types/>",
		"word/document.xml", "<w:document><w:body>" + body + "</w:body></w:document>",
		"word/_rels/document.xml.rels", strings.Replace(relationships("styles", "s.xml", "numbering", "n.xml"), "</",
			`<Relationship Id="web" Type="a/hyperlink" Target="https://example.org/a" TargetMode="External"/></`, 1),
		"word/s.xml", `<w:styles><w:style w:styleId="Up"><w:rPr><w:vertAlign w:val="superscript"/></w:rPr></w:style>` +
			`<w:style w:styleId="Power"><w:basedOn w:val="Up"/></w:style>` +
			`<w:style w:styleId="H1"><w:name w:val="heading 1"/><w:pPr><w:numPr><w:numId w:val="3"/></w:numPr>` +
			`</w:pPr></w:style>` +
			`<w:style w:styleId="H2"><w:name w:val="heading 2"/><w:pPr><w:numPr><w:numId w:val="3"/></w:numPr>` +
			`</w:pPr></w:style></w:styles>`,
		"word/n.xml", `<w:numbering><w:abstractNum w:abstractNumId="0">` + level(0, "decimal", "%1.", "") +
			level(1, "decimal", "%1.%2", "") + level(2, "lowerLetter", "(%3)", "") +
			`</w:abstractNum><w:abstractNum w:abstractNumId="1">` +
			level(0, "upperRoman", "Article %1", "") +
			level(1, "decimalZero", "%1.%2", `<w:isLgl/><w:pStyle w:val="H2"/>`) +
			`</w:abstractNum><w:num w:numId="1"><w:abstractNumId w:val="0"/></w:num><w:num w:numId="2">` +
			`<w:abstractNumId w:val="0"/>` +
			`<w:lvlOverride w:ilvl="0"><w:startOverride w:val="7"/></w:lvlOverride></w:num>` +
			`<w:num w:numId="3"><w:abstractNumId w:val="1"/></w:num></w:numbering>`,
	}
}

var (
	wordMarkup = wordLine(wordRun("", "10"), wordRun(`<w:rStyle w:val="Power"/>`, "6"), wordRun("", " H"),
		wordRun(`<w:vertAlign w:val="subscript"/>`, "2"), wordRun("", "O "), wordRun("<w:strike/>", "40"),
		wordRun(`<w:strike w:val="0"/>`, " 5 "), `<w:r><w:sym w:font="Symbol" w:char="F06D"/></w:r>`, wordRun("", "g "),
		wordRun(`<w:rFonts w:ascii="Symbol"/>`, "W"), wordRun("", " main\u00adtain "), wordRun("<w:vanish/>", "secret"),
		`<w:hyperlink r:id="web">`+wordRun("", "here")+"</w:hyperlink>", wordRun("", " "),
		fieldRuns("", `HYPERLINK "https://example.org/" \l "b"`, "there"), wordRun("", " "),
		fieldRuns(`<w:checkBox><w:default w:val="0"/><w:checked/></w:checkBox>`, "FORMCHECKBOX", ""), wordRun("", " 3"),
		"<m:oMath>"+mathOf("f", "num", "1", "den", "2")+"</m:oMath>")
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
		{"headings that styles number", paragraph("H1", "Rent") + paragraph("H2", "Due") + paragraph("", "x"),
			"## Article I Rent > 1.01 Due⏎⏎x"},
		{"merged, nested and skipped cells", wordMerged,
			"| Site | Fault |⏎|-|-|⏎| Quay | seal |⏎| Quay | a, b |⏎|  | hose |"},
		{"a merged cell with an empty run", strings.Replace(wordMerged, "<w:p/>", paragraph("", ""), 1),
			"| Site | Fault |⏎|-|-|⏎| Quay | seal |⏎| Quay | a, b |⏎|  | hose |"},
		{"a drop cap",
			wordLine(`<w:pPr><w:framePr w:dropCap="drop"/></w:pPr>`, wordRun(`<w:position w:val="-9"/>`, "O")) +
				paragraph("", "nce"), "Once"},
		{"a check box as a content control",
			wordLine(`<w:sdt><w:sdtPr><w14:checkbox><w14:checked w14:val="0"/></w14:checkbox>`+
				"</w:sdtPr>"+wordRun("", "☐")+"</w:sdt>", wordRun("", " no")), "[ ] no"},
		{"an equation", wordLine("<m:oMath>" +
			mathOf("f", "num", mathOf("rad", "e", mathOf("sSup", "e", "b", "sup", "2")), "den", "2a") +
			"</m:oMath>"), "(sqrt(b^2))/(2a)"},
	} {
		if got := shownText(t, "f.docx", numberedParts(c.body)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestOnlyPageNumbersAreLeftOut(t *testing.T) {
	parts := append(wordParts(paragraph("", "x")), "word/c.xml", "<w:comment>"+paragraph("", "42")+"</w:comment>",
		"word/f.xml", paragraph("", "7"))
	parts[7] = relationships("comments", "c.xml", "footer", "f.xml")
	if got, want := shownText(t, "f.docx", parts), "x¶# Comments⏎⏎42"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAParagraphIsNoHeading(t *testing.T) {
	for text, want := range map[string]string{
		"# of units": `\# of units`, "#": `\#`, "#</w:t><w:tab/><w:t>Part": `\# Part`, "#1 is best": "#1 is best",
		"&lt;5 mg": "<5 mg",
	} {
		body := paragraph("", "a") + paragraph("", text) + paragraph("", "b")
		got := read(t, "f.docx", zipOf(t, wordParts(body)...), Options{})
		if !strings.Contains(got, "|a⏎⏎"+want+"⏎⏎b") {
			t.Errorf("%q: got %s", text, got)
		}
	}
}
