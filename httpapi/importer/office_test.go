package importer

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/parquet-go/parquet-go"
	"golang.org/x/text/encoding/unicode"

	"github.com/snipdb/snipdb/httpapi/importer/internal/textenc"
)

// relationships returns a part with relationships, given as pairs of kind and target. Their ids are r1, r2 and so on.
func relationships(pairs ...string) string {
	out := "<Relationships>"
	for i := 0; i < len(pairs); i += 2 {
		out += fmt.Sprintf(`<Relationship Id="r%d" Type="http://example.org/%s" Target="%s"/>`,
			i/2+1, pairs[i], pairs[i+1])
	}
	return out + "</Relationships>"
}

func paragraph(style, text string) string {
	return `<w:p><w:pPr><w:pStyle w:val="` + style + `"/></w:pPr><w:r><w:t>` + text + `</w:t></w:r></w:p>`
}

func wordParts(body string) []string {
	return []string{
		"[Content_Types].xml", "<Types/>",
		"_rels/.rels", relationships("officeDocument", "word/document.xml"),
		"word/document.xml", "<w:document><w:body>" + body + "</w:body></w:document>",
		"word/_rels/document.xml.rels",
		relationships("styles", "styles.xml", "footnotes", "/word/notes.xml", "image", "a.png"),
		"word/styles.xml", `<w:styles><w:style w:styleId="berschrift1"><w:name w:val="heading 1"/></w:style>` +
			`<w:style w:styleId="Own"><w:name w:val="Own"/><w:basedOn w:val="berschrift1"/></w:style></w:styles>`,
		"word/notes.xml", `<w:footnotes><w:footnote w:id="0"><w:p/></w:footnote><w:footnote w:id="2">` +
			paragraph("", "In May.") + `</w:footnote></w:footnotes>`,
	}
}

var wordBody = paragraph("Title", "Report") + paragraph("berschrift1", "Kräne") +
	`<w:p><w:r><w:t>It was tes</w:t></w:r><w:del><w:r><w:delText>not</w:delText></w:r></w:del>` +
	`<w:ins><w:r><w:t>ted.</w:t>` +
	`<w:footnoteReference w:id="2"/></w:r></w:ins><w:r><w:instrText>PAGE</w:instrText></w:r></w:p>` +
	paragraph("", "# 7 is no heading") + paragraph("Own", "Pumps") +
	`<w:sdt><w:p><w:pPr><w:numPr><w:numId w:val="1"/></w:numPr></w:pPr><w:r><w:t>one</w:t></w:r></w:p></w:sdt>` +
	`<w:tbl><w:tr><w:tc>` + paragraph("", "a") + paragraph("", "b") + `</w:tc><w:tc>` + paragraph("", "c") +
	`</w:tc></w:tr></w:tbl>` +
	`<w:p><mc:AlternateContent><mc:Choice>` + paragraph("", "box") +
	`</mc:Choice><mc:Fallback>` + paragraph("", "box") +
	`</mc:Fallback></mc:AlternateContent></w:p>`

func excelParts(sheets ...string) []string {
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
		relationships(append(links, "sharedStrings", "strings.xml", "styles", "styles.xml")...))
}

// sheetRow returns a row of cells. Those that aren't XML are texts.
func sheetRow(cells ...string) string {
	for i, cell := range cells {
		if !strings.HasPrefix(cell, "<") {
			cells[i] = `<c t="inlineStr"><is><t>` + cell + `</t></is></c>`
		}
	}
	return "<row>" + strings.Join(cells, "") + "</row>"
}

var (
	recordSheet = sheetRow("Repairs") + sheetRow("ID", `<c t="s"><v>0</v></c>`, "day", "zip", "n", "at", "code", "ok",
		`<c r="K2" t="str"><v>far</v></c>`) +
		sheetRow(`<c><v>7</v></c>`, `<c t="s"><v>1</v></c>`, `<c s="1"><v>45322</v></c>`, `<c s="2"><v>1234</v></c>`,
			`<c s="3"><v>1.1000000000000001</v></c>`, `<c s="4"><v>45322.4375</v></c>`, "1.10", `<c t="b"><v>1</v></c>`,
			`<c><f>1+1</f></c>`, `<c r="K3"><v>12345678901234567</v></c>`)
	otherSheet = sheetRow("Stock") + sheetRow("Item", "Qty", "Place") + sheetRow("Winch", "<c><v>3</v></c>", "Oslo")
)

