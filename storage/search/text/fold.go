package text

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// fold returns the normalized form of a word, which doesn't depend on its case or on the choice among equivalent
// Unicode characters. It keeps the accents of Latin letters.
func (a *Analyzer) fold(s string) string {
	if a.name != turkishName && lexicon.IsASCII(s) {
		return strings.ToLower(s)
	}
	folded, ok := a.folded[s]
	if !ok {
		if len(a.folded) >= maxCachedWords {
			clear(a.folded)
		}
		folded = lexicon.Fold(s, a.lowerTurkish)
		a.folded[strings.Clone(s)] = folded
	}
	return folded
}

// withDigraphs lists the analyzers that index spellings such as "mueller": the languages in which they are usual, and
// the language-neutral analyzer.
var withDigraphs = []string{Standard, "german", "danish", "norwegian", "swedish"}

// withoutAccents returns the stemmed spellings of a folded word without its accents. It leaves out spellings that have
// the same stem as the word itself.
func (a *Analyzer) withoutAccents(word string) []string {
	bare, ok := a.unaccented[word]
	if ok {
		return bare
	}
	if len(a.unaccented) >= maxCachedWords {
		clear(a.unaccented)
	}
	forms := []string{word, lexicon.BaseLetters(word)}
	if slices.Contains(withDigraphs, a.name) {
		forms = append(forms, lexicon.BaseLetters(lexicon.WithDigraphs(word)))
	}
	for i, form := range forms {
		if a.stem != nil {
			forms[i] = string(a.stemmed([]byte(form)))
		}
		if !slices.Contains(forms[:i], forms[i]) && i > 0 {
			bare = append(bare, forms[i])
		}
	}
	a.unaccented[strings.Clone(word)] = bare
	return bare
}
