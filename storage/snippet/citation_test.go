package snippet

import (
	"fmt"
	"slices"
	"testing"
)

func citedLines(d *Document, texts ...string) (lines []int) {
	d.SnippetCount = len(texts)
	for i, text := range texts {
		lines = append(lines, CitationOf(d).Line(i, text))
	}
	return lines
}

func TestALineStaysWithItsText(t *testing.T) {
	list, checks := EncodeLines([]int{1, 14, 30}, []string{"hook", "crane", "rope"})
	metadata := fmt.Appendf(nil, `{"_import":{"line_checks":%q,"lines":%q}}`, checks, list)
	if checks != "pFhDVjXgsR7X" { // it is stored
		t.Errorf("the checks are %q", checks)
	}
	for _, c := range []struct {
		texts []string
		want  []int
	}{
		{[]string{"hook", "crane", "rope"}, []int{1, 14, 30}},
		{[]string{"hook", "crate", "rope"}, []int{1, 0, 30}},
		{[]string{"crane", "rope", "winch"}, []int{0, 0, 0}},
		{[]string{"hook", "crane", "winch"}, []int{1, 14, 0}},
		{[]string{"hook", "crane", "rope", "hook", ""}, []int{1, 14, 30, 0, 0}},
	} {
		if got := citedLines(&Document{Metadata: metadata, RenewedMs: 1}, c.texts...); !slices.Equal(got, c.want) {
			t.Errorf("%q have the lines %v, want %v", c.texts, got, c.want)
		}
	}
}

func TestLinesWithoutChecks(t *testing.T) {
	for metadata, want := range map[string][]int{
		`{"_import":{"file":"a.go","lines":"1,14,30"},"lines":"7,8,9"}`: {1, 14, 30},
		`{"_import":{"lines":"1,,x"}}`:                                  {1, 0, 0},
		`{"_import":{"lines":"-1,0,99999999999"}}`:                      {0, 0, 0},
		`{"_import":{"lines":"1,14"}}`:                                  {0, 0, 0}, // a snippet was added
		`{"_import":{"lines":"1,14,30,42"}}`:                            {0, 0, 0}, // a snippet was deleted
		`{"_import":{"lines":[1,14,30]}}`:                               {0, 0, 0},
		`{"_import":"lines"}`:                                           {0, 0, 0},
		`{"a":{"_import":{"lines":"1,14,30"}}}`:                         {0, 0, 0},
		``:                                                              {0, 0, 0},
	} {
		if got := citedLines(&Document{Metadata: []byte(metadata)}, "a", "b", "c"); !slices.Equal(got, want) {
			t.Errorf("%s has the lines %v, want %v", metadata, got, want)
		}
	}
	for _, edited := range []Document{{Moved: true}, {RenewedMs: 1}} {
		edited.Metadata = []byte(`{"_import":{"lines":"7"}}`)
		if got := citedLines(&edited, "a"); got[0] != 0 {
			t.Errorf("%+v has the line %d", edited, got[0])
		}
	}
}

func TestTheFileAndTheMetadataOfAHit(t *testing.T) {
	for _, c := range []struct{ id, metadata, file, shown string }{
		{"7", `{"_import":{"file":"\"a\".csv"},"path":"/x"}`, `"a".csv`, `{"path":"/x"}`},
		{"/x", `{"_import":{"file":"pages.csv"},"path":"/x"}`, "pages.csv", `{"path":"/x"}`},
		{
			"v1/a.md", `{"A":1,"_import":{"file":"all.zip"},"format":"text","path":"a.md"}`,
			"a.md", `{"A":1,"format":"text","path":"a.md"}`,
		},
		{"a.md", `{"path":"a.md"}`, "", `{"path":"a.md"}`},
		{"7", `{"_upload":"a.csv","_upload_by":"user/ana"}`, "", `{}`},
		{"7", `{"_uploads":1,"a":{"_import":{"file":"a"}}}`, "", `{"_uploads":1,"a":{"_import":{"file":"a"}}}`},
	} {
		d := &Document{ID: c.id, Metadata: []byte(c.metadata)}
		if file, shown := CitationOf(d).File, WithoutOrigin(d.Metadata); file != c.file || string(shown) != c.shown {
			t.Errorf("%s has the file %q, and is shown as %s", c.metadata, file, shown)
		}
	}
}
