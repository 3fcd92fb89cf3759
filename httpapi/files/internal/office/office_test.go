package office_test

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

var wordBody = Paragraph("Title", "Report") + Paragraph("berschrift1", "Kräne") +
	`<w:p><w:r><w:t>It was tes</w:t></w:r><w:del><w:r><w:delText>not</w:delText></w:r></w:del>` +
	`<w:ins><w:r><w:t>ted.</w:t>` +
	`<w:footnoteReference w:id="2"/></w:r></w:ins><w:r><w:instrText>PAGE</w:instrText></w:r></w:p>` +
	Paragraph("", "# 7 is no heading") + Paragraph("Own", "Pumps") +
	`<w:sdt><w:p><w:pPr><w:numPr><w:numId w:val="1"/></w:numPr></w:pPr><w:r><w:t>one</w:t></w:r></w:p></w:sdt>` +
	`<w:tbl><w:tr><w:tc>` + Paragraph("", "a") + Paragraph("", "b") + `</w:tc><w:tc>` + Paragraph("", "c") +
	`</w:tc></w:tr></w:tbl>` +
	`<w:p><mc:AlternateContent><mc:Choice>` + Paragraph("", "box") +
	`</mc:Choice><mc:Fallback>` + Paragraph("", "box") +
	`</mc:Fallback></mc:AlternateContent></w:p>`

var (
	recordSheet = SheetRow("Repairs") + SheetRow("ID", `<c t="s"><v>0</v></c>`, "day", "zip", "n", "at", "code", "ok",
		`<c r="K2" t="str"><v>far</v></c>`) +
		SheetRow(`<c><v>7</v></c>`, `<c t="s"><v>1</v></c>`, `<c s="1"><v>45322</v></c>`, `<c s="2"><v>1234</v></c>`,
			`<c s="3"><v>1.1000000000000001</v></c>`, `<c s="4"><v>45322.4375</v></c>`, "1.10", `<c t="b"><v>1</v></c>`,
			`<c><f>1+1</f></c>`, `<c r="K3"><v>12345678901234567</v></c>`)
	otherSheet = SheetRow("Stock") + SheetRow("Item", "Qty", "Place") + SheetRow("Winch", "<c><v>3</v></c>", "Oslo")
)

func shape(kind, text string) string {
	return `<p:sp><p:nvSpPr><p:nvPr><p:ph type="` + kind + `"/></p:nvPr></p:nvSpPr><a:p><a:r><a:t>` + text +
		`</a:t></a:r></a:p></p:sp>`
}

var slideParts = []string{
	"[Content_Types].xml", "<Types/>",
	"ppt/presentation.xml",
	`<p:presentation><p:sldId id="1" r:id="r2"/><p:sldId id="2" r:id="r1"/><p14:sldId id="1"/></p:presentation>`,
	"ppt/_rels/presentation.xml.rels", Relationships("slide", "slides/1.xml", "slide", "slides/2.xml"),
	"ppt/slides/1.xml", "<p:sld><p:grpSp>" + shape("body", "Grüße") + "</p:grpSp>" + shape("sldNum", "2") + "</p:sld>",
	"ppt/slides/2.xml", "<p:sld>" + shape("body", "by Ann") + shape("ctrTitle", "The plan") + "</p:sld>",
	"ppt/slides/_rels/2.xml.rels", Relationships("notesSlide", "../notes.xml", "video", "c.mp4"),
	"ppt/notes.xml", "<p:notes>" + shape("body", "Slowly.") + "</p:notes>",
}

// compoundFile is the signature of the container in which Office stores an encrypted file.
const compoundFile = "\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"

