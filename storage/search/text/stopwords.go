package text

import (
	"sync"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// stopWordWeight is the factor for the weight of a stop word in a query.
const stopWordWeight = 0.5

// stopWords returns the stop words of each analyzer, such as "and", "what" and "does". They are indexed and searched,
// but with less weight. IDF alone doesn't identify them in a small collection, or in abstracts or code, where question
// words are rare. The maps are read-only.
var stopWords = sync.OnceValue(func() map[string]map[string]bool {
	all := make(map[string]map[string]bool)
	add := func(name, list string) {
		a, err := New(name)
		if err != nil {
			panic(err) // TestStopWords
		}
		all[name] = make(map[string]bool)
		a.Each(list, func(w Token) {
			if w.Kind == Plain {
				all[name][string(w.Text)] = true
			}
		})
	}
	for name, list := range lexicon.StopWordLists() {
		add(name, list)
		if name == "english" {
			// Most collections without a language have English texts, and the others hardly any of these words.
			add(Standard, list)
			add(CJK, list)
		}
	}
	return all
})
