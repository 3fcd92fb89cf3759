package files

import (
	"strings"
	"testing"
)

func TestHiddenTextAndRubyAreCounted(t *testing.T) {
	got := remarked(t, "f.html", "<ruby>a<rt>b</ruby><span hidden>c</span>")
	if !strings.HasSuffix(got, "left out: [hidden texts:1 ruby annotations:1]") {
		t.Errorf("got %s", got)
	}
}

func TestMenusAreLeftOutByTheirRoles(t *testing.T) {
	const leftOut = "left out: [menus and footers of pages:1]"
	for page, kept := range map[string]bool{
		`<div role="navigation">Harbour</div>`:                      false,
		`<ul role=" Navigation list"><li>Harbour</ul>`:              false,
		`<span role=navigation>Harbour</span>`:                      false,
		`<div role=navigation><h1>Harbour</h1></div>`:               false,
		`<form role=search>Harbour</form>`:                          false,
		`<header role=banner>Harbour</header>`:                      false,
		`<div role=contentinfo>Harbour</div>`:                       false,
		`<ul role=menubar><li role=menuitem>Harbour</ul>`:           false,
		`<ul role=menu><li>Harbour</ul>`:                            true,
		`<header role=banner><h1>Harbour</h1></header>`:             true,
		`<article><header role=banner>Harbour</header></article>`:   true,
		`<div role=main><div role=contentinfo>Harbour</div></div>`:  true,
		`<div role=navigation><div role=main>Harbour</div>`:         true,
		`<body role=navigation>Harbour`:                             true,
		`<aside role=complementary>Harbour</aside>`:                 true,
		`<div role=note>Harbour</div>`:                              true,
		`<div role=doc-toc><a href=a.html>Harbour</a></div>`:        true,
		`<section id=navigation class=navigation>Harbour</section>`: true,
	} {
		got := remarked(t, "f.html", page+"<p>Moor here.")
		if strings.Contains(got, "Harbour") != kept || strings.HasSuffix(got, leftOut) == kept ||
			!strings.Contains(got, "Moor here.") {
			t.Errorf("%s: got %s", page, got)
		}
	}
}

func TestMadeUpTitlesGiveWayToTheName(t *testing.T) {
	for title, own := range map[string]bool{
		"untitled": false, "Untitled Document": false, "Untitled-1": false, "Microsoft Word - Document1": false,
		"Microsoft Word - Annual report.docx": false, "PowerPoint-Präsentation": false, "Slide 1": false,
		"Book1":     false,
		"paper.dvi": false, `C:\Users\ann\a`: false, "New Page 1": false, "(Unknown)": false,
		"(anonymous)": false, "R Graphics Output": false, "Enscript Output": false, "page.html": false, "a.eps": false,
		"Anonymous": true, "Editing index.html": true, "Reading SAS output": true,
		"Microsoft Word - Wikipedia": true, "Untitled Goose Game": true, "Document 2024": true, "Book 1": true,
		"Node.js": true,
	} {
		want := "f.html"
		if own {
			want = title
		}
		got := read(t, "f.html", "<title>"+title+"</title>x", Options{})
		if !strings.HasPrefix(got, "f.html|"+want+"|") {
			t.Errorf("%s: got %s", title, got)
		}
	}
}

func TestPartsOfMathMLStayApart(t *testing.T) {
	const page = "<math><mstyle><mfrac><mn>1</mn><mi>a</mi></mfrac></mstyle><mi>b</mi><mo>+</mo>" +
		"<mi>x</mi><mrow><mfrac><mn>1</mn><mn>2</mn></mfrac></mrow></math>"
	if got := read(t, "f.html", page, Options{}); !strings.Contains(got, "|(1/a)b+x 1/2|") {
		t.Errorf("MathML: got %s", got)
	}
}

func TestScriptsAreStoredOrCounted(t *testing.T) {
	const script = "<script>function addUp() {}</script>"
	for page, want := range map[string]string{
		"{% extends 'base.html' %}\n<p>Add." + script:                           "%}⏎<p>Add." + script + "⏎```",
		"<ul>{{range .Items}}<li>{{.}}{{end}}</ul>" + script:                    script,
		"<head>" + script + "<script src=a.js></script></head><p>Add." + script: "left out: [scripts:2]",
		"<pre><b>{% extends 'base.html' %}</b></pre><p>Add {{ a }}.":            `"format":"html"`,
	} {
		if got := remarked(t, "f.html", page); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", page, got)
		}
	}
}
