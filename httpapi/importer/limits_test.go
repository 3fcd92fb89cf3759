package importer

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/parquet-go/parquet-go"

	"github.com/snipdb/snipdb/httpapi/importer/internal/limit"
	. "github.com/snipdb/snipdb/httpapi/importer/internal/officetest"
)

// allocated reads a file, and returns how many bytes that has allocated, and its first error.
func allocated(name, content string) (bytes uint64, failure string) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	result, err := ReadFile(name, []byte(content), Options{Window: 256})
	runtime.ReadMemStats(&after)
	if err != nil {
		failure = err.Error()
	} else if len(result.Failures) > 0 {
		failure = result.Failures[0].Detail
	}
	return after.TotalAlloc - before.TotalAlloc, failure
}

func numbered(format string, n int) string {
	var out strings.Builder
	for i := range n {
		fmt.Fprintf(&out, format, i)
	}
	return out.String()
}

//test:long
func TestSmallFilesThatWouldTakeGigabytes(t *testing.T) {
	r := strings.Repeat
	laughs := "---\na0: &a0 [x, x]\n"
	for i := range 18 {
		laughs += fmt.Sprintf("a%d: &a%d [%s]\n", i+1, i+1, r(fmt.Sprintf("*a%d, ", i), 9))
	}
	longStyle := NumberedParts(r(WordLine(WordRun(`<w:rStyle w:val="Up"/>`, "x")), 1000))
	longStyle[7] = `<w:style w:styleId="Up"><w:rPr><w:position w:val="` + r("x", 1<<20) + `"/></w:rPr></w:style>`
	longLink := NumberedParts(WordLine(`<w:hyperlink r:id="web" w:anchor="` + r("(", 170) + `"><w:r>` +
		r("<w:t>a</w:t><w:br/>", 42_000) + "</w:r></w:hyperlink>"))
	struck := r("a\n", 20_000)
	for range 30 {
		struck = MathOf("borderBox", "borderBoxPr", "<m:strikeH/>", "e", struck)
	}
	for _, c := range []struct{ name, content, want string }{
		{"style.docx", ZipOf(t, longStyle...), ""},
		{"link.docx", ZipOf(t, longLink...), limit.ErrTooMuchText.Error()},
		{"struck.docx", ZipOf(t, WordParts(WordLine("<m:oMath>"+struck+"</m:oMath>"))...), ""},
		{"cell.html", `<table><tr><th>a<th>b<tr><td colspan="20000" rowspan="20000">x</table>`, ""},
		{"spans.html", "<table><tr>" + r("<td colspan=32 rowspan=0>x", 2000) + r("<tr>", 20_000),
			limit.ErrTooMuchText.Error()},
		{"selectors.html",
			"<style>" + r("x "+r("div ", 40)+"{display:none}", 100) + "</style>" + r("<div>", 400) + "x", ""},
		{"counters.html", `<style>p::before {content: "` + r("x", 240) + `"}</style>` + r("<p>", 5000), ""},
		{"lists.html", r("<ul><li>", 2500) + "x", "512"},
		{"reopened.html", "<p>" + numbered("<b id=%d>", 400) + r("<p>x", 50_000), "elements"},
		{"attributes.html", "<p><b" + numbered(" a%d=1", 12_000) + ">" + r("<p>x", 25_000), "elements"},
		{"sloppy.html", "<table>" + numbered("<tr><td><font size=%d>x<td><b>y", 2000), ""},
		{"objects.json", `{"a":[` + r("{},", limit.MaxObjects) + "{}]}", "objects"},
		{"separators.csv", "text,a\n" + r("x,1\n", 10) + `"` + r("x", sampleBytes) + `"` + r(",", 2*limit.MaxObjects),
			"separators"},
		{"dictionary.xz", "\xfd7zXZ\x00\x00\x04\xe6\xd6\xb4\x46\x02\x00\x21\x01\x28\x00\x00\x00crc.", "dictionary"},
		{"list.parquet", parquetOf(t, []struct{ List []bool }{{make([]bool, limit.MaxObjects+100_000)}},
			parquet.Compression(&parquet.Zstd)), "lists"},
		{"lists.json", r("[", 2500) + `{"text":"` + r("a b ", 50_000) + `"}` + r("]", 2500), "nested"},
		{"quotes.md", r(">", 100_000) + " x\n" + r("y\n", 50_000), ""},
		{"aliases.md", laughs + "---\nx", ""},
		{"brackets.md", "---\na: " + r("[", 30_000) + "\n---\nx", ""},
		{"columns.csv", "text" + r(",a", 100_000) + "\nx\n", "columns"},
		{"parts.eml", numbered("Content-Type: multipart/mixed; boundary=%[1]d\n\n--%[1]d\n", 5000), "parts"},
		{"deep.docx", ZipOf(t, WordParts(r("<w:tbl>", 10_000))...), "nested"},
		{"tables.docx", ZipOf(t, WordParts(r("<w:tbl><w:tr><w:tc>", 80)+Paragraph("", r("abcdefg ", 50_000))+
			r("</w:tc><w:tc/></w:tr></w:tbl>", 80))...), limit.ErrTooMuchText.Error()},
		{"spans.docx", ZipOf(t, WordParts("<w:tbl><w:tr>"+
			r(`<w:tc><w:tcPr><w:gridSpan w:val="2000000000"/></w:tcPr></w:tc>`, 20_000)+"</w:tr></w:tbl>")...),
			limit.ErrTooMuchText.Error()},
		{"merged.xlsx", ZipOf(t, RichWorkbook(SheetData(SheetRow("a"), SheetRow("", "b"))+
			r(`<mergeCell ref="A1:XFD2000000000"/><hyperlink ref="A1:XFD2000000000" r:id="r1"/>`, 1000), "")...), ""},
		{"wide.xlsx", ZipOf(t, ExcelParts(SheetRow(`<c r="ZZZZZZ1"><v>1</v></c>`))...), "columns"},
	} {
		bytes, failure := allocated(c.name, c.content)
		if bytes > 200<<20 || !strings.Contains(failure, c.want) || c.want == "" && failure != "" {
			t.Errorf("%s, of %d bytes: %d MiB, and %q instead of %q",
				c.name, len(c.content), bytes>>20, failure, c.want)
		}
	}
}

