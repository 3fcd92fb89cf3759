package text

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestStopWordsAreHighlightedOnlyIfTheQueryNeedsThem(t *testing.T) {
	const content = "The type of a crate"
	for _, name := range []string{Standard, englishName} {
		a, _ := New(name)
		for query, want := range map[string]string{
			"what is the type of a crate": "The <em>type</em> of a <em>crate</em>",
			`"type of a crate"`:           "The <em>type</em> of a <em>crate</em>",
			"the barge":                   "",
			"+the crate":                  "<em>The</em> type of a <em>crate</em>",
			"of the -barge":               "<em>The</em> type <em>of</em> a crate",
			"the cra*":                    "The type of a <em>crate</em>",
			"type* rat* crater*":          "The <em>type</em> of a crate",
		} {
			if got := strings.Join(Highlight(a, Parse(a, query), content), "¶"); got != want {
				t.Errorf("%s, %s: got %q, want %q", name, query, got, want)
			}
		}
	}
}

func TestHighlightsDoNotOverlap(t *testing.T) {
	a, _ := New(Standard)
	numbered := regexp.MustCompile(`w\d+`)
	for distance := 1; distance < 40; distance++ {
		var content strings.Builder
		for i := range 200 {
			if fmt.Fprintf(&content, "w%d ", i); i%distance == 0 {
				content.WriteString("crate ")
			}
		}
		got := strings.Join(Highlight(a, Parse(a, "crate"), content.String()), "¶")
		seen := map[string]bool{}
		for _, word := range numbered.FindAllString(got, -1) {
			if seen[word] {
				t.Fatalf("with a match every %d words, %s is shown twice: %s", distance, word, got)
			}
			seen[word] = true
		}
		if len(seen) == 0 || strings.Contains(got, "  ") {
			t.Fatalf("with a match every %d words: %q", distance, got)
		}
	}
}
