package files

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAFlawInFrontMatterCostsOnlyItsEntry(t *testing.T) {
	const metadata = `{"format":"markdown","path":"f.md","secret":true}`
	for _, c := range []struct{ name, fence, flawed, good string }{
		{"title", "---", "title: Re: budget", "secret: true"},
		{"title", "---", `title: "Budget`, "secret: true"},
		{"title", "---", "title: *Budget*", "secret: true"},
		{"tags", "---", "tags: [a,\n  b", "secret: true"},
		{"title", "---", "title: Product owner: tasks", "secret: true"},
		{"author", "---", "author: @ana", "secret: true"},
		{"title", "---", "  title: Re: budget", "  secret: true"},
		{"summary", "---", "summary: " + strings.Repeat("long", guessedMetadataBytes/8), "secret: true"},
		{"title", "+++", "title = Budget", "secret = true"},
		{"ratio", "+++", "ratio = nan", "secret = true"},
	} {
		for _, entries := range []string{c.flawed + "\n" + c.good, c.good + "\n" + c.flawed} {
			file := fmt.Sprintf("%s\n%s\n%[1]s\n# Wages\n\nThey are cut.\n", c.fence, entries)
			got, err := ReadFile("f.md", []byte(file), Options{Target: len(file)})
			if err != nil || len(got.Documents) != 1 {
				t.Fatalf("%.50q: %+v, %v", entries, got, err)
			}
			doc := got.Documents[0]
			text := strings.Join(doc.Content, "¶")
			want := c.flawed + "¶# Wages\n\nThey are cut."
			if string(doc.Metadata) != metadata || doc.Title != "Wages" || text != want {
				t.Errorf("%.50q: got %q, %.80q, %s", entries, doc.Title, text, doc.Metadata)
			}
			if len(got.Notes) != 1 || !strings.Contains(got.Notes[0], fmt.Sprintf(`"f.md": [%q]`, c.name)) {
				t.Errorf("%.50q: the notes are %q", entries, got.Notes)
			}
			lineOf := func(part string) int { return 1 + strings.Count(file[:strings.Index(file, part)], "\n") }
			if lines := got.Item(0).Lines; !slices.Equal(lines, []int{lineOf(c.flawed), lineOf("They")}) {
				t.Errorf("%.50q: the lines are %v", entries, lines)
			}
		}
	}
}

func TestEmptyLinesMayPrecedeFrontMatter(t *testing.T) {
	for _, matter := range []string{
		"---\nowner: {type: user, id: ana}\n---",
		"+++\nowner = {type = 'user', id = 'ana'}\n+++",
	} {
		got, err := ReadFile("f.md", []byte("\r\n \n"+matter+"\nText"), Options{})
		if err != nil || got.Documents[0].Owner == nil || !slices.Equal(got.Item(0).Lines, []int{6}) {
			t.Errorf("%q: %+v, %v", matter, got, err)
		}
	}
}

func TestEntriesBesideAFlawKeepTheirMeaning(t *testing.T) {
	const own = `"format":"markdown","path":"f.md"}`
	for content, want := range map[string]string{
		"---\na: &x\n- 1\nb: c: d\nc: *x\n---\nx":      `b: c: d⏎⏎x|{"a":[1],"c":[1],` + own,
		"---\na: 1\na: 2\n---\nx":                      `a: 2⏎⏎x|{"a":1,` + own,
		"+++\nb = c\n[a]\nc = [\n1,\n]\nd = 2\n+++\nx": `b = c⏎⏎x|{"a":{"c":[1],"d":2},` + own,
		"---\nAna: hello\n\nThen she left\n\n---\nx":   `Ana: hello⏎⏎Then she left⏎⏎x|{"Ana":"hello",` + own,
	} {
		if got := read(t, "f.md", content, Options{}); got != "f.md|f.md|"+want {
			t.Errorf("%q: got %s", content, got)
		}
	}
}

func TestAnUnreadableOwnerRefusesItsFile(t *testing.T) {
	for _, c := range []struct{ content, field string }{
		{"---\nowner: {type: user, id: ana\n---\nx", ""},
		{"---\nowner:\n  type: user\n id: ana\n---\nx", ""},
		{"---\ntitle: T\n owner: {type: user, id: ana}\n---\nx", ""},
		{"---\nowner: {type: user, id: ana}\nowner: {type: user, id: ben}\n---\nx", ""},
		{"---\nowner: {type: user, name: ana}\n---\nx", ""},
		{"---\nowner: {type: user, id: ana}\n\nx", ""},
		{"+++\n[owner]\ntype = \"user\"\nid = ana\n+++\nx", ""},
		{"+++\n  [owner]\n  type = user\n  id = \"ana\"\n+++\nx", ""},
		{"+++\na = 1\n[owner\ntype = \"user\"\nid = \"ana\"\n+++\nx", ""},
		{"---\n{title: @budget, owner: {type: user, id: ana}}\n---\nx", ""},
		{"---\nUser-Id: @ana\n---\nx", "user_id"},
		{"---\ntitle: T\nuser_id ana\n---\nx", "user_id"},
		{"---\nuser_id: *ana\n---\nx", "agent/user_id"},
		{"---\nby:\n  id: @ana\n---\nx", "by.id"},
	} {
		if got := read(t, "f.md", c.content, Options{OwnerField: c.field}); !strings.HasPrefix(got, "error: ") {
			t.Errorf("%q: got %s", c.content, got)
		}
	}
}

func TestAnOwnerBesideAFlawIsKept(t *testing.T) {
	for _, content := range []string{
		"---\ntitle: Re: the owner\nowner: {type: user, id: ana}\n---\nx",
		"+++\ntitle = Budget\n[owner] # who may read\ntype = \"user\"\nid = \"ana\"\n+++\nx",
		"+++\ntitle = Budget\n[ owner ]\ntype = \"user\"\nid = \"ana\"\n[more]\na = b\n+++\nx",
	} {
		got, err := ReadFile("f.md", []byte(content), Options{})
		if err != nil || got.Documents[0].Owner == nil {
			t.Errorf("%q: %+v, %v", content, got, err)
		}
	}
}
