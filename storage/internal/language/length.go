package language

import (
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/language/internal/speaker"
	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// ShortTurnWords is the length of the longest turn that isn't long. People rarely write more in one message.
const ShortTurnWords = 100

// LongTurn returns the number of words of a snippet that looks like one long turn, and otherwise 0. sure means that its
// label shows a conversation. If it doesn't, IsConversation decides.
func LongTurn(content []byte) (words int, sure bool) {
	// Most snippets are ruled out without a copy. A word and its space take at least two bytes.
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

// IsConversation reports whether consecutive snippets are the turns of a conversation, and not entries with keywords.
func IsConversation(snippets []string) bool { return speaker.IsConversation(snippets) }

// countWords counts the runs of characters between white space. In a script without spaces, two characters are a word.
func countWords(text []byte) int {
	var spaced, unspaced int
	previous := 0 // 1 within a word. Integers avoid a branch that the CPU would mispredict at every word.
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