func shape(kind, text string) string {
	return `<p:sp><p:nvSpPr><p:nvPr><p:ph type="` + kind + `"/></p:nvPr></p:nvSpPr><a:p><a:r><a:t>` + text +
		`</a:t></a:r></a:p></p:sp>`
}

var slideParts = []string{
	"[Content_Types].xml", "<Types/>",
	"ppt/presentation.xml",
	`<p:presentation><p:sldId id="1" r:id="r2"/><p:sldId id="2" r:id="r1"/><p14:sldId id="1"/></p:presentation>`,
	"ppt/_rels/presentation.xml.rels", relationships("slide", "slides/1.xml", "slide", "slides/2.xml"),
	"ppt/slides/1.xml", "<p:sld><p:grpSp>" + shape("body", "Grüße") + "</p:grpSp>" + shape("sldNum", "2") + "</p:sld>",
	"ppt/slides/2.xml", "<p:sld>" + shape("body", "by Ann") + shape("ctrTitle", "The plan") + "</p:sld>",
	"ppt/slides/_rels/2.xml.rels", relationships("notesSlide", "../notes.xml", "video", "c.mp4"),
	"ppt/notes.xml", "<p:notes>" + shape("body", "Slowly.") + "</p:notes>",
}

var bookParts = []string{
	"mimetype", "application/epub+zip",
	"META-INF/container.xml", `<container><rootfile full-path="OPS/book.opf"/></container>`,
	"OPS/book.opf", `<package><dc:title>Harbour</dc:title><dc:creator>Jörg</dc:creator>` +
		`<item id="a" href="a%20b.xhtml"/>` +
		`<item id="z" href="z.xhtml"/><spine><itemref idref="z"/><itemref idref="a"/></spine></package>`,
	"OPS/a b.xhtml", `<html><body><h1>Two</h1><p>später</p></body></html>`,
	"OPS/z.xhtml", `<html><head><title/><script src="x"/></head><body><h1>One</h1><p>first</p></body></html>`,
}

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
		{"f.docx", wordParts(wordBody), `f.docx|Report|## Report > Kräne⏎⏎It was tested. [1]⏎⏎\# 7 is no heading¶` +
			`## Report > Pumps⏎⏎- one⏎⏎| a b | c |⏎|-|-|⏎⏎box¶# Notes⏎⏎[1] In May.|{"format":"word","path":"f.docx"}` +
			"\nleft out: [pictures:1 tracked deletions:1]"},
		{"f.xlsx", excelParts(recordSheet, otherSheet),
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
			if got := remarked(t, c.file, zipOf(t, parts...)); got != c.want {
				t.Errorf("%s, %s:\n got %s\nwant %s", c.file, name, got, c.want)
			}
		}
		file := zipOf(t, c.parts...)
		for name, content := range map[string]string{
			"all.zip": zipOf(t, c.file, file, "~$"+c.file, "the lock file of Office"),
			c.file + ".gz": compress(t,
				func(w io.Writer) (*gzip.Writer, error) { return gzip.NewWriter(w), nil }, file),
			strings.ToUpper(c.file): file,
			"f.zip":                 file,
			"f.doc":                 file,
		} {
			if got := strings.ReplaceAll(remarked(t, name, content), name, c.file); got != c.want {
				t.Errorf("%s as %s:\n got %s\nwant %s", c.file, name, got, c.want)
			}
		}
		for content, want := range map[string]string{
			compoundFile + "\xa1\xb1\x1a\xe1": "password", "id,text\n1,x\n": "it isn't what its name says",
			file[:len(file)/2]: "damaged", zipOf(t, "a", "b"): "damaged",
		} {
			got := read(t, c.file, content, Options{})
			if !strings.HasPrefix(got, "error: ") || !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %q", c.file, got, want)
			}
		}
	}
	protected := append(slices.Clone(bookParts),
		"META-INF/encryption.xml", `<e><CipherReference URI="OPS/z.xhtml"/></e>`)
	if got := read(t, "f.epub", zipOf(t, protected...), Options{}); !strings.Contains(got, "DRM") {
		t.Errorf("a book with DRM: %s", got)
	}
}

