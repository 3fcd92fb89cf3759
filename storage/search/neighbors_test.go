package search

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestACutIsToldFromTheEndOfAWholeSnippet(t *testing.T) {
	const start = "# Page 4\n\nThe crane lifts twelve tonnes, says "
	for end, want := range map[string]bool{
		"the manual. ":             true,
		"the manual\n":             true,
		"文。":                       true,
		strings.Repeat("文", 30):    true,
		strings.Repeat("9f3a", 30): true,
		strings.Repeat(".", 90):    true,
		"the manual.":              false,
		"“the manual”":             false,
		"инструкция":               false,
	} {
		if got := mayEndAtCut([]byte(start + end)); got != want {
			t.Errorf("after %q: got %v", end, got)
		}
	}
}

func TestTheMetadataIsScannedOnceForAllPlacesInADocument(t *testing.T) {
	for format, want := range map[string][2]snippet.Place{
		"pdf":        {{Page: 2}, {}},
		"powerpoint": {{}, {Slide: 3}},
		"markdown":   {},
	} {
		var x searcher
		d := &foundDocument{shown: &snippet.Document{Metadata: []byte(`{"format":"` + format + `"}`)}}
		for range 2 {
			for i, content := range []string{"# Page 2\n\nCranes", "# Slide 3: Costs"} {
				if got, err := x.placeOf(d, 1, content); err != nil || got != want[i] {
					t.Errorf("%q in %s: got %+v and %v, want %+v", content, format, got, err, want[i])
				}
			}
			d.shown.Metadata = []byte(`{"format":"changed, which another scan would notice"}`)
		}
	}
}
