package files

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAnUnreadableEntryRefusesItsFile(t *testing.T) {
	for _, c := range []struct{ fence, flawed, good string }{
		{"---", "secret:true", "title: Plan"},
		{"---", "secret:true", ""},
		{"---", "Secret:true", "Title: Plan"},
		{"---", "Access level:secret", ""},
		{"---", "Secret", "Title: Plan"},
		{"---", "secret = true", ""},
		{"---", "secret：true", ""},
		{"---", "secret is set here", "title: Plan"},
		{"---", "secret: true", "secret: false"},
		{"---", "secret:true", "Then she left"},
		{"---", `title: "Budget`, "secret: true"},
		{"---", "title: *Budget*", "secret: true"},
		{"---", "title: Re: budget\n  secret: true", "a: 1"},
		{"---", "readers: [a,\n  b", "secret: true"},
		{"---", "readers: @ana", "secret: true"},
		{"---", "readers: ana: yes", "secret: true"},
		{"---", "summary: " + strings.Repeat("long", guessedMetadataBytes/8), "secret: true"},
		{"+++", "secret = yes", "title = 'Plan'"},
		{"+++", "ratio = nan", "secret = true"},
	} {
		for _, entries := range []string{c.flawed + "\n" + c.good, c.good + "\n" + c.flawed} {
			got := read(t, "f.md", fmt.Sprintf("%s\n%s\n%[1]s\nWages are cut.\n", c.fence, entries), Options{})
			if !strings.HasPrefix(got, "error: ") || !strings.Contains(got, "of the front matter can't be read") {
				t.Errorf("%.50q: got %.200s", entries, got)
			}
		}
	}
}

func TestTheAdviceFitsTheFlawOfFrontMatter(t *testing.T) {
	for matter, advice := range map[string]string{
		"---\ntags:\n\t- a\n---":       "spaces instead of tabs",
		"---\nacl:\n\tread: ana\n---":  "spaces instead of tabs",
		"---\na: 1\na: 2\n---":         "repeats a key",
		"---\na:\n  b: 1\n  b: 2\n---": "repeats a key",
		"+++\na = 1\na = 2\n+++":       "repeats a key",
		"---\na:1\n---":                "a space after the colon",
	} {
		if got := read(t, "f.md", matter+"\nText", Options{}); !strings.Contains(got, advice) {
			t.Errorf("%q: got %s, want the advice %q", matter, got, advice)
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

func TestBareTextsAndProseAreNoFlaws(t *testing.T) {
	const own = `"format":"markdown","path":"f.md"}`
	for content, want := range map[string]string{
		"---\ntitle: Re: \"C#\" \na: true\n---\nx":       `Re: "C#"|x|{"a":true,` + own,
		"---\n  a: true\n  title: Re: b\n---\nx":         `Re: b|x|{"a":true,` + own,
		"---\na: &x\n- 1\ntitle: c: d\nc: *x\n---\nx":    `c: d|x|{"a":[1],"c":[1],` + own,
		"---\na: [[B]], [[C: d]]\nb: [[1]]\n---\nx":      `f.md|x|{"a":"[[B]], [[C: d]]","b":[[1]],` + own,
		"---\na:\n  - [[B]] and c\n  - [[D|e]]\n---\nx":  `f.md|x|{"a":["[[B]] and c","[[D|e]]"],` + own,
		"---\nAna: hello\n\nThen she left\n\n---\nx":     `f.md|Ana: hello⏎⏎Then she left⏎⏎x|{"Ana":"hello",` + own,
		"---\nAt 10:30, see\nhttp://example.com\n---\nx": `f.md|At 10:30, see⏎http://example.com⏎⏎x|{` + own,
	} {
		if got := read(t, "f.md", content, Options{}); got != "f.md|"+want {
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

func TestAnOwnerBesideABareTitleIsKept(t *testing.T) {
	got, err := ReadFile("f.md", []byte("---\ntitle: Re: the owner\nowner: {type: user, id: ana}\n---\nx"), Options{})
	if err != nil || got.Documents[0].Owner == nil {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAWikiLinkIsTextAlthoughItIsValidYAML(t *testing.T) {
	for value, want := range map[string]string{
		" [[Öl]] # a comment":        `"[[Öl]]"`,
		"\t[[A,  B|c]]":              `"[[A,  B|c]]"`,
		"\n- [[B#c]]\n- [[C: d]]":    `["[[B#c]]","[[C: d]]"]`,
		" [[[é]], [[2024-01-05]]]":   `["[[é]]","[[2024-01-05]]"]`,
		" ![[b.png]]":                `"![[b.png]]"`,
		"\n- ![[b c.png]]\n- ![[d]]": `["![[b c.png]]","![[d]]"]`,
		" [['b', c]]":                `[["b","c"]]`,
		" [[e], [f]]":                `[["e"],["f"]]`,
		" |-\n  - [[B]]":             `"- [[B]]"`,
	} {
		got := read(t, "f.md", "---\na:"+value+"\nb: 1\n---\nx", Options{})
		if got != `f.md|f.md|x|{"a":`+want+`,"b":1,"format":"markdown","path":"f.md"}` {
			t.Errorf("%q: got %s", value, got)
		}
	}
}