func TestDatesThatWereTypedIntoASheet(t *testing.T) {
	for typed, want := range map[string]string{
		"31.01.2024": "2024-01-31", "1/31/2024": "2024-01-31", "1/2/2024": "1/2/2024",
	} {
		rows := sheetRow("text", "day", "n") + sheetRow("x", typed, "12") + sheetRow("", "", "Total")
		file := zipOf(t, excelParts(rows)...)
		got := read(t, "f.xlsx", file, Options{})
		if got != `f.xlsx:1||x|{"day":"`+want+`","n":"12"}`+"\n"+`f.xlsx:2||n: Total|{"n":"Total"}` {
			t.Errorf("%s: got %s", typed, got)
		}
	}
}

func parquetOf[T any](tb testing.TB, rows []T, options ...parquet.WriterOption) string {
	tb.Helper()
	var b bytes.Buffer
	if err := parquet.Write(&b, rows, options...); err != nil {
		tb.Fatal(err)
	}
	return b.String()
}

type parquetRow struct {
	ID        uint64    `parquet:"id"`
	Text      string    `parquet:"text,dict"`
	Embedding []float32 `parquet:"embedding,list"`
	Day       int32     `parquet:"day,date"`
	At        time.Time `parquet:"at,timestamp(millisecond)"`
	Price     int64     `parquet:"price,decimal(2:18)"`
	Raw       []byte    `parquet:"raw"`
	Parts     []struct {
		Sizes []int32 `parquet:"sizes,list"`
		Code  *string `parquet:"code,optional"`
	} `parquet:"parts,list"`
}

func parquetRows() []parquetRow {
	code := "007"
	first := parquetRow{ID: 1<<64 - 1, Text: "x", Embedding: []float32{0.1, 2}, Day: 19753,
		Price: -1234567890123456789 / 10,
		At:    time.Date(2024, 1, 31, 10, 0, 0, 5e6, time.UTC), Raw: []byte{0xff}}
	first.Parts = slices.Grow(first.Parts, 2)[:2]
	first.Parts[0].Sizes, first.Parts[1].Code = []int32{1, 2}, &code
	return []parquetRow{first, {ID: 2, Text: "y", At: time.Unix(0, 0), Raw: []byte("ok")}}
}

func TestParquet(t *testing.T) {
	const want = `18446744073709551615||x[0.1 2]|{"at":"2024-01-31T10:00:00.005Z","day":"2024-01-31",` +
		`"parts":[{"code":null,"sizes":[1,2]},{"code":"007","sizes":[]}],` +
		`"price":-1234567890123456.78,"raw":null}` + "\n" +
		`2||y⏎⏎raw: ok|` +
		`{"at":"1970-01-01T00:00:00Z","day":"1970-01-01","embedding":[],"parts":[],"price":0.00,"raw":"ok"}` +
		"\nleft out: [binary values:1]"
	for i, option := range []parquet.WriterOption{
		parquet.Compression(&parquet.Snappy), parquet.Compression(&parquet.Zstd), parquet.Compression(&parquet.Gzip),
		parquet.Compression(&parquet.Lz4Raw), parquet.DataPageVersion(1), parquet.MaxRowsPerRowGroup(1),
	} {
		if got := remarked(t, "f.parquet", parquetOf(t, parquetRows(), option)); got != want {
			t.Errorf("form %d:\n got %s\nwant %s", i, got, want)
		}
	}
	file := parquetOf(t, parquetRows(), parquet.Compression(&parquet.Lz4Raw))
	for at := range file { // any of these bytes may be a length
		damaged := file[:at] + "\xff\xff\xff\x7f" + file[min(at+4, len(file)):]
		if bytes, _ := allocated("f.parquet", damaged); bytes > 100<<20 {
			t.Errorf("with damage at byte %d: %d MiB", at, bytes>>20)
		}
	}
	if got := read(t, "f.parquet", file[:200], Options{}); !strings.Contains(got, "can't be read") {
		t.Errorf("half a file: %s", got)
	}
}
