package speaker

import (
	"iter"
	"strings"
)

// Sentences yields the sentences of a text, each with its final punctuation.
func Sentences(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		from := 0
		for i := 1; i < len(text); i++ {
			afterSentence := text[i] == ' ' && strings.IndexByte(".?!", text[i-1]) >= 0
			if text[i] == '\n' || afterSentence {
				if strings.TrimSpace(text[from:i]) != "" && !yield(text[from:i]) {
					return
				}
				from = i
			}
		}
		if strings.TrimSpace(text[from:]) != "" {
			yield(text[from:])
		}
	}
}

// Asks reports whether a text has a question mark. strings.ContainsAny is far slower with marks beyond ASCII.
func Asks(text string) bool {
	return strings.Contains(text, "?") || strings.Contains(text, "؟") || strings.Contains(text, "？")
}

// HasFirstPerson reports whether a text has a pronoun of the first person in English.
func HasFirstPerson(text string) bool {
	for _, word := range Words(text) {
		switch word {
		case "I", "i", "me", "my", "My", "we", "We", "our", "Our":
			return true
		}
	}
	return false
}

// Concerns reports whether a sentence is about somebody: it has "you", or the name other than as a form of address
// after a comma.
func Concerns(sentence, name string) bool {
	for at, word := range Words(sentence) {
		if strings.HasSuffix(sentence[:at], ", ") {
			continue
		}
		for _, wanted := range Words(name) {
			if strings.EqualFold(word, wanted) {
				return true
			}
		}
	}
	return hasSecondPerson(sentence)
}

// hasSecondPerson reports whether a text has a pronoun of the second person in English.
func hasSecondPerson(text string) bool {
	for _, word := range Words(text) {
		switch word {
		case "you", "You", "your", "Your":
			return true
		}
	}
	return false
}
