package importer

import (
	"slices"
	"strings"
	"testing"
)

func TestHiddenTextAndRubyAreCounted(t *testing.T) {
	got := remarked(t, "f.html", "<ruby>a<rt>b</ruby><span hidden>c</span>")
	if !strings.HasSuffix(got, "left out: [hidden texts:1 ruby annotations:1]") {
		t.Errorf("got %s", got)
	}
}

func TestABookHasItsStyleSheetsAndDrawings(t *testing.T) {
	parts := append(slices.Clone(bookParts), "OPS/css/a.css", ".up {vertical-align: super} .page {display: none}",
		"OPS/a.svg", "<svg><text>Q1</text></svg>")
	parts[slices.Index(parts, "OPS/z.xhtml")+1] = `<html><head><link rel="stylesheet" href="css/a.css"/>` +
		`<link rel="stylesheet" href="missing.css"/></head><body><p>10<span class="up">6</span><span class="page"/> a<br/>` +
		`<![CDATA[b < c]]><span epub:type="pagebreak">7</span><img src="a.svg"/></p></body></html>`
	if got := read(t, "f.epub", zipOf(t, parts...), Options{}); !strings.HasPrefix(got, "f.epub|Harbour|10^6 a⏎b < c Q1¶") {
		t.Errorf("got %s", got)
	}
}

func TestMadeUpTitlesGiveWayToTheName(t *testing.T) {
	for title, own := range map[string]bool{
		"untitled": false, "Untitled Document": false, "Untitled-1": false, "Microsoft Word - Document1": false,
		"Microsoft Word - Annual report.docx": false, "PowerPoint-Präsentation": false, "Slide 1": false, "Book1": false,
		"paper.dvi": false, `C:\Users\ann\a`: false, "New Page 1": false, "(Unknown)": false,
		"Microsoft Word - Wikipedia": true, "Untitled Goose Game": true, "Document 2024": true, "Book 1": true, "Node.js": true,
	} {
		want := "f.html"
		if own {
			want = title
		}
		if got := read(t, "f.html", "<title>"+title+"</title>x", Options{}); !strings.HasPrefix(got, "f.html|"+want+"|") {
			t.Errorf("%s: got %s", title, got)
		}
	}
}
