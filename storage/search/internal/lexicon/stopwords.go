package lexicon

import (
	_ "embed"
	"iter"
	"maps"
	"strings"
	"sync"
	"unicode"
)

//go:embed stopwords.txt
var stopWordsFile string

// StopWordLists yields the name of each language and its stop words as one text, always in the same order.
func StopWordLists() iter.Seq2[string, string] {
	return func(yield func(name, list string) bool) {
		for _, section := range strings.Split(stopWordsFile, "\n[")[1:] {
			name, list, _ := strings.Cut(section, "]\n")
			if !yield(name, list) {
				return
			}
		}
	}
}

// englishStopWords is read-only. Like the tokenizer, it splits "didn't" at the apostrophe.
var englishStopWords = sync.OnceValue(func() map[string]bool {
	words := map[string]bool{}
	for word := range strings.FieldsFuncSeq(maps.Collect(StopWordLists())["english"], SeparatesWords) {
		words[word] = true
	}
	return words
})

// IsEnglishStopWord reports whether a word in lower case is an English stop word.
func IsEnglishStopWord(word string) bool { return englishStopWords()[word] }

// HasContentWord reports whether a text has a word that is no English stop word.
func HasContentWord(s string) bool {
	for word := range strings.FieldsFuncSeq(s, func(r rune) bool { return !unicode.In(r, unicode.L, unicode.N) }) {
		if !IsEnglishStopWord(strings.ToLower(word)) {
			return true
		}
	}
	return false
}
