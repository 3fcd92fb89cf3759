package office_test

import (
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

var bookParts = []string{
	"mimetype", "application/epub+zip",
	"META-INF/container.xml", `<container><rootfile full-path="OPS/book.opf"/></container>`,
	"OPS/book.opf", `<package><dc:title>Harbour</dc:title><dc:creator>Jörg</dc:creator>` +
		`<item id="a" href="a%20b.xhtml"/>` +
		`<item id="z" href="z.xhtml"/><spine><itemref idref="z"/><itemref idref="a"/></spine></package>`,
	"OPS/a b.xhtml", `<html><body><h1>Two</h1><p>später</p></body></html>`,
	"OPS/z.xhtml", `<html><head><title/><script src="x"/></head><body><h1>One</h1><p>first</p></body></html>`,
}

func TestABookHasItsStyleSheetsAndDrawings(t *testing.T) {
	parts := append(slices.Clone(bookParts), "OPS/css/a.css", ".up {vertical-align: super} .page {display: none}",
		"OPS/a.svg", "<svg><text>Q1</text></svg>")
	parts[slices.Index(parts, "OPS/z.xhtml")+1] = `<html><head><link rel="stylesheet" href="css/a.css"/>` +
		`<link rel="stylesheet" href="missing.css"/></head><body><p>10<span class="up">6</span><span class="page"/> ` +
		`a<br/>` +
		`<![CDATA[b < c]]><span epub:type="pagebreak">7</span><img src="a.svg"/></p></body></html>`
	got := read(t, "f.epub", ZipOf(t, parts...))
	if !strings.HasPrefix(got, "f.epub|Harbour|10^6 a⏎b < c Q1¶") {
		t.Errorf("got %s", got)
	}
}