func TestDecompressionIsLimited(t *testing.T) {
	r := strings.Repeat
	shared := ExcelParts(r(SheetRow(`<c t="s"><v>0</v></c>`), 1000))
	shared[3] = "<sst><si><t>" + r("x", 10_000) + "</t></si></sst>"
	type text struct {
		Text string `parquet:"text,dict"`
	}
	gz := func(text string) string {
		return compress(t, func(w io.Writer) (*gzip.Writer, error) { return gzip.NewWriter(w), nil }, text)
	}
	for name, content := range map[string]string{
		"f.txt.gz.gz": gz(gz(r("x", 1<<20))),
		"f.zip":       ZipOf(t, "a.txt", r("x", 1<<20)),
		"nested.zip":  ZipOf(t, "a.zip", ZipOf(t, "a.txt", r("x", 1<<20))),
		"f.docx":      ZipOf(t, WordParts(r(" ", 1<<20))...),
		"f.xlsx":      ZipOf(t, shared...),
		"f.parquet":   parquetOf(t, slices.Repeat([]text{{r("x", 1000)}}, 10_000)),
	} {
		f := newFiles(Options{})
		f.single = true
		f.unpacked.Used = f.unpacked.Left() // only the ratio is left, which keeps the files small
		source := f.source(func() error {
			return f.stream(name, &countingReader{strings.NewReader(content), &f.done}, 0)
		})
		if got := describe(source); !strings.HasSuffix(got, limit.ErrUnpacked.Error()) {
			t.Errorf("%s: got %.200s", name, got)
		}
	}
}

// repetitive returns files with n of something that a careless reader would handle in quadratic time or memory.
func repetitive(tb testing.TB, n int) map[string]string {
	r := strings.Repeat
	return map[string]string{
		"comments.html": r("text<!---->", n),
		"lists.html":    r("<ul><li>", 200) + r("<li>x", n),
		"siblings.html": r("<ul><li>x</ul>", n),
		"bold.html":     r("<b>x</b><i>y</i><code>z</code>", n),
		"links.html":    r("<span>", 400) + r("<a href=x>y</a><br>", n),
		"scripts.html":  r("<sup>", 300) + r("1<sub>2</sub><s>3</s>", n),
		"math.html":     "<math>" + r("<msqrt>", 300) + r("<mn>1</mn>", n),
		"rules.html":    "<style>" + numbered("p .a%d, p {display: block}", n) + "</style>" + r("<p>x", n),
		"rows.html":     "<table><tr>" + r("<td>x", n) + r("<tr><td>y", n),
		"table.md":      r("|a", n) + "\n" + r("|-", n) + "\n" + r("|b\n", n),
		"heading.md":    "# " + r("long ", n) + "\n" + r("## a\n## b\nx\n", n),
		"items.md":      "Do:\n" + r("- a\n  - b\n", n),
		"links.md":      r("[a](", n) + r("*_", n),
		"pictures.md":   r("data:a/b;", n) + r("data:a/b,", n),
		"code.md":       r("a. ", n) + "\n" + r("```\nx\n```\n", n),
		"word.txt":      r("wordwordword", n),
		"fields.json": `{"text":"x",` + numbered(`"f%d":1,`, n) +
			`"metadata":{` + numbered(`"f%d":2,`, n) + `"z":1}}`,
		"nested.json":    r(`{"a":[`, 5) + r(`{"text":"x"},`, n) + `{"text":"x"}` + r("]}", 5),
		"names.csv":      "text" + r(",a", n/4) + "\n" + r("x\n", n),
		"indented.py":    numbered("def f%d():\n  if x:\n    y\n", n),
		"paragraph.docx": ZipOf(tb, WordParts(r(Paragraph("", "x"), n))...),
		"rows.xlsx":      ZipOf(tb, ExcelParts(r(SheetRow("a", "b"), n))...),
	}
}

func TestMemoryIsLinear(t *testing.T) {
	const n, factor = 500, 4
	large := repetitive(t, factor*n)
	for name, content := range repetitive(t, n) {
		small, _ := allocated(name, content)
		if bytes, failure := allocated(name, large[name]); failure != "" || bytes > 2*factor*small {
			t.Errorf("%s: %d bytes, and %d for %d times the input; %s", name, small, bytes, factor, failure)
		}
	}
}

// BenchmarkRepetitive shows whether time is linear: the throughput of the two sizes should be similar.
func BenchmarkRepetitive(b *testing.B) {
	for _, n := range []int{4000, 32_000} {
		for name, content := range repetitive(b, n) {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					if _, err := ReadFile(name, []byte(content), Options{Window: 256}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
