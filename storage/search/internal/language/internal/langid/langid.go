// Package langid identifies the language of short texts by their stop words. The meaning of a capital letter or a
// word's ending depends on the language, and most collections don't specify their language.
package langid

import (
	"regexp"
	"strings"
	"sync"
	"unicode"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// IsEnglish reports whether a text contains a common word that only English has. Nearly every English question and most
// sentences do. The list omits "is", "was", "has" and "in", which are just as common in other languages. The index
// terms of conversation turns depend on this function, so changing it requires a new text.Version.
func IsEnglish(text string) bool {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !unicode.IsLetter(r) }) {
		isAcronym := word[len(word)-1] <= 'Z' // "IT", "WHO"
		if len(word) > len("where") || isAcronym {
			continue
		}
		switch strings.ToLower(word) {
		case "the", "and", "with", "from", "that", "this", "it", "you", "your", "does", "did", "were", "would",
			"what", "which", "who", "whose", "where", "when", "why", "how":
			return true
		}
	}
	return false
}

// Set is a bit set of languages. It covers the languages whose stop words this package knows.
type Set uint32

const (
	langEnglish Set = 1 << iota
	langGerman
	langSlavic
	firstOtherLanguage
)

// slavicStopWords are the most common words of Polish, Czech, Slovak and Croatian, which have no analyzer. Several are
// English words too, so without this list such a text could pass for English.
const slavicStopWords = `a ale ani bez bude by byl byla bylo był była było będzie co czy da dla do ga gde gdje
	gdy gdzie go i ich ili im jak jaka jaki jakie jako je jego jeho jej její jest jestem jsem jsou już kada kako
	kde kdo kdy kiedy kim koja koji kto která který która które który li ma mam mi mu my má na nad ne nie
	nije no o od on ona oni po pod pro przez przy sa sam se si się su są ta tak te ten tko to u v ve w we z za
	ze že że`

// languagesOfWord maps each stop word, as it is written in lower case, to its languages. The map is read-only.
var languagesOfWord = sync.OnceValue(func() map[string]Set {
	all := map[string]Set{}
	add := func(language Set, list string) {
		for word := range strings.FieldsFuncSeq(list, lexicon.SeparatesWords) {
			all[word] |= language
		}
	}
	add(langSlavic, slavicStopWords)
	named := map[string]Set{"english": langEnglish, "german": langGerman}
	next := firstOtherLanguage
	for name, list := range lexicon.StopWordLists() {
		language, ok := named[name]
		if !ok {
			language = next
			next <<= 1
		}
		add(language, list)
	}
	return all
})

// maxGuessedWords is how many words at the beginning of a text are enough to tell its language.
const maxGuessedWords = 32

// isBeyondLatin1 reports whether a letter is one that English doesn't have even in loanwords such as "café".
func isBeyondLatin1(r rune) bool { return r > unicode.MaxLatin1 }

// Guess returns the language whose stop words occur most often in the query and the text together, or several languages
// if they tie. The set is empty if no stop word occurs. Only the first maxGuessedWords words of each count, and most
// capitalized words are ignored.
func Guess(query, text string) Set { return NewQuery(query).Guess(text) }

// Query is what the words of a query add to Guess, whatever the text.
type Query struct {
	votes votes
	// opener is the first word, if it is capitalized.
	opener string
}

// NewQuery analyses a query.
func NewQuery(query string) (q Query) {
	q.opener = q.votes.count(query)
	return q
}

// Guess is the function Guess for this query.
func (q Query) Guess(text string) Set {
	q.votes.count(text)
	// Many names are stop words somewhere: Ben, Mia, Lena. But a query's first word that the text lacks is more likely a
	// question word.
	if !strings.Contains(text, q.opener) {
		q.votes.add(strings.ToLower(q.opener))
	}
	return q.votes.best()
}

// votes are counts of stop words, by the bit of each language.
type votes [32]int

// count adds the words of s that aren't capitalized. It returns the first word if that is capitalized.
func (v *votes) count(s string) (opener string) {
	seen := 0
	for word := range strings.FieldsFuncSeq(s, lexicon.SeparatesWords) {
		seen++
		switch {
		case seen > maxGuessedWords:
			return opener
		case !lexicon.IsCapitalized(word):
			if strings.ContainsFunc(word, isBeyondLatin1) {
				v[0]-- // against English
			}
			v.add(word)
		case seen == 1:
			opener = word
		}
	}
	return opener
}

func (v *votes) add(word string) {
	of := languagesOfWord()[word]
	for i := 0; of>>i != 0; i++ {
		v[i] += int(of >> i & 1)
	}
}

func (v *votes) best() (best Set) {
	most := 1
	for i, n := range v {
		switch {
		case n > most:
			most = n
			best = 1 << i
		case n == most:
			best |= 1 << i
		}
	}
	return best
}

// HasStopWord reports whether a word in lower case is a stop word of one of the languages.
func (l Set) HasStopWord(word string) bool { return languagesOfWord()[word]&l != 0 }

// MayBeEnglish reports whether English is among the languages.
func (l Set) MayBeEnglish() bool { return l&langEnglish != 0 }

// capitalizesNouns reports whether the language is German. A tie with English, as for a text with "in", is English.
func (l Set) capitalizesNouns() bool { return l&(langGerman|langEnglish) == langGerman }

// germanDeterminer matches the articles, also those that are merged with a preposition, and the other determiners.
var germanDeterminer = regexp.MustCompile(`(?i)^(d(er|ie|as|e[mns])|am|ans|beim|im|ins|vom|zu[mr]|` +
	`([kmds]?ein|ihr|unser|eur|dies|welch|jed|all|viel)(e[mnrs]?)?)$`)

// IsCommonNounAfter reports whether a capitalized word is a common noun rather than a name, judging by the preceding
// word. That is the case in German after a determiner, as in "der Termin".
func (l Set) IsCommonNounAfter(before string) bool {
	return l.capitalizesNouns() && germanDeterminer.MatchString(before)
}
