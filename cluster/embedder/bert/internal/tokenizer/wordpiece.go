package tokenizer

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"strings"
	"unicode/utf8"
)

// wordPiece is BERT's algorithm: it takes the longest token that a word begins with, and goes on with the rest.
type wordPiece struct {
	// first has the tokens that can begin a word, and following those that continue one, without their prefix.
	first, following map[string]int32
	unknown          int32
	maxWordRunes     int
	longest          int // the bytes of the longest token
}

func newWordPiece(d *modelDefinition, ids int) (*wordPiece, error) {
	w := &wordPiece{following: map[string]int32{}, maxWordRunes: d.MaxWordRunes}
	if err := json.Unmarshal(d.Vocabulary, &w.first); err != nil {
		return nil, fmt.Errorf("the vocabulary: %w", err)
	}
	for token, id := range w.first {
		if err := checkID(id, ids); err != nil {
			return nil, err
		}
		if rest, ok := strings.CutPrefix(token, d.Prefix); ok {
			w.following[rest] = id
		}
		w.longest = max(w.longest, len(token))
	}
	var ok bool
	if w.unknown, ok = w.first[d.UnknownToken]; !ok {
		return nil, errNoUnknown
	}
	return w, nil
}

func (w *wordPiece) tokens() iter.Seq[string] { return maps.Keys(w.first) }
func (w *wordPiece) unknownID() int32         { return w.unknown }

// appendIDs appends the unknown token for a whole word that is too long, or has a part without a token.
func (w *wordPiece) appendIDs(ids []int32, word string) []int32 {
	if utf8.RuneCountInString(word) > w.maxWordRunes {
		return append(ids, w.unknown)
	}
	start := len(ids)
	for tokens := w.first; word != ""; tokens = w.following {
		end := min(len(word), w.longest)
		for ; end > 0; end-- {
			if id, ok := tokens[word[:end]]; ok {
				ids = append(ids, id)
				break
			}
		}
		if end == 0 {
			return append(ids[:start], w.unknown)
		}
		word = word[end:]
	}
	return ids
}
