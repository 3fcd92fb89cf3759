package search

import (
	"bytes"

	"github.com/snipdb/snipdb/storage/search/text"
)

// beginsNamedSection reports whether a snippet is the first below a heading that the query names
// (rank.BeginsNamedSection). Most snippets have no such heading, and cost no further read. t is invalid afterwards.
func (x *searcher) beginsNamedSection(number uint64, t Text) (bool, error) {
	path := text.HeadingPath(t.Content)
	if path == nil || !x.textQuery.NamesHeading(x.index.Analyzer, path) {
		return false, nil
	}
	path = bytes.Clone(path) // it points into t, which the next read overwrites
	d, err := x.documentByID(string(t.DocumentID))
	if err != nil {
		return false, err
	}
	// The text score counts the title already, and a snippet that is a whole document is not a section.
	if d.Title == string(path) || d.SnippetCount == 1 {
		return false, nil
	}
	index, err := x.currentIndex(d, number, t.Index)
	if err != nil {
		return false, err
	}
	if index == 0 {
		return true, nil
	}
	// All snippets of a section begin with its heading path, so the first is the one whose predecessor has another.
	numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, index-1, index)
	if err != nil {
		return false, err
	}
	previous, err := x.text(numbers[0])
	if err != nil {
		return false, err
	}
	return !bytes.Equal(text.HeadingPath(previous.Content), path), nil
}
