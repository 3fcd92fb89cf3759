package text_test

import (
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestRequestsMayNameEveryAnalyzer(t *testing.T) {
	var names []string
	for _, a := range snippet.Analyzers {
		names = append(names, string(a))
	}
	slices.Sort(names)
	if !slices.Equal(names, text.Analyzers()) {
		t.Errorf("requests may name the analyzers %v, but there are %v", names, text.Analyzers())
	}
}
