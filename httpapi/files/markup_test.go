package files

import (
	"fmt"
	"strings"
	"testing"
)

func TestMarkupIsConverted(t *testing.T) {
	const page, text = `<p>K&ouml;ln <s>9</s></p>`, "Köln ~~9~~"
	const boxes = `<style>.t{display:inline-block}</style>`
	for _, c := range []struct{ file, content, want string }{
		{"f.json", `[{"from":"Ana","body":{"contentType":"html","content":"` + page + `"}}]`, "Ana: " + text},
		{"f.json", `[{"mime_type":"text/html; charset=utf-8","text":"` + page + `"}]`, text},
		{"f.json", `[{"content":{"type":"html","value":"` + page + `"}}]`, text},
		{"f.json", `[{"id":1,"content_html":"<p>one two three</p>"}]`, "one two three"},
		{"f.csv", "Title,Body (HTML)\nT,<p>one two three</p>\n", "one two three"},
		{"f.csv", "format,text\nhtml," + page + "\n", text + "⏎⏎format: html"},
		{"f.json", `[{"content_type":"text/html","text":"a < b\nc"}]`, "a < b⏎c"},
		{"f.json", `[{"text":["only ",{"type":"strikethrough","text":"900"}," 950"]}]`, "only ~~900~~ 950"},
		{"f.json", `[{"text":"","blocks":[{"text":"900","style":{"strike":true}}]}]`, "~~900~~"},
		{"f.html", `<p>Run <![CDATA[a > b]]></p><script>//<![CDATA[` + "\n" + `x</script>`, "Run a > b"},
		{"f.html", "<p>sh</p><ac:plain-text-body><![CDATA[# a\nb <c>]]></ac:plain-text-body>",
			"sh⏎⏎```⏎# a⏎b <c>⏎```"},
		{"f.eml", mailPart("text/html", "<![CDATA[a > b]]>"), "a > b"},
		{"f.html", boxes + `is<span class=t>legal</span><span class=t>1</span><span class=t>2</span>.`,
			"is legal 1 2."},
		{"f.html", `<span style="display:inline-flex">legal</span>now`, "legal now"},
		{"f.html", boxes + `<span class=t>S</span><span class=t>M</span>`, "S M"},
	} {
		_, got, _ := strings.Cut(idsAndTexts(t, c.file, c.content, Options{}), " ")
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.content, got, c.want)
		}
	}
}

func TestUndeclaredHTMLIsKeptWithANote(t *testing.T) {
	got, err := ReadFile("f.json", []byte(`[{"text":"<p>x</p>"}]`), Options{})
	if err != nil || got.Documents[0].Content[0] != "<p>x</p>" ||
		!strings.Contains(fmt.Sprint(got.Notes), "HTML tags") {
		t.Errorf("%+v, %v", got, err)
	}
}
