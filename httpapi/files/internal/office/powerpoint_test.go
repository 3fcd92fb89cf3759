package office_test

import (
	"fmt"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func slideLine(properties, text string) string {
	return "<a:p>" + properties + "<a:r><a:t>" + text + "</a:t></a:r></a:p>"
}

func boxAt(x, y, height int, paragraphs string) string {
	return fmt.Sprintf(
		`<p:sp><p:spPr><a:xfrm><a:off x="%d" y="%d"/><a:ext cx="90" cy="%d"/></a:xfrm></p:spPr>%s</p:sp>`,
		x, y, height, paragraphs)
}

func textAt(x, y, height int, text string) string { return boxAt(x, y, height, slideLine("", text)) }

func deckParts(slide string) []string {
	return []string{
		"[Content_Types].xml", "<Types/>",
		"ppt/presentation.xml", `<p:presentation><p:sldId id="1" r:id="r1"/></p:presentation>`,
		"ppt/_rels/presentation.xml.rels", Relationships("slide", "1.xml"),
		"ppt/1.xml", slide,
		"ppt/_rels/1.xml.rels",
		Relationships("slideLayout", "layout.xml", "chart", "chart.xml", "diagramData", "data.xml"),
		"ppt/layout.xml", "<p:sldLayout>" + boxAt(0, 50, 10, `<p:ph idx="1"/>`) + "</p:sldLayout>",
		"ppt/chart.xml",
		"<c:chartSpace><c:chart><c:title><c:tx><c:rich>" + slideLine("", "Share") + "</c:rich></c:tx></c:title>" +
			`<c:plotArea><c:ser><c:tx><c:v>2024</c:v></c:tx><c:cat><c:strRef><c:pt idx="0"><c:v>North</c:v></c:pt>` +
			`</c:strRef></c:cat>` +
			`<c:val><c:numRef><c:formatCode>0%</c:formatCode><c:pt idx="0"><c:v>0.28999999999999998</c:v></c:pt>` +
			`</c:numRef></c:val>` +
			"</c:ser></c:plotArea></c:chart></c:chartSpace>",
		"ppt/data.xml",
		`<d:dataModel><d:pt modelId="0"/><d:pt modelId="2">` + slideLine("", "Crew") + `</d:pt><d:pt modelId="1">` +
			slideLine("", "Captain") +
			`</d:pt><d:cxn srcId="0" destId="1"/><d:cxn srcId="1" destId="2"/></d:dataModel>`,
	}
}

var slideShapes = "<p:sld>" + textAt(0, 200, 10, "four") +
	`<p:grpSp><p:grpSpPr><a:xfrm><a:off x="0" y="100"/><a:ext cx="90" cy="10"/>` +
	`<a:chOff x="0" y="900"/><a:chExt cx="90" cy="10"/></a:xfrm></p:grpSpPr>` + textAt(0, 900, 10, "three") +
	"</p:grpSp>" +
	`<p:sp><p:ph idx="1"/>` + slideLine("", "two") + "</p:sp>" + textAt(0, 0, 10, "one") +
	`<p:graphicFrame><c:chart r:id="r2"/></p:graphicFrame>` +
	`<p:graphicFrame><d:relIds r:dm="r3"/></p:graphicFrame></p:sld>`

func TestSlidesAreStoredAsTheyAreShown(t *testing.T) {
	const lettered = `<a:pPr><a:buAutoNum type="alphaLcParenR" startAt="2"/></a:pPr>`
	cell := func(attributes, text string) string {
		return "<a:tc " + attributes + ">" + slideLine("", text) + "</a:tc>"
	}
	for _, c := range []struct{ name, slide, want string }{
		{"groups, placeholders, a chart and SmartArt", slideShapes,
			"# Slide 1⏎⏎one⏎⏎two⏎⏎three⏎⏎four⏎⏎Chart: Share⏎⏎|  | 2024 |⏎|-|-|⏎| North | 29% |⏎⏎- Captain⏎  - Crew"},
		{"columns with headings",
			"<p:sld>" + textAt(100, 0, 10, "Cons") + textAt(0, 0, 10, "Pros") + textAt(0, 10, 80, "fast") +
				textAt(100, 10, 80, "loud") + "</p:sld>", "# Slide 1⏎⏎Pros⏎⏎fast⏎⏎Cons⏎⏎loud"},
		{"a grid of labels",
			"<p:sld>" + textAt(0, 0, 10, "Team") + textAt(0, 20, 10, "Ana") + textAt(100, 20, 10, "Bo") +
				textAt(0, 32, 10, "CEO") + textAt(100, 32, 10, "CTO") + textAt(0, 44, 10, "51") +
				textAt(100, 44, 10, "52") + "</p:sld>",
			"# Slide 1⏎⏎Team⏎⏎| Ana | Bo |⏎|-|-|⏎| CEO | CTO |⏎| 51 | 52 |"},
		{"headings as high as their texts", "<p:sld>" + textAt(0, 0, 10, "Pros") + textAt(100, 0, 10, "Cons") +
			boxAt(0, 10, 10, slideLine("", "fast")+slideLine("", "new")) + textAt(100, 10, 10, "loud") + "</p:sld>",
			"# Slide 1⏎⏎Pros⏎⏎fast⏎new⏎⏎Cons⏎⏎loud"},
		{"numbers and markup",
			"<p:sld>" + boxAt(0, 0, 9, slideLine(lettered, "x")+"<a:p>"+lettered+`<a:r><a:t>10</a:t></a:r>`+
				`<a:r><a:rPr baseline="30000"/><a:t>6</a:t></a:r><a:r><a:rPr strike="sngStrike"/><a:t> 40</a:t>`+
				`</a:r></a:p>`) + "</p:sld>",
			"# Slide 1⏎⏎- b) x⏎- c) 10^6 ~~40~~"},
		{"merged cells",
			"<p:sld><p:graphicFrame><a:tbl><a:tr>" + cell(`rowSpan="2"`, "Quay") + cell("", "a") + "</a:tr><a:tr>" +
				cell(`vMerge="1"`, "") + cell("", "b") + "</a:tr></a:tbl></p:graphicFrame></p:sld>",
			"# Slide 1⏎⏎| Quay | a |⏎|-|-|⏎| Quay | b |"},
		{"what is hidden", `<p:sld show="0">` + textAt(0, 0, 9, "old") + `<p:sp><p:cNvPr hidden="1"/>` +
			slideLine("", "x") + "</p:sp></p:sld>",
			"# Slide 1 (hidden)⏎⏎old left out: [hidden texts:1]"},
	} {
		if got := shownText(t, "f.pptx", deckParts(c.slide)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// deckOf returns the parts of a presentation whose slides have these shapes.
func deckOf(slides ...string) []string {
	parts := []string{"[Content_Types].xml", "<Types/>"}
	var ids strings.Builder
	var links []string
	for i, shapes := range slides {
		name := fmt.Sprint(i+1, ".xml")
		parts = append(parts, "ppt/"+name, "<p:sld>"+shapes+"</p:sld>")
		fmt.Fprintf(&ids, `<p:sldId r:id="r%d"/>`, i+1)
		links = append(links, "slide", name)
	}
	return append(parts, "ppt/presentation.xml", "<p:presentation>"+ids.String()+"</p:presentation>",
		"ppt/_rels/presentation.xml.rels", Relationships(links...))
}

func TestEachSlideWithTextHasSnippetsOfItsOwn(t *testing.T) {
	title := func(text string) string { return shape("title", text) }
	body := func(text string) string { return shape("body", text) }
	const emptyTable = "<p:graphicFrame><a:tbl><a:tr><a:tc/></a:tr></a:tbl></p:graphicFrame>"
	nested := strings.Repeat("- ", 40) + "deep"
	for _, c := range []struct {
		name   string
		slides []string
		want   string
	}{
		{"titles alone", []string{title("Year"), title("Costs") + body("rent"), title("Sales: up"), title("# sold")},
			`# Slide 1⏎⏎Year¶# Slide 2: Costs⏎⏎rent¶# Slide 3⏎⏎Sales: up¶# Slide 4⏎⏎\# sold`},
		{"shapes without words", []string{body("rent"), title("Sales") + emptyTable, title("End") + body("***")},
			"# Slide 1⏎⏎rent¶# Slide 2⏎⏎Sales¶# Slide 3⏎⏎End"},
		{"empty slides", []string{"", body("rent"), "", body("wages")}, "# Slide 2⏎⏎rent¶# Slide 4⏎⏎wages"},
		{"only empty slides", []string{"", ""}, "Slide 1⏎⏎Slide 2"},
		{"a text that is too intricate for Markdown", []string{body(nested), body("rent"), title("End")},
			"# Slide 1⏎⏎" + nested + "¶# Slide 2⏎⏎rent¶# Slide 3⏎⏎End"},
	} {
		if got := shownText(t, "f.pptx", deckOf(c.slides...)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestASlideAboutSVGKeepsTheSlidesAfterIt(t *testing.T) {
	deck := deckOf(shape("body", "Open it with &lt;svg width&gt;"), shape("body", strings.Repeat("Draw. ", 200)),
		shape("body", "Close it with &lt;/svg&gt;"))
	got := shownText(t, "f.pptx", deck)
	if !strings.Contains(got, "¶# Slide 2⏎⏎Draw.") || !strings.Contains(got, "¶# Slide 3⏎⏎Close it") {
		t.Errorf("got %s", got)
	}
}