// However a program saves a file, and however it arrives, its documents are the same.
func TestOfficeFilesAndTheirForms(t *testing.T) {
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	forms := map[string]func(name, content string) (string, string){
		"as it is": func(n, c string) (string, string) { return n, c },
		"backslashes from Windows": func(n, c string) (string, string) {
			return strings.ReplaceAll(n, "/", `\`), c
		},
		"names of parts in upper case": func(n, c string) (string, string) { return strings.ToUpper(n), c },
		"a byte order mark":            func(n, c string) (string, string) { return n, textenc.BOM + c },
		"indented, with CR LF": func(n, c string) (string, string) {
			return n, strings.ReplaceAll(c, "><w:", ">\r\n  <w:")
		},
		"other prefixes for namespaces": func(n, c string) (string, string) {
			return n, strings.ReplaceAll(c, "w:", "ns0:")
		},
		"UTF-16": func(n, c string) (string, string) {
			c, _ = utf16.NewEncoder().String(`<?xml version="1.0" encoding="UTF-16"?>` + c)
			return n, c
		},
	}
	for _, c := range []struct {
		file  string
		parts []string
		want  string
	}{
		{"f.docx", WordParts(wordBody), `f.docx|Report|## Report > Kräne⏎⏎It was tested. [1]⏎⏎\# 7 is no heading¶` +
			`## Report > Pumps⏎⏎- one⏎⏎| a b | c |⏎|-|-|⏎⏎box¶# Notes⏎⏎[1] In May.|{"format":"word","path":"f.docx"}` +
			"\nleft out: [pictures:1 tracked deletions:1]"},
		{"f.xlsx", ExcelParts(recordSheet, otherSheet),
			`7||Zürich⏎x⏎⏎n: 1.1 days|{"at":"2024-01-31T10:30:00","code":"1.10",` +
				`"day":"2024-01-31","far":12345678901234567,"n":1.1,"ok":true,"sheet":"S1","zip":"01234"}` + "\n" +
				`f.xlsx|f.xlsx|# S2⏎⏎Stock⏎⏎| Item | Qty | Place |⏎|-|-|-|⏎| Winch | 3 | Oslo ||` +
				`{"format":"excel","path":"f.xlsx"}` +
				"\nleft out: [formulas without a stored result:1 rows above the header of a table:1]"},
		{"f.pptx", slideParts, `f.pptx|The plan|# Slide 1: The plan⏎⏎by Ann⏎⏎Slowly.¶# Slide 2⏎⏎Grüße|` +
			`{"format":"powerpoint","path":"f.pptx"}` + "\nleft out: [embedded objects:1]"},
		{"f.epub", bookParts,
			`f.epub|Harbour|# One⏎⏎first¶# Two⏎⏎später|{"author":"Jörg","format":"epub","path":"f.epub"}`},
	} {
		for name, form := range forms {
			parts := slices.Clone(c.parts)
			for i := 0; i < len(parts); i += 2 {
				parts[i], parts[i+1] = form(parts[i], parts[i+1])
			}
			if got := remarked(t, c.file, ZipOf(t, parts...)); got != c.want {
				t.Errorf("%s, %s:\n got %s\nwant %s", c.file, name, got, c.want)
			}
		}
		file := ZipOf(t, c.parts...)
		for name, content := range map[string]string{
			"all.zip":               ZipOf(t, c.file, file, "~$"+c.file, "the lock file of Office"),
			c.file + ".gz":          gzipOf(t, file),
			strings.ToUpper(c.file): file,
			"f.zip":                 file,
			"f.doc":                 file,
		} {
			if got := strings.ReplaceAll(remarked(t, name, content), name, c.file); got != c.want {
				t.Errorf("%s as %s:\n got %s\nwant %s", c.file, name, got, c.want)
			}
		}
		for content, want := range map[string]string{
			compoundFile: "password", "id,text\n1,x\n": "it isn't what its name says",
			file[:len(file)/2]: "damaged", ZipOf(t, "a", "b"): "damaged",
		} {
			got := read(t, c.file, content)
			if !strings.HasPrefix(got, "error: ") || !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %q", c.file, got, want)
			}
		}
	}
	protected := append(slices.Clone(bookParts),
		"META-INF/encryption.xml", `<e><CipherReference URI="OPS/z.xhtml"/></e>`)
	if got := read(t, "f.epub", ZipOf(t, protected...)); !strings.Contains(got, "DRM") {
		t.Errorf("a book with DRM: %s", got)
	}
}

func TestDatesThatWereTypedIntoASheet(t *testing.T) {
	for typed, want := range map[string]string{
		"31.01.2024": "2024-01-31", "1/31/2024": "2024-01-31", "1/2/2024": "1/2/2024",
	} {
		rows := SheetRow("text", "day", "n") + SheetRow("x", typed, "12") + SheetRow("", "", "Total")
		file := ZipOf(t, ExcelParts(rows)...)
		got := read(t, "f.xlsx", file)
		if got != `f.xlsx:1||x|{"day":"`+want+`","n":"12"}`+"\n"+`f.xlsx:2||n: Total|{"n":"Total"}` {
			t.Errorf("%s: got %s", typed, got)
		}
	}
}
