package split

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestUnderlinedHeadings(t *testing.T) {
	for _, c := range []struct{ name, text, rst, plain string }{
		{"levels in order of appearance", "Top\n~~~\n\na\n\nSub\n````\n\nb\n\nNext\n~~~~\nc\n\nDeep\n^^^^\n\nd",
			"# Top\n\na¶## Top > Sub\n\nb¶# Next\n\nc¶### Next > Deep\n\nd", ""},
		{"only dashes", "V 2\n---\n\na\n\nV 1\n---\n\nb", "# V 2\n\na¶# V 1\n\nb", ""},
		{"an overline makes another level", "=====\n Top\n=====\nSub\n=====\na", "## Top > Sub\n\na", ""},
		{"a transition", "Top\n===\n\na\n\n----\n\nb", "# Top\n\na\n\n----\n\nb", ""},
		{"an example", "Top\n===\n\nSo::\n\n  No\n  ---\n\nb", "# Top\n\nSo::\n\n  No\n  ---\n\nb", ""},
		{"the end of a paragraph", "a\nb\n---\nc", "a\nb\n---\nc", ""},
		{"a short line", "Good bye\n-----\na", "# Good bye\n\na", "Good bye\n-----\na"},
		{"below a label", ".. _top:\nTop\n===\na", ".. _top:¶# Top\n\na", ".. _top:\nTop\n===\na"},
	} {
		var o Options
		if got := strings.Join(o.Snippets(RSTSections(c.text, o)), "¶"); got != c.rst {
			t.Errorf("%s: got %q", c.name, got)
		}
		if got := strings.Join(o.Snippets(TextSections(c.text, o)), "¶"); got != cmp.Or(c.plain, c.rst) {
			t.Errorf("%s, as plain text: got %q", c.name, got)
		}
	}
}

func TestSplittingAgainChangesNothing(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		text := ""
		for i := range 1 + random.IntN(6) {
			level := 1 + random.IntN(4)
			if !strings.Contains(text, "word") { // an empty section at the top would move behind the first text
				level = i + 1
			}
			text += fmt.Sprintf("%s H%d\n\n", strings.Repeat("#", level), i)
			text += strings.Repeat(strings.Repeat("word ", 12)+"\n\n", random.IntN(3))
		}
		o := Options{Target: 100}
		once := Text(text+"end", o)
		if twice := Text(strings.Join(once, "\n\n"), o); !slices.Equal(once, twice) {
			t.Fatalf("%q:\n once %q\ntwice %q", text, once, twice)
		}
	}
	const menus = "# Menus\n\n## File > Open\n\na\n\n## Help\n\nb\n\n## Edit > Undo\n\nc"
	want := []string{"## Menus > File > Open\n\na", "## Menus > Help\n\nb", "## Menus > Edit > Undo\n\nc"}
	if got := Text(menus, Options{}); !slices.Equal(got, want) {
		t.Errorf("headings that only look like paths: got %q", got)
	}
}

func TestCodeIsNeverHeadedWithTheDefinitionBeforeIt(t *testing.T) {
	for _, c := range []struct{ language, second, end string }{
		{"typescript", "#second() {", "}"}, {"typescript", "[Symbol.second]() {", "}"},
		{"javascript", "templateOfSecond() {", "}"}, {"javascript", "then(second) {", "}"},
		{"java", "@Test void second() {", "}"}, {"css", "#second {", "}"}, {"css", "@media second {", "}"},
		{"python", "@option(", ")\ndef second():\n  pass"}, {"rust", "#[derive(", ")]\nfn second() {\n  x\n}"},
		{"typescript", "@Component({", "})\nclass second {\n  x\n}"},
		{"csharp", "[Values(", ")]\nvoid second()\n{\n  x\n}"},
	} {
		body := func(word string) string { return strings.Repeat("  "+word+" = 1;\n", 50) }
		code := "first() {\n" + body("early") + "}\n\n" + c.second + "\n" + body("late") + c.end + "\n"
		o := Options{Target: 100}
		for _, text := range o.Snippets(CodeSections(code, c.language, o)) {
			heading, _, _ := strings.Cut(text, "\n")
			if strings.Contains(text, "late =") && !strings.Contains(strings.ToLower(heading), "second") {
				t.Errorf("%s is headed %q", c.second, heading)
				break
			}
		}
	}
}

func TestALineOfALongStringIsNoHeading(t *testing.T) {
	code := "class A:\n  def run():\n    help = '''\nSome words.\n    '''\n" + strings.Repeat("    late = 1\n", 50) +
		"  def next():\n    pass\n"
	o := Options{Target: 100}
	for _, text := range o.Snippets(CodeSections(code, "python", o)) {
		if strings.HasPrefix(text, "# ") && strings.Contains(text, "late") {
			t.Fatalf("got %q", text)
		}
	}
}
