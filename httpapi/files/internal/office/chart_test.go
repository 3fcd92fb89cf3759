package office_test

import (
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func TestChartsAreStoredAsTheyAreShown(t *testing.T) {
	point := func(text string) string { return `<c:pt idx="0"><c:v>` + text + "</c:v></c:pt>" }
	series := func(code, number, more string) string {
		return "<c:ser><c:tx><c:v>Sales</c:v></c:tx><c:val><c:numRef><c:formatCode>" + code + "</c:formatCode>" +
			point(number) + "</c:numRef></c:val>" + more + "</c:ser>"
	}
	const table = "⏎⏎|  | Sales |⏎|-|-|⏎|  | "
	for _, c := range []struct{ name, plot, want string }{
		{"a currency", series(`"$"#,##0`, "1200", ""), table + "$1,200 |"},
		{"a time", series("h:mm", "0.375", ""), table + "09:00:00 |"},
		{"the format of the labels", series("General", "0.29", `<c:dLbls><c:numFmt formatCode="0%" sourceLinked="0"/>`+
			`<c:showVal val="1"/></c:dLbls>`), table + "29% |"},
		{"labels from cells", series("", "1", "<c15:dlblRangeCache>"+point("Oslo")+"</c15:dlblRangeCache>"),
			"⏎⏎|  | Sales | Sales (label) |⏎|-|-|-|⏎|  | 1 | Oslo |"},
		{"a label with a field", series("", "1", "<c:dLbl><c:tx><c:rich><a:p><a:r><a:t>Peak </a:t></a:r>"+
			"<a:fld><a:t>[VALUE]</a:t></a:fld></a:p></c:rich></c:tx></c:dLbl>"), table + "1 |⏎⏎Labels: Peak"},
		{"a series that is filtered out", "<c:extLst>" + series("", "1", "") + "</c:extLst>",
			" left out: [hidden series of charts:1]"},
		{"no copy of the values", "<c:ser/>", ""},
		{"a text box", `<c:userShapes r:id="r1"/>`, "⏎⏎Source: survey"},
	} {
		parts := append(deckParts(`<p:sld><p:graphicFrame><c:chart r:id="r2"/></p:graphicFrame></p:sld>`),
			"ppt/boxes.xml", "<c:userShapes>"+slideLine("", "Source: survey")+"</c:userShapes>")
		if strings.Contains(c.plot, "userShapes") {
			parts = append(parts, "ppt/_rels/chart.xml.rels", Relationships("chartUserShapes", "boxes.xml"))
		}
		parts[slices.Index(parts, "ppt/chart.xml")+1] = "<c:chartSpace><c:chart><c:plotArea>" + c.plot +
			"</c:plotArea></c:chart></c:chartSpace>"
		if got := shownText(t, "f.pptx", parts); got != "# Slide 1⏎⏎Chart"+c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}
