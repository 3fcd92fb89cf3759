package content

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// shownHits returns hits as a terminal gets them, with the matches in [brackets] and without other styles.
func shownHits(t *testing.T, columns int, hits ...wire.Hit) string {
	t.Helper()
	var b strings.Builder
	if err := (hitPage{columns: columns, colors: true, owners: true}).render(&b, hits); err != nil {
		t.Fatal(err)
	}
	for row := range strings.Lines(b.String()) {
		styles := escapeSequence.FindAllString(row, -1)
		if display.CellWidth(row) > columns+len("\n") || len(styles) > 0 && styles[len(styles)-1] != noStyle {
			t.Errorf("the row %q is wider than %d columns, or leaves a style on", row, columns)
		}
	}
	text := highlightedWord.ReplaceAllStringFunc(b.String(), func(word string) string {
		return "[" + strings.TrimPrefix(word, matchStyle) + "]"
	})
	return strings.NewReplacer(fileStyle, "", lineStyle, "", faintStyle, "", headingStyle, "", noStyle, "").
		Replace(text)
}

func found(words ...string) []string {
	return []string{"… <em>" + strings.Join(words, "</em> <em>") + "</em> …"}
}

func TestHitsAtATerminal(t *testing.T) {
	var long strings.Builder
	for i := range 30 {
		fmt.Fprintf(&long, "entry%d\n", i)
	}
	for name, c := range map[string]struct {
		hit      wire.Hit
		metadata string
		want     string
	}{
		"Markdown": {
			wire.Hit{ID: "ops/backup.md", Index: 1, Line: 71, Title: "Backups", Highlights: found("Restore", "restore"),
				Content: "## Backups > `Restore`\n\n" +
					"1. **Stop** all [nodes](nodes.md) that still run, as `a **b**` says, and\n" +
					"   Then restore what is unrestored:\n\n   ```sh\n   # snipdb restore\n   ```\n\n" +
					"| a | b |\n| - | - |\n| 2*3 | `c` |"},
			`{"format":"markdown","path":"ops/backup.md"}`, `
ops/backup.md:71  relevance 0.80
  Backups › [Restore]
  1. Stop all nodes that still run, as a **b**
     says, and Then [restore] what is unrestored:
       # snipdb [restore]
  a │ b
  2*3 │ c`},
		"PDF": {
			wire.Hit{ID: "spec.pdf", Index: 9, Page: 14, Title: "The spec", Content: "# Page 14\n\n# of `units`",
				Highlights: found("units")},
			`{"format":"pdf"}`, "\nspec.pdf, page 14  relevance 0.80\n  The spec\n  # of `[units]`"},
		"a PDF whose upload has replaced its format": {
			wire.Hit{ID: "a.pdf", Page: 4, Content: "# Page 4\n\n# of units"},
			`{"_snipdb_format":"pdf","format":"manual"}`, "\na.pdf, page 4  relevance 0.80\n  # of units"},
		"a page without its heading": {
			wire.Hit{ID: "a.pdf", Index: 9, Page: 4, Content: "rest"}, `{}`, "\na.pdf, page 4  relevance 0.80\n  rest"},
		"a slide with neighbours": {
			wire.Hit{ID: "a.pptx", Index: 1, Slide: 2, Content: "two",
				Before: []wire.Neighbor{{Content: "one"}}, After: []wire.Neighbor{{Index: 2, Content: "three"}}},
			`{}`, "\na.pptx, slide 2  relevance 0.80\n│ one\n  two\n│ three"},
		"code": {
			wire.Hit{ID: "a.py", Line: 98, Title: "a.py", Highlights: found("total", "Total"),
				Content: "# class Cart\n\n```python\n# `total`\n\ndef getTotal(**a):\n\tpass\n```"},
			`{"format":"code"}`, `
a.py:98  relevance 0.80
  class Cart
   98  # ` + "`[total]`" + `
   99
  100  def get[Total](**a):
  101      pass`},
		"an explanation": {
			wire.Hit{ID: "a", Content: "tea", Explain: &wire.Explanation{
				Text:   &wire.Evidence{Rank: 2, Score: new(7.1), Points: 0.3, Words: []string{"tea", "\x1b"}},
				Vector: &wire.Evidence{Points: 0.2},
				Boosts: []wire.Boost{{Name: "heading", Factor: 2, Points: 0.5}, {Name: "later_round", Points: -1}},
			}}, `{}`, `
a  relevance 0.80
  +0.3000 text, rank 2, score 7.100: tea �
  +0.2000 vector
  +0.5000 heading, factor 2.000
  -1.0000 later_round
  tea`},
		"a turn": {
			wire.Hit{ID: "s1", Index: 2, Owner: &wire.Owner{Type: "user", ID: "ana"}, Content: "Ana: 2**3 is <b>8</b>"},
			`{"format":7}`, "\ns1  index 2 · owner user/ana · relevance 0.80\n  Ana: 2**3 is <b>8</b>"},
		"a record": {
			wire.Hit{ID: "17", File: "cranes.csv", Title: "Crane",
				Content: strings.Repeat("oil ", 16) + "\nTown: Leeds"},
			`{}`,
			"\n17  in cranes.csv · relevance 0.80\n  Crane\n " + strings.Repeat(" oil", 12) +
				"\n  oil oil oil oil\n  Town: Leeds"},
		"a long text": {
			wire.Hit{ID: "log", Content: long.String(), Highlights: found("entry1", "entry14", "entry16")}, `null`, `
log  relevance 0.80
  …
  entry13
  [entry14]
  entry15
  [entry16]
  entry17
  entry18
  entry19
  entry20
  …`},
		"wide characters": {
			wire.Hit{ID: "zh", Content: strings.Repeat("文", 23) + "备份恢复", Highlights: found("备份")}, `{}`,
			"\nzh  relevance 0.80\n  " + strings.Repeat("文", 23) + "[备]\n  [份]恢复"},
		"control characters": {
			wire.Hit{ID: "d\x1b[2J", Title: "t\a", Content: "# h\x1b]0;\n\na\u009b1m\u202e\rb\n```\n\x1b[5m\n```",
				Highlights: found("a\u009b")},
			`{"path":"p\u001b"}`, "\nd�[2J  in p� · relevance 0.80\n  t� › h�]0;\n  [a�]1m� b\n    �[5m"},
	} {
		c.hit.Relevance, c.hit.Metadata = 0.8, json.RawMessage(c.metadata)
		if got := shownHits(t, 50, c.hit); "\n"+got != c.want+"\n\n" {
			t.Errorf("%s: got\n%swant%s", name, got, c.want)
		}
		shownHits(t, 20, c.hit)
	}
}

