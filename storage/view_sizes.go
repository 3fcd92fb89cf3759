package storage

import (
	"context"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file has what the state machine needs to estimate the cost of a command before the command is proposed.

// SnippetMetas returns a document's snippets with indexes in [from, to), without their texts and vectors. d must come
// from the same view.
func (v *View) SnippetMetas(
	ctx context.Context, coll uint32, d *snippet.Document, from, to int,
) ([]*SnippetMeta, error) {
	return read(v, func(s session) ([]*SnippetMeta, error) { return s.snippetMetas(ctx, coll, d, from, to) })
}

// Text returns the text with a snippet number, and the id of its document. id is "" if there is no such text.
func (v *View) Text(coll uint32, number uint64) (id, content string, err error) {
	s, err := v.begin()
	if err != nil {
		return "", "", err
	}
	defer s.end()
	row, err := s.get(cfText, appendTextKey(s.key(), coll, number))
	t := cutText(row)
	return string(t.id), string(t.content), err
}

// OwnerDocuments returns the ids of an owner's first documents, in the order of Batch.OwnerDocuments.
func (v *View) OwnerDocuments(ctx context.Context, coll uint32, o snippet.Owner, limit int) (ids []string, err error) {
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	prefix := appendOwnerIDKey(nil, coll, o, "")
	for key := range s.rows(ctx, cfListing, prefix, prefixEnd(prefix), scanKeysOnly, &err) {
		if len(ids) >= limit {
			break
		}
		ids = append(ids, string(key[len(prefix):]))
	}
	return ids, err
}

// ExpiredIDs is Expired for a caller who can't hold the metadata of all those documents at once.
func (v *View) ExpiredIDs(ctx context.Context, coll uint32, ms int64, limit int) ([]string, error) {
	return read(v, func(s session) ([]string, error) { return s.firstExpired(ctx, coll, ms, limit) })
}

// IndexGrowth measures how many bytes the in-memory text index takes for each byte of texts like those of a sample:
// about 2 for prose, and 15 for a list of unique ids. It indexes known first, and measures only what sample adds,
// because the first texts of an index have far more new words than later ones.
func IndexGrowth(analyzer snippet.Analyzer, known, sample []string) (float64, error) {
	a, err := text.New(string(analyzer))
	if err != nil {
		return 0, err
	}
	index := text.NewDelta(0)
	add := func(texts []string) (textBytes int) {
		for _, content := range texts {
			_, tokens := a.AppendTokens(nil, "", content)
			index.Add(uint64(index.Snippets()), 0, tokens)
			textBytes += len(content)
		}
		return textBytes
	}
	add(known)
	before := index.Bytes()
	textBytes := add(sample)
	return float64(index.Bytes()-before) / float64(max(textBytes, 1)), nil
}
