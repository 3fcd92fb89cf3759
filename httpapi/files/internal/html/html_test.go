package html

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// pageCases has pages, and their Markdown with ⏎ for the end of a line.
var pageCases = []struct{ page, want string }{
	{"10<sup>6</sup> 10<sup>−3</sup> x<sup>n+1</sup> 1<sup>st</sup> 2<sup>n</sup>3", "10^6 10^-3 x^(n+1) 1st 2^(n)3"},
	{"H<sub>2</sub>O log<sub>2</sub> 101<sub>2</sub> 2<sup>2<sup>n</sup></sup> 10<sup>1</sup><sup>2</sup>",
		"H2O log_2 101_2 2^(2^n) 10^12"},
	{"3<sup>1</sup>&frasl;<sub>2</sub> cups <b>10</b><sup><i>6</i></sup> <code>2<sup>8</sup></code>",
		"3 1/2 cups **10**^6 `2^8`"},
	{`<style>p > .up, x:hover {vertical-align: super} .low {font-size: 70%; position: relative; top: .3em}
		@media print {.up {display: none}} .big {vertical-align: top; font-size: 200%}</style>
		<p>10<span class="a up">6</span> 7<span class=low>2</span> 5<span style="vertical-align:sub">8</span> ` +
		`<span class=big>T</span>he`,
		"10^6 7_2 5_8 The"},
	{`10<span style="font-size:7.0pt;position:relative;top:-4.0pt">6</span> 7<span ` +
		`style="font-size:8px;vertical-align:-3px">2</span> ` +
		`10<span style="font-variant-position:super">9</span> ` +
		`<span style="font-size:12px;vertical-align:top">a</span> ` +
		`<span style="font-size:12px;vertical-align:1px">b</span>`, "10^6 7_2 10^9 a b"},
	{`<style>.hidden {display: none} @media (min-width: 768px) {.md\:inline {display: inline}}</style><span ` +
		`class="hidden md:inline">x</span>`, "x"},
	{"<table><tr><th>h<th>i<tr><td><pre>a\nb</pre><td>c</table>", "| h | i |⏎|-|-|⏎| ``` a b ``` | c |"},
	{`<style>#a {display: inline} .b {display: none} i {display: none !important}</style>` +
		`<span id=a class=b>x</span><i style="display:inline">y</i>`, "x"},
	{`50<sup><a href="#n">1</a></sup> 60<a href="n.html#n"><sup>2</sup></a> 70<a role=doc-noteref href=#n>` +
		`<sup>3</sup></a> ` +
		`80<a href=#n>4</a> 90<sup><a href=#n>[5]</a></sup> page <a href=#p>6</a>`,
		"50 [1] 60 [[2]](n.html#n) 70 [3] 80 [4] 90 [5] page 6"},
	{`<del>40</del><ins>50</ins> <s>a <span>b</span></s>, <span style="text-decoration: underline ` +
		`line-through">c</span>`,
		"~~40~~50 ~~a b~~, ~~c~~"},
	{"<h2>#</h2><h2>C#</h2><tab-panel hidden><p>a</p></tab-panel>", "## #⏎⏎## C#⏎⏎(hidden) a"},
	{"<p># of units<p> <span>##</span> a<br># b<br>===<div>```</div><p>&lt;!-- c<ul><li># d</ul>",
		"\\# of units⏎⏎\\## a  ⏎\\# b  ⏎\\===⏎⏎\\```⏎⏎\\<!-- c⏎⏎- \\# d"},
	{"<p>#1 a # b<p><span>#</span>2<p>-<span>5</span><p>&lt;5 <i>c</i> # d<pre># e</pre><table><tr><th>#<th>f<tr>" +
		"<td>1<td>g</table>",
		"#1 a # b⏎⏎#2⏎⏎-5⏎⏎<5 *c* # d⏎⏎```⏎# e⏎```⏎⏎| # | f |⏎|-|-|⏎| 1 | g |"},
	{`<table><tr><th>a<th>b<th>c<th>d<tr><td><i class="fa fa-check" aria-label=yes></i><td><span class="bi ` +
		`bi-x-lg"></span>` +
		`<td><i class="fas fa-check"></i><td><i class=icon-star title=best> </i></table><p>e<span title=f></span>`,
		"| a | b | c | d |⏎|-|-|-|-|⏎| yes | ✗ | ✓ | best |⏎⏎e"},
	{`5<span role=doc-pagebreak aria-label=12></span> mg`, "5 mg"},
	{`<span role=checkbox aria-checked=false aria-label=Approved></span> by Ana`, "[ ] Approved by Ana"},
	{"<del><h2>a</h2><ul><li>b</ul></del>", "## ~~a~~⏎⏎- ~~b~~"},
	{`<input type=checkbox checked>a <input type=radio>b ☑ c <input value=12><input type=hidden value=x>` +
		`<select><option>d<option selected>e</select><span role=checkbox aria-checked=true>f</span>`,
		"[x] a [ ] b [x] c 12 e [x] f"},
	{`5 <font face=Symbol>m</font>g <span style='font-family:"Wingdings",serif'>þ</span> main&shy;tenance <q>a</q>`,
		"5 µg [x] maintenance “a”"},
	{`<a href="https://example.com/a">b</a><a href=c><img src=d></a>`, "[b](https://example.com/a)"},
	{"<ruby>漢<rp>(<rt>かん<rp>)</rp>字<rt>じ</ruby>です", "漢字です"},
	{`<p><b>T</b>he <i>a</i> b</p><div style="float:left">O</div><p>nce<p><img alt=W>hen`, "The *a* b⏎⏎Once⏎⏎When"},
	{`<p style="display:flex"><span>12</span><span>34</span>`, "12 34"},

	{"3<math><mfrac><mn>1</mn><mn>2</mn></mfrac></math> <math><mn>3</mn><mrow><mfrac><mn>1</mn><mn>2</mn></mfrac>" +
		"</mrow></math>",
		"3 1/2 3 1/2"},
	{`<math><semantics><mrow><mfrac><mrow><mi>a</mi><mo>+</mo><msup><mi>b</mi><mn>2</mn></msup></mrow><msqrt>` +
		`<mi>c</mi></msqrt></mfrac>` +
		`<mo>=</mo><mroot><msub><mi>x</mi><mi>i</mi></msub><mn>3</mn></mroot></mrow><annotation>tex</annotation>` +
		`</semantics></math>`,
		"(a+b^2)/(sqrt(c))=root(3, x_i)"},
	{`<m:math><m:mtable><m:mtr><m:mtd><m:mn>1</m:mn></m:mtd><m:mtd><m:mn>2</m:mn></m:mtd></m:mtr></m:mtable>` +
		`<m:mmultiscripts><m:mi>C</m:mi>` +
		`<m:mprescripts></m:mprescripts><m:none></m:none><m:mn>14</m:mn></m:mmultiscripts></m:math>`, "[1, 2] ^(14)C"},
	{`<span style="display:none"><math><msup><mn>10</mn><mn>6</mn></msup></math></span><span ` +
		`aria-hidden=true>106</span>`, "10^6"},

	{"<ol start=9><li>a<li>b<li value=20>c<li><pre>d\ne</pre></ol>", "9. a⏎10. b⏎20. c⏎21. ```⏎    d⏎    e⏎    ```"},
	{"<ol reversed><li>a<ol type=a start=3><li><p><b>b</b><li>c</ol><li>d</ol>", "2. a⏎⏎   - c. **b**⏎   - d. c⏎1. d"},
	{`<ol style="list-style: upper-roman inside"><li>a<li hidden>b<li></li><li>c</ol><ol style="list-style:none">` +
		`<li>d</ol>`,
		"- I. a⏎- (hidden) b⏎- III. c⏎⏎- d"},
	{`<style>ol {counter-reset: n; list-style: none} li::before {counter-increment: n; content: counters(n, ".") " ` +
		`"}</style>` +
		`<ol><li>a<ol><li>b<li>c</ol><li>d</ol>`, "- 1 a⏎⏎  - 1.1 b⏎  - 1.2 c⏎- 2 d"},
	{`<style>body {counter-reset: a} h1 {counter-increment: a; counter-reset: b} h2 {counter-increment: b}
		h2:before {content: "\a7 " counter(a) "." counter(b, lower-alpha)} p::before {content: "\f101"}</style>` +
		`<h1>x</h1><h2>y</h2><h1>x</h1><h2>y</h2><h2>z</h2><p>t`, "# x⏎⏎## §1.a y⏎⏎# x⏎⏎## §2.a y⏎⏎## §2.b z⏎⏎t"},

	{"<table><tfoot><tr><td>z<td>9</tfoot><tr><td rowspan=0>a<td>1<tr><td>2<thead><tr><th rowspan=2>h<th>i</table>",
		"| h | i |⏎|-|-|⏎| a | 1 |⏎| a | 2 |⏎| z | 9 |"},
	{"<table><tr><th>h<th>i<tr><td>a<td>b<td rowspan=2>c<tr><td>d<tr><form><td>e<td>f<td>g</table>",
		"| h | i |  |⏎|-|-|-|⏎| a | b | c |⏎| d |  | c |⏎| e | f | g |"},
	{"<table><tr><th><h3>h</h3><th>i<tr><td>a<td><table><tr><td>b<td>c<tr><td>d<td>e</table></table>",
		"| h | i |⏎|-|-|⏎| a | b, c; d, e |"},
	{`<table><tr><th hidden>x<th>h<th>i<tr hidden><td hidden>x<td>a<td>b<tr><td ` +
		`style="visibility:hidden">x<td>c</table>`,
		"| h | i |⏎|-|-|⏎| (hidden) a | b |⏎|  | c |"},
	{`<svg><title>Sales</title><style>a{}</style><g><text>Q1</text><text>12<tspan x=0>34</tspan></text></g></svg>`,
		"Sales; Q1; 12 34"},
	{`<body hidden><p><span style="display: none">007</span>7<div hidden><h2>a</h2><p>b</div><p>c`,
		"7⏎⏎## (hidden) a⏎⏎(hidden) b⏎⏎c"},
}

func TestAPageIsWhatABrowserShows(t *testing.T) {
	for _, c := range pageCases {
		doc, err := Convert(c.page, report.Remarks{})
		if got := strings.ReplaceAll(doc.Text, "\n", "⏎"); err != nil || got != c.want {
			t.Errorf("%s:\n got %s (%v)\nwant %s", c.page, got, err, c.want)
		}
	}
}

func FuzzPage(f *testing.F) {
	for _, c := range pageCases {
		f.Add(c.page)
	}
	f.Fuzz(func(t *testing.T, page string) {
		doc, _ := Convert(FromXHTML("<p>"+strings.ToValidUTF8(page, "")), report.Remarks{}) // it may refuse the page
		if !utf8.ValidString(doc.Title) || !utf8.ValidString(doc.Text) {
			t.Errorf("got %+v", doc)
		}
	})
}
