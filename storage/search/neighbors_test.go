package search

import (
	"strings"
	"testing"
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
