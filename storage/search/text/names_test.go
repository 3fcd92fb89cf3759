package text

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

func TestAnAnalyzerForAnotherLanguageFindsNoNames(t *testing.T) {
	for analyzer, want := range map[string]bool{Standard: true, None: true, "english": true, "german": false} {
		if got := NamesIn(analyzer, "Is Mario allergic?").MixedUpIn("Maria is allergic."); got != want {
			t.Errorf("%s: mixed up: %v, want %v", analyzer, got, want)
		}
	}
}

// Package lexicon parses the list of stop words without an analyzer, so its result could differ from the analyzer's.
func TestTheLexiconHasTheStopWordsOfTheStandardAnalyzer(t *testing.T) {
	words := slices.Collect(maps.Keys(stopWords()[Standard]))
	for _, list := range lexicon.StopWordLists() {
		words = append(words, strings.FieldsFunc(list, lexicon.SeparatesWords)...)
	}
	for _, word := range words {
		if got := lexicon.IsEnglishStopWord(word); got != stopWords()[Standard][word] {
			t.Errorf("%q is a stop word in the lexicon: %v", word, got)
		}
	}
}
