// Package tokenizer turns texts into a model's token ids. It reads the tokenizer.json of Hugging Face's tokenizers
// library, and has the components that encoders use: WordPiece, SentencePiece's Unigram, and byte-level BPE. A
// definition with another component is refused.
//
// A text passes through these steps, which tokenizer.go connects:
//
//  1. normalizer.go rewrites it, with the help of nfc.go and charsmap.go.
//  2. pretokenizer.go and bytelevel.go split it into words.
//  3. wordpiece.go, unigram.go or bpe.go turns each word into tokens.
//  4. template.go puts the special tokens around them.
//
// format2.go reads the newer format of tokenizer.json, and classes.go has what the transformers library changes in a
// definition. readable.go decides which texts are out of a model's vocabulary.
package tokenizer

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// Definition is the content of tokenizer.json. Its settings for truncation and padding are left out, because
// sentence-transformers overrides them too.
type Definition struct {
	AddedTokens   []addedToken            `json:"added_tokens"`
	Normalizer    *normalizerDefinition   `json:"normalizer"`
	PreTokenizer  *preTokenizerDefinition `json:"pre_tokenizer"`
	Model         modelDefinition         `json:"model"`
	PostProcessor postProcessorDefinition `json:"post_processor"`
}

type modelDefinition struct {
	Type       string          `json:"type"`
	Vocabulary json.RawMessage `json:"vocab"`

	// WordPiece
	UnknownToken string `json:"unk_token"`
	Prefix       string `json:"continuing_subword_prefix"`
	MaxWordRunes int    `json:"max_input_chars_per_word"`

	// Unigram
	UnknownID    *int32 `json:"unk_id"`
	ByteFallback bool   `json:"byte_fallback"`

	bpeDefinition
}

// addedToken is a string that is one token wherever it stands in a text, such as [SEP].
type addedToken struct {
	ID         int32  `json:"id"`
	Content    string `json:"content"`
	Normalized bool   `json:"normalized"`
	StripLeft  bool   `json:"lstrip"`
	StripRight bool   `json:"rstrip"`
	SingleWord bool   `json:"single_word"`
}

// subwords is a tokenization algorithm.
type subwords interface {
	// appendIDs appends the tokens of a word.
	appendIDs(ids []int32, word string) []int32
	// tokens returns the vocabulary.
	tokens() iter.Seq[string]
	unknownID() int32
}

// Tokenizer is safe for concurrent use.
type Tokenizer struct {
	// TruncatePairsLeft makes EncodePair keep the ends of long texts. Set it before the first use.
	TruncatePairsLeft bool

	// raw tokens are matched before the text is normalized, and normalized ones after.
	raw, normalized addedTokens
	normalize       normalizer
	split           preTokenizer
	model           subwords
	// single and pair are nil in a tokenizer of NewBare.
	single, pair template
	// scripts returns the scripts that the vocabulary covers.
	scripts func() []*unicode.RangeTable
}

// Encoding is a model's input. It has at least one token, unless the tokenizer is one of NewBare.
type Encoding struct {
	IDs []int32
	// Types has the segment of each token, which tells the texts of a pair apart.
	Types []int32
}

// New returns the tokenizer of a definition, for a model with the given numbers of token ids and of token types.
// All its encodings are within those.
func New(d *Definition, ids, types int) (*Tokenizer, error) {
	t, err := NewBare(d, ids)
	if err != nil {
		return nil, err
	}
	t.single, t.pair, err = newTemplates(&d.PostProcessor, ids, types)
	return t, err
}

// NewBare is New for a static model. Its encodings have neither special nor unknown tokens, and it encodes no pairs.
func NewBare(d *Definition, ids int) (*Tokenizer, error) {
	t := &Tokenizer{}
	var err error
	if t.model, err = newSubwords(&d.Model, ids); err != nil {
		return nil, err
	}
	// splitAsGPT2 leaves the mapping of bytes to the vocabulary's characters to bpe, so each needs the other.
	_, isBPE := t.model.(*bpe)
	isByteLevel := d.PreTokenizer != nil && d.PreTokenizer.Type == "ByteLevel"
	if isBPE != isByteLevel {
		return nil, errNotByteLevel
	}
	t.scripts = sync.OnceValue(func() []*unicode.RangeTable { return coveredScripts(t.model.tokens()) })
	if t.normalize, err = newNormalizer(d.Normalizer); err != nil {
		return nil, err
	}
	if t.split, err = newPreTokenizer(d.PreTokenizer); err != nil {
		return nil, err
	}
	for _, token := range d.AddedTokens {
		if err := checkID(token.ID, ids); err != nil {
			return nil, err
		}
		switch {
		case token.SingleWord:
			return nil, fmt.Errorf("the added token %q has the option single_word, which is not supported",
				token.Content)
		case token.Normalized:
			token.Content = t.normalize(token.Content)
			t.normalized.add(token)
		default:
			t.raw.add(token)
		}
	}
	return t, nil
}

