package search

import (
	"bytes"

	"github.com/snipdb/snipdb/storage/text"
)

// beginsNamedSection reports whether a snippet is the first below a heading that the query names
// (rank.BeginsNamedSection). Most snippets have no such heading, and cost no further read. t is invalid afterwards.
func (x *searcher) beginsNamedSection(number uint64, t Text) (bool, error) {
	path := text.HeadingPath(t.Content)
	if path == nil || !x.textQuery.NamesHeading(x.index.Analyzer, path) {
		return false, nil
	}
	path = bytes.Clone(path)
	d, err := x.documentByID(string(t.DocumentID))
	// The text score counts the title already, and a snippet that is a whole document is no section.
	if err != nil || d.Title == string(path) || d.SnippetCount == 1 {
		return false, err
	}
	index, err := x.place(d, number, t.Index)
	if err != nil || index == 0 {
		return err == nil, err
	}
	numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, index-1, index)
	if err != nil {
		return false, err
	}
	previous, err := x.text(numbers[0])
	return err == nil && !bytes.Equal(text.HeadingPath(previous.Content), path), err
}
