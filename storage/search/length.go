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
	opening, err := r.x.openingOf(d)
	if err != nil || !opening.isConversation {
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
	isSpeech, hasChatRole := language.LikelyTurn(content)
	if isSpeech && hasChatRole { // most turns of a chat, which thus cost no further reads
		return rank.Turn, nil
	}
	d, err := r.x.documentOf(hit)
	if err != nil {
		return rank.Prose, err
	}
	opening, err := r.x.openingOf(d)
	if err != nil || opening.isList || !hasChatRole && !opening.isConversation {
		return rank.Prose, err
	}
	return rank.Turn, nil
}

// opening says how a document with several snippets begins: like a conversation with a snippet for each turn, or like
// a list of labelled entries. A list with a label such as "User" begins like both.
type opening struct{ isConversation, isList bool }

// openingOf judges the first snippets of a document.
func (x *searcher) openingOf(d *foundDocument) (opening, error) {
	if d.SnippetCount == 1 {
		return opening{}, nil
	}
	if d.opening != nil {
		return *d.opening, nil
	}
	numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, 0, min(d.SnippetCount, openingSnippets))
	if err != nil {
		return opening{}, err
	}
	var o opening
	var contents []string
	final := false
	for i := 0; i < len(numbers) && !(final && o.isConversation); i++ {
		content, err := x.content(numbers[i])
		if err != nil {
			return opening{}, err
		}
		contents = append(contents, content)
		o.isConversation = language.IsConversation(contents)
		o.isList, final = language.IsList(contents)
	}
	d.opening = &o
	return o, nil
}
