package repo_test

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// guides returns the pages of the manual that teach a task: all but the index, the reference and two lookup pages.
func guides(t *testing.T) []string {
	t.Helper()
	others := []string{"README.md", "ALERTS.md", "BENCHMARKS.md"}
	pages := filesThat(t, func(name string) bool {
		return isPage(name) && path.Dir(name) == path.Dir(manualIndex) && !slices.Contains(others, path.Base(name))
	})
	if len(pages) == 0 {
		t.Fatal("found no guides")
	}
	return pages
}

// A test that runs a guide has the guide's path in a string literal. A mention in a comment doesn't count.
func TestEveryGuideHasATest(t *testing.T) {
	var sources strings.Builder
	isEndToEnd := func(name string) bool { return strings.HasPrefix(name, "cmd/internal/test/e2e/") }
	for _, file := range filesThat(t, isEndToEnd) {
		sources.WriteString(read(t, file))
	}
	for _, page := range guides(t) {
		if !strings.Contains(sources.String(), page+`"`) {
			t.Errorf("no test in e2e runs the examples of %s; add it to userGuides, or give it a test", page)
		}
	}
}