func TestHitsWithoutColors(t *testing.T) {
	for variable, want := range map[string]bool{"NO_COLOR=1": false, "NO_COLOR=": true, "COLOR=1": true} {
		var b strings.Builder
		page := hitPage{colors: (&display.Printer{Environ: []string{variable}}).Colors()}
		err := page.render(&b, []wire.Hit{{ID: "a", Content: "tea", Highlights: found("tea")}, {ID: "b", Relevance: 1}})
		const plain = "a  relevance 0.00 · weak match\n  tea\n\nb  relevance 1.00\n\n"
		if err != nil || (b.String() != plain) != want {
			t.Errorf("with %s: %v, %q", variable, err, b.String())
		}
	}
}

// A snippet may be any text, and CommonMark would drop characters from each of these.
func TestFormulasAndPathsAreNotMarkup(t *testing.T) {
	for _, text := range []string{
		"2**3 + 4**5", "2*3*4", "__init__.py", "**/node_modules/**", "handlers[0](event)", "table[i][j](x)", "f[0]()",
		`\\host\share\.git`, "List<T> x",
	} {
		if got := inlineText(text); got != text {
			t.Errorf("%q is shown as %q", text, got)
		}
	}
	if got, want := inlineText("[a](b)![c](d) ([e](f)), **g**"), "ac (e), g"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
