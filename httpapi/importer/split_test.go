package importer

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
		{"a paragraph that does not fit starts a snippet", "one two three\n\nfour five six", 20, []string{"one two three", "four five six"}},
		{"a paragraph below twice the target is not cut", strings.TrimSpace(long), 30, []string{strings.TrimSpace(long)}},
		{"a heading starts a snippet", "text\n\n# Title\n\nmore", 100, []string{"text", "# Title\n\nmore"}},
		{"a heading stays with its text", "# Title\n\n" + strings.Repeat("x", 25), 30, []string{"# Title\n\n" + strings.Repeat("x", 25)}},
		{"consecutive headings stay together", "# A\n## B\ntext", 100, []string{"# A\n\n## B\n\ntext"}},
		{"a code block is one paragraph", "a\n\n```go\nx\n\ny\n```\n\nb", 8, []string{"a", "```go\nx\n\ny\n```", "b"}},
		{"a long paragraph is cut at sentences", "First one here. Second one here. Third", 18, []string{"First one here.", "Second one here.", "Third"}},
		{"a long sentence is cut at words", "aaaa bbbb cccc dddd", 9, []string{"aaaa", "bbbb", "cccc dddd"}},
		{"a long word is cut between runes", "ääääääää", 5, []string{"ää", "ää", "ää", "ää"}},
		{"Windows ends lines with CR LF", "a\r\n\r\nb", 2, []string{"a", "b"}},
		{"old Macs end lines with CR", "a\r\rb", 2, []string{"a", "b"}},
	} {
		if got := Split(c.text, c.target); !slices.Equal(got, c.want) {
			t.Errorf("%s:\n got %q\nwant %q", c.name, got, c.want)
		}
	}
}
