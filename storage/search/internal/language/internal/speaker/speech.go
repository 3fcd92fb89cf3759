package speaker

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// Sentences yields the sentences of a text, each with its final punctuation.
func Sentences(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		from := 0
		var previous rune
		for i, r := range text {
			// ASCII punctuation ends a sentence only before a space, because it also occurs within words. Other
			// scripts' marks don't occur there, and Chinese and Japanese put no space after them.
			afterSentence := isTerminal(previous) && (r == ' ' || previous >= utf8.RuneSelf && !isTerminal(r))
			previous = r
			if r == '\n' || afterSentence {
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

// isTerminal reports whether a character ends a sentence in some script.
func isTerminal(r rune) bool {
	if r < utf8.RuneSelf {
		return r == '.' || r == '?' || r == '!'
	}
	return unicode.Is(unicode.Sentence_Terminal, r)
}

// endsSentence reports whether a text ends in a sentence's punctuation, unlike a value or a list. Thai has no such
// punctuation, so a text that ends in a Thai character counts too.
func endsSentence(text string) bool {
	last, _ := utf8.DecodeLastRuneInString(strings.TrimRightFunc(text, func(r rune) bool {
		return unicode.In(r, unicode.White_Space, unicode.Quotation_Mark, unicode.So) // category So includes emoji
	}))
	return isTerminal(last) || last == '…' || unicode.Is(unicode.Thai, last)
}

// minMessageTokens is the length from which a text without a full stop passes for a sentence.
const minMessageTokens = 4

// isSentence reports whether a text is a sentence rather than a value or a list. Chat messages often lack a full stop,
// so a text also counts if it has at least minMessageTokens tokens and no digits or commas. That guess isn't made for
// English, where pronouns already identify speech.
func isSentence(text string) bool {
	if endsSentence(text) {
		return true
	}
	if strings.ContainsFunc(text, unicode.IsDigit) || strings.ContainsAny(text, commas) || langid.IsEnglish(text) {
		return false
	}
	tokens := 0
	for range Tokens(text) {
		tokens++
	}
	return tokens >= minMessageTokens
}

const commas = ",，、،"

// maxHonorificRunes is the maximum length of an honorific that follows a name without a space: さん, 씨, 先生.
const maxHonorificRunes = 3

// isAddress reports whether a name is set off by punctuation, as when the person is addressed: "Lena, komm!", "Komm,
// Lena." before and after are the text on each side of the name.
func isAddress(before, after string) bool {
	honorific := firstRunes(after, maxHonorificRunes)
	after = after[len(honorific)-len(strings.TrimLeftFunc(honorific, lexicon.Unspaced)):]
	previous, _ := utf8.DecodeLastRuneInString(strings.TrimSpace(before))
	next, _ := utf8.DecodeRuneInString(after)
	if strings.ContainsRune(commas, previous) {
		return isTerminal(next) || strings.ContainsRune(commas, next)
	}
	beginsSentence := strings.TrimSpace(before) == "" || isTerminal(previous)
	return beginsSentence && strings.ContainsRune(commas, next)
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

// Concerns reports whether a sentence is about the named person: it contains "you", or uses the name other than to
// address the person.
func Concerns(sentence, name string) bool {
	for from, to := range occurrences(sentence, name) {
		if !strings.HasSuffix(sentence[:from], ", ") && !isAddress(sentence[:from], sentence[to:]) {
			return true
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
