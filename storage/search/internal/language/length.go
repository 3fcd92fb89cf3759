package language

import (
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/speaker"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// ShortTurnWords is the number of words above which a turn counts as long. People rarely write more in one message.
const ShortTurnWords = 100

// LongTurn returns a snippet's number of words if it looks like a single turn of more than ShortTurnWords words, and
// otherwise 0. sure is true if the label, such as "Assistant", proves that the snippet is part of a conversation.
// Otherwise the caller must check the neighbouring snippets with IsConversation.
func LongTurn(content []byte) (words int, sure bool) {
	// These quick tests rule out most snippets before content is copied to a string. A word and its space take at least
	// two bytes.
	if len(content) <= 2*ShortTurnWords || !speaker.MayHaveLabel(content) {
		return 0, false
	}
	words = countWords(content)
	if words <= ShortTurnWords {
		return 0, false
	}
	turn, ok := speaker.CutSingle(string(content))
	if !ok {
		return 0, false
	}
	return words, turn.HasChatRole()
}

// IsConversation reports whether consecutive snippets are the turns of a conversation, rather than labelled entries as
// in a glossary.
func IsConversation(snippets []string) bool { return speaker.IsConversation(snippets) }

// countWords counts the runs of characters between white space. In a script without spaces, two characters are a word.
func countWords(text []byte) int {
	var spaced, unspaced int
	// previous is 1 if the previous character was part of a word. Integers instead of booleans avoid a branch that the
	// CPU would mispredict at every word.
	previous := 0
	for i := 0; i < len(text); i++ {
		inWord := 0
		if text[i] > ' ' {
			inWord = 1
		}
		if text[i] >= utf8.RuneSelf {
			r, size := utf8.DecodeRune(text[i:])
			i += size - 1
			if lexicon.Unspaced(r) {
				unspaced++
				inWord = 0
			}
		}
		spaced += inWord &^ previous
		previous = inWord
	}
	return spaced + unspaced/2
}

// IsList reports whether snippets are labelled entries, even if IsConversation is misled by a label such as "User".
// final means that further snippets can't change the result.
func IsList(snippets []string) (isList, final bool) { return speaker.IsList(snippets) }
