package files

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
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
