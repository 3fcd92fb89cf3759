package split

import (
	"slices"
	"strings"
	"testing"
)

func TestSplit(t *testing.T) {
	long := strings.Repeat("word ", 10) // 50 bytes
	for _, c := range []struct {
		name   string
		text   string
		target int
		want   []string
	}{
		{"nothing", "", 40, nil},
		{"white space only", " \n\n\t\n", 40, nil},
		{"short paragraphs are joined", "one\n\ntwo\n\nthree", 40, []string{"one\n\ntwo\n\nthree"}},
		{"a paragraph that does not fit starts a snippet", "one two three\n\nfour five six", 20,
			[]string{"one two three", "four five six"}},
		{"a paragraph below twice the target is not cut", strings.TrimSpace(long), 30,
			[]string{strings.TrimSpace(long)}},
		{"a heading starts a snippet", "text\n\n# Title\n\nmore", 100, []string{"text", "# Title\n\nmore"}},
		{"a heading stays with its text", "# Title\n\n" + strings.Repeat("x", 25), 30,
			[]string{"# Title\n\n" + strings.Repeat("x", 25)}},
		{"headings form a path", "# A\n## B\ntext\n### C\nc\n\nD\n-\nd", 100,
			[]string{"## A > B\n\ntext", "### A > B > C\n\nc", "## A > D\n\nd"}},
		{"a heading without text joins the text before it", "# A\na\n## B\n---\n## C\nc\n# D", 100,
			[]string{"# A\n\na\n\n## B", "## A > C\n\nc\n\n# D"}},
		{"headings alone are text", "# A\n## B\n## C", 100, []string{"A > B\n\nC"}},
		{"a comment in code is no heading", "```\n# a\n```", 100, []string{"```\n# a\n```"}},
		{"the parts of a table repeat its header", "|a|\n|-|\n|1111111|\n|2222222|\n|3333333|\n|4444444|", 20,
			[]string{"|a|\n|-|\n|1111111|", "|a|\n|-|\n|2222222|", "|a|\n|-|\n|3333333|", "|a|\n|-|\n|4444444|"}},
		{"the parts of a list repeat its introduction", "Never:\n\n- " + long + "\n- " + long + "\n- " + long, 60,
			slices.Repeat([]string{"Never:\n\n- " + strings.TrimSpace(long)}, 3)},
		{"further code repeats the sentence", "Wipe it.\n\n```\n" + long + "\n```\n\n```\n" + long + "\n```", 60,
			slices.Repeat([]string{"Wipe it.\n\n```\n" + strings.TrimSpace(long) + "\n```"}, 2)},
		{"the parts of code have its fences and its sentence",
			"Run:\n\n```sh\n" + strings.Repeat("  command --flag\n", 4) + "```", 32,
			slices.Repeat([]string{"Run:\n\n```sh\n  command --flag\n```"}, 4)},
		{"commands are cut at empty lines",
			"```\n# one\naaaa\n\n# two\nbbbb\ncccc\n\n# three\ndddd\n\n# four\neeee\n\n" +
				"# five\nffff\n\n# six\ngggg\n```", 36,
			[]string{"```\n# one\naaaa\n```", "```\n# two\nbbbb\ncccc\n```", "```\n# three\ndddd\n```",
				"```\n# four\neeee\n```", "```\n# five\nffff\n\n# six\ngggg\n```"}},
		{"or else above a comment", "```\n" + strings.Repeat("# do\ncommand --flag\n", 4) + "```", 42,
			slices.Repeat([]string{"```\n# do\ncommand --flag\n```"}, 4)},
		{"a drawing is no text", `a <svg width="1"><path d="` + strings.Repeat("M1 2 ", 200) + `"/></svg> b`, 100,
			[]string{"a <svg>…</svg> b"}},
		{"a picture is no text",
			"a ![b](data:image/png;base64," + strings.Repeat(strings.Repeat("AbC/", 19)+"\n", 9) + "AA==) c", 100,
			[]string{"a ![b](data:image/png;base64,…) c"}},
		{"code stays whole, and with its sentence", "one\n\ntwo\n\n```go\nx\n\ny\n```\n\nb", 12,
			[]string{"one", "two\n\n```go\nx\n\ny\n```", "b"}},
		{"a long paragraph is cut at sentences", "First one here. Second one here. Third", 18,
			[]string{"First one here.", "Second one here.", "Third"}},
		{"a long sentence is cut at words", "aaaa bbbb cccc dddd", 9, []string{"aaaa", "bbbb", "cccc dddd"}},
		{"a long word is cut between runes", "ääääääää", 5, []string{"ää", "ää", "ää", "ää"}},
		{"Windows ends lines with CR LF", "a\r\n\r\nb", 2, []string{"a", "b"}},
		{"old Macs end lines with CR", "a\r\rb", 2, []string{"a", "b"}},
	} {
		if got := Text(c.text, Options{Target: c.target}); !slices.Equal(got, c.want) {
			t.Errorf("%s:\n got %q\nwant %q", c.name, got, c.want)
		}
	}
}

func TestPagesOfAPDF(t *testing.T) {
	o := Options{}
	got := strings.Join(o.Snippets(PageSections("a\n\nb\f\n\f# c", o)), "¶")
	if got != "# Page 1\n\na\n\nb¶# Page 3\n\n# c" {
		t.Errorf("got %q", got)
	}
}

func TestSnippetsFitTheWindowWithTheTitle(t *testing.T) {
	const title = "The title takes a part of the window too"
	for _, words := range []string{"The pump was tested. ", "Größenordnung ", "港湾管理部", "0a1b2c3d4e5f", "| a | b |\n"} {
		text := "# " + title + "\n\n## Part\n\n" + strings.Repeat(words, 500)
		for _, s := range Text(text, Options{Window: 128, Title: title}) {
			if n := estimateTokens(title + "\n" + s); n > 128-2 {
				t.Fatalf("%d tokens in %q", n, s)
			}
		}
	}
}

func TestRemovingPicturesKeepsThePageNumbers(t *testing.T) {
	data := strings.Repeat("x", minSVG)
	for _, first := range []string{"<svg " + data + "\f</svg>", "data:image/svg+xml," + data + "\frest"} {
		text, _ := WithoutPictures(first + "\fcrane")
		snippets := Options{}.Snippets(PageSections(text, Options{}))
		if last := snippets[len(snippets)-1]; last != "# Page 3\n\ncrane" {
			t.Errorf("after %.20q, the last snippet is %q", first, last)
		}
	}
}