func newSubwords(d *modelDefinition, ids int) (subwords, error) {
	switch { // old files have no type
	case d.Type == "WordPiece", d.Type == "" && d.MaxWordRunes > 0:
		return newWordPiece(d, ids)
	case d.Type == "Unigram", d.Type == "" && d.UnknownID != nil:
		return newUnigram(d, ids)
	case d.Type == "BPE", d.Type == "" && d.Merges != nil:
		return newBPE(d, ids)
	}
	return nil, fmt.Errorf("the tokenizer is of the type %q; only WordPiece, Unigram and BPE are supported", d.Type)
}

var errNoUnknown = errors.New("the vocabulary has no token for unknown text")

func checkID(id int32, ids int) error {
	if id < 0 || int(id) >= ids {
		return fmt.Errorf("it has the token id %d, but the model has only %d tokens", id, ids)
	}
	return nil
}

// Encode returns the tokens of a text with the special tokens around them, truncated to limit tokens in all.
func (t *Tokenizer) Encode(text string, limit int) Encoding {
	room := max(limit-t.single.special(), 0)
	ids := t.tokenize(text, room)
	ids = ids[:min(len(ids), room)]
	if t.single == nil {
		return Encoding{IDs: slices.DeleteFunc(ids, func(id int32) bool { return id == t.model.unknownID() })}
	}
	return t.single.fill(ids, nil)
}

// EncodePair is Encode for two texts in one input. It truncates the longer text first.
func (t *Tokenizer) EncodePair(first, second string, limit int) Encoding {
	room := max(limit-t.pair.special(), 0)
	a := t.tokenize(first, math.MaxInt)
	// The second text needs only enough tokens to fill the room, and to show which text is longer.
	enough := max(room, len(a))
	if t.TruncatePairsLeft {
		enough = math.MaxInt // truncation keeps the end of the text, so tokenize all of it
	}
	b := t.tokenize(second, enough)
	shorter, longer := &a, &b
	if len(a) > len(b) {
		shorter, longer = longer, shorter
	}
	if len(a)+len(b) > room {
		// The shorter text gets up to half of the room, and the longer one the rest.
		*shorter = t.truncateInPair(*shorter, min(len(*shorter), room/2))
		*longer = t.truncateInPair(*longer, room-len(*shorter))
	}
	return t.pair.fill(a, b)
}

// truncateInPair returns the first n tokens of a text, or with TruncatePairsLeft the last n.
func (t *Tokenizer) truncateInPair(ids []int32, n int) []int32 {
	if t.TruncatePairsLeft {
		return ids[len(ids)-n:]
	}
	return ids[:n]
}

// tokenize returns the tokens of a text. It may stop once it has enough of them.
func (t *Tokenizer) tokenize(text string, enough int) (ids []int32) {
	addID := func(id int32) { ids = append(ids, id) }
	t.raw.split(strings.ToValidUTF8(text, "\uFFFD"), addID, func(text string) {
		t.normalized.split(t.normalize(text), addID, func(text string) {
			t.split(text, func(word string) {
				if len(ids) < enough {
					ids = t.model.appendIDs(ids, word)
				}
			})
		})
	})
	return ids
}

// addedTokens has the tokens that begin with each byte, the longest first.
type addedTokens [256][]addedToken

func (a *addedTokens) add(token addedToken) {
	if token.Content == "" {
		return
	}
	list := append(a[token.Content[0]], token)
	slices.SortStableFunc(list, func(x, y addedToken) int { return cmp.Compare(len(y.Content), len(x.Content)) })
	a[token.Content[0]] = list
}

// split reports the added tokens of a text and the parts between them, in order.
func (a *addedTokens) split(text string, token func(id int32), between func(text string)) {
	for at := 0; at < len(text); {
		candidates := a[text[at]]
		i := slices.IndexFunc(candidates, func(t addedToken) bool { return strings.HasPrefix(text[at:], t.Content) })
		if i < 0 {
			at++
			continue
		}
		found := candidates[i]
		before := text[:at]
		after := text[at+len(found.Content):]
		if found.StripLeft {
			before = strings.TrimRightFunc(before, unicode.IsSpace)
		}
		if found.StripRight {
			after = strings.TrimLeftFunc(after, unicode.IsSpace)
		}
		if before != "" {
			between(before)
		}
		token(found.ID)
		text = after
		at = 0
	}
	if text != "" {
		between(text)
	}
}
