package language

import "github.com/snipdb/snipdb/storage/search/internal/language/internal/speaker"

// AnyTurn is the index term that all turns have.
const AnyTurn = speaker.AnyTurn

// IsTurn reports whether a snippet is a turn of a conversation, as "Ana: Yes, last week" is.
func IsTurn(content string) bool {
	_, ok := speaker.Cut(content)
	return ok
}

// LikelyTurn judges by a snippet's own text whether it is part of a conversation. That is likely if it has a label and
// sounds like speech, and sure if the label is a role in a chat.
func LikelyTurn(content string) (likely, sure bool) {
	turn, ok := speaker.Cut(content)
	return ok && !turn.IsQA() && turn.Spoken(), ok && turn.HasChatRole()
}

// TurnTerms returns the extra index terms of a snippet, or nil if it isn't a turn. Changing these terms requires a new
// text.Version.
func TurnTerms(content string) []string { return speaker.Terms(content) }

// DocFreq returns how many snippets have an index term.
type DocFreq func(term string) (int, error)

// CountTurns returns the statistics that Parse needs for a query. Without turns, it calls docFreq only once.
func CountTurns(query string, docFreq DocFreq) (map[string]int, error) {
	return speaker.Count(query, docFreq)
}

// Passages picks some snippets that contain a term, and calls its callback with the consecutive snippets around each,
// until the callback returns false.
type Passages = speaker.Passages

// CountExchanges counts how often each label that the query may name alternates with other labels. It adds the results
// to counts, which comes from CountTurns.
func CountExchanges(query string, counts map[string]int, passages Passages) error {
	return speaker.CountExchanges(query, counts, passages)
}

// MayAlternate reports whether the passage around a snippet is worth reading for CountExchanges.
func MayAlternate(content string) bool { return speaker.MayAlternate(content) }
