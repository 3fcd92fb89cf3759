package office_test

import (
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func TestPartsOfAnEquationStayApart(t *testing.T) {
	run := func(text string) string { return "<m:r><m:t>" + text + "</m:t></m:r>" }
	over := func(a, b string) string { return MathOf("f", "num", a, "den", b) }
	for _, c := range [][2]string{
		{run("3") + MathOf("box", "e", over("1", "2")), "3 1/2"}, // Word's small fraction
		{"<w:ins>" + MathOf("sSup", "e", "e", "sup", "x") + "</w:ins>" + run("y"), "e^(x)y"},
		{over("a", "bc") + run("+") + over("dy", "dx") + run("+") + over("work", "time"), "a/(bc)+dy/dx+work/time"},
		{over("1", "2") + run("[a+b]"), "(1/2)[a+b]"},
	} {
		if got := shownText(t, "f.docx", NumberedParts(WordLine("<m:oMath>"+c[0]+"</m:oMath>"))); got != c[1] {
			t.Errorf("Word: got %s, want %s", got, c[1])
		}
	}

	lines := "<m:oMath>" + run("a=b") + "</m:oMath><m:oMath>" + run("c=d") + "</m:oMath>"
	if got := shownText(t, "f.docx", NumberedParts(lines)); got != "a=b⏎⏎c=d" {
		t.Errorf("Word, outside a paragraph: got %s", got)
	}
	slide := "<p:sld>" + boxAt(0, 0, 9, "<a:p><a14:m><m:oMathPara>"+lines+"</m:oMathPara></a14:m></a:p>") + "</p:sld>"
	if got := shownText(t, "f.pptx", deckParts(slide)); got != "# Slide 1⏎⏎a=b⏎c=d" {
		t.Errorf("PowerPoint: got %s", got)
	}
}
