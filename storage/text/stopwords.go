package text

import (
	_ "embed"
	"strings"
	"sync"
)

// functionShare is how much a function word counts in a question.
const stopWordWeight = 0.5

//go:embed stopwords.txt
var stopWordsFile string

// functionWords has the words of each analyzer that say little in a question: and, what, does. How common a word is
// doesn't tell that in a small collection, or where texts are abstracts or code and nobody asks in them.
var stopWords = sync.OnceValue(func() map[string]map[string]bool {
	all := make(map[string]map[string]bool)
	add := func(name, list string) {
		a, err := New(name)
		if err != nil {
			panic(err) // TestFunctionWords
		}
		all[name] = make(map[string]bool)
		a.Each(list, func(w Token) {
			if w.Kind == Plain {
				all[name][string(w.Text)] = true
			}
		})
	}
	for _, section := range strings.Split(stopWordsFile, "\n[")[1:] {
		name, list, _ := strings.Cut(section, "]\n")
		add(name, list)
		if name == "english" {
			// Most collections without a language have English texts, and the others hardly any of these words.
			add(Standard, list)
			add(CJK, list)
		}
	}
	return all
})
