package search

import (
	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/rank"
)

// openingSnippets is how many of a document's first snippets are read, at most, to decide if it is a conversation.
const openingSnippets = 6

// LongTurnWords returns rank.Candidate.LongTurnWords of a hit. That depends only on the hit's document, so it is the
// same on any number of shards.
func (r ranked) LongTurnWords(hit rank.Scored) (int, error) {
	t, err := r.x.text(hit.Number)
	if err != nil {
		return 0, err
	}
	words, sure := language.LongTurn(t.Content)
	if words == 0 || sure {
		return words, nil
	}
	// The label at the start of the text may be a speaker's name, or just a keyword in an article. So the text counts
	// as a turn only if its document is a conversation.
	d, err := r.x.documentByID(string(t.DocumentID))
	if err != nil {
		return 0, err
	}
	isConversation, err := r.x.isConversation(d)
	if err != nil || !isConversation {
		return 0, err
	}
	return words, nil
}

// Genre implements rank.Source. Like LongTurnWords, it depends only on the hit's document.
func (r ranked) Genre(hit rank.Scored) (rank.Genre, error) {
	content, err := r.x.content(hit.Number)
	if err != nil || !language.IsTurn(content) {
		return rank.Prose, err
	}
	if _, sure := language.LikelyTurn(content); sure {
		return rank.Turn, nil
	}
	d, err := r.x.documentOf(hit)
	if err != nil {
		return rank.Prose, err
	}
	if isConversation, err := r.x.isConversation(d); err != nil || !isConversation {
		return rank.Prose, err
	}
	return rank.Turn, nil
}

// isConversation reports whether a document begins like a conversation with a snippet for each turn.
func (x *searcher) isConversation(d *foundDocument) (bool, error) {
	if d.SnippetCount == 1 {
		return false, nil
	}
	if d.isConversation != nil {
		return *d.isConversation, nil
	}
	numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, 0, min(d.SnippetCount, openingSnippets))
	if err != nil {
		return false, err
	}
	var opening []string
	shown := false
	for i := 0; i < len(numbers) && !shown; i++ {
		content, err := x.content(numbers[i])
		if err != nil {
			return false, err
		}
		opening = append(opening, content)
		shown = language.IsConversation(opening)
	}
	d.isConversation = &shown
	return shown, nil
}
