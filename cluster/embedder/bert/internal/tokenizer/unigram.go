package tokenizer

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"unicode/utf8"
)

// unknownPenalty is how much less likely than the rarest token an unknown character is, as in SentencePiece.
const unknownPenalty = 10

// unigram is SentencePiece's unigram language model: it finds the most likely segmentation of a word with the
// Viterbi algorithm.
type unigram struct {
	ids          map[string]int32
	scores       []float64 // log probabilities, by id
	unknown      int32
	unknownScore float64
	// longest has the bytes of the longest token that begins with each stem, which is its first stemBytes bytes. One
	// limit for all would be too high: potion-multilingual-128M has a token of 330 bytes, and doesn't split a text into
	// words, so each character would cost 330 lookups.
	longest map[string]int
}

// stemBytes are two Chinese characters, or the mark of a word's beginning and three Latin letters.
const stemBytes = 6

func newUnigram(d *modelDefinition, ids int) (*unigram, error) {
	if d.ByteFallback {
		return nil, errors.New("the option byte_fallback is not supported")
	}
	var vocabulary [][2]any
	if err := json.Unmarshal(d.Vocabulary, &vocabulary); err != nil {
		return nil, fmt.Errorf("the vocabulary: %w", err)
	}
	if d.UnknownID == nil || checkID(*d.UnknownID, len(vocabulary)) != nil {
		return nil, errNoUnknown
	}
	if err := checkID(int32(len(vocabulary)-1), ids); err != nil {
		return nil, err
	}
	u := &unigram{ids: make(map[string]int32, len(vocabulary)), unknown: *d.UnknownID, longest: map[string]int{}}
	for id, entry := range vocabulary {
		token, isToken := entry[0].(string)
		score, isScore := entry[1].(float64)
		if !isToken || !isScore {
			return nil, fmt.Errorf("entry %d of the vocabulary is not a token with its score", id)
		}
		u.ids[token] = int32(id)
		u.scores = append(u.scores, score)
		if len(token) > stemBytes {
			stem := token[:stemBytes]
			u.longest[stem] = max(u.longest[stem], len(token))
		}
	}
	u.unknownScore = slices.Min(u.scores) - unknownPenalty
	return u, nil
}

func (u *unigram) tokens() iter.Seq[string] { return maps.Keys(u.ids) }
func (u *unigram) unknownID() int32         { return u.unknown }

// segmentation is the best way found to tokenize a prefix of a word.
type segmentation struct {
	score float64
	// id and length describe the segmentation's last token. length is 0 until a segmentation has been found.
	id     int32
	length int
}

// appendIDs appends one unknown token for each run of characters that have no token.
func (u *unigram) appendIDs(ids []int32, word string) []int32 {
	best := make([]segmentation, len(word)+1) // best[i] is for word[:i]
	extend := func(start, end int, id int32, score float64) {
		score += best[start].score
		if best[end].length == 0 || score > best[end].score {
			best[end] = segmentation{score: score, id: id, length: end - start}
		}
	}
	for start := range word {
		_, size := utf8.DecodeRuneInString(word[start:])
		// A character without a token of its own may be the unknown token, so that every prefix has a segmentation.
		if _, ok := u.ids[word[start:start+size]]; !ok {
			extend(start, start+size, u.unknown, u.unknownScore)
		}
		stem := word[start:min(start+stemBytes, len(word))]
		last := min(start+max(u.longest[stem], stemBytes), len(word))
		for end := start + size; end <= last; end++ {
			if end < len(word) && !utf8.RuneStart(word[end]) {
				continue
			}
			if id, ok := u.ids[word[start:end]]; ok {
				extend(start, end, id, u.scores[id])
			}
		}
	}
	// Follow the best path back from the end of the word, which gives the tokens in reverse order.
	first := len(ids)
	for end := len(word); end > 0; end -= best[end].length {
		id := best[end].id
		repeatsUnknown := id == u.unknown && len(ids) > first && ids[len(ids)-1] == u.unknown
		if !repeatsUnknown {
			ids = append(ids, id)
		}
	}
	slices.Reverse(ids[first:])
	return ids
}
