package tokenizer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A preTokenizer splits a text into words, none of them empty. No token spans two words.
type preTokenizer func(text string, word func(string))

type preTokenizerDefinition struct {
	Type string `json:"type"`

	// Sequence
	PreTokenizers []*preTokenizerDefinition `json:"pretokenizers"`

	// Metaspace. Older files have AddPrefix, newer ones PrependScheme and Split. All are on unless they say otherwise.
	Replacement   string `json:"replacement"`
	AddPrefix     *bool  `json:"add_prefix_space"`
	PrependScheme string `json:"prepend_scheme"`
	Split         *bool  `json:"split"`

	// ByteLevel, which has AddPrefix too. Both are on unless they say otherwise.
	UseRegex *bool `json:"use_regex"`
}

// isOn returns the value of an option that is on by default.
func isOn(option *bool) bool { return option == nil || *option }

func newPreTokenizer(d *preTokenizerDefinition) (preTokenizer, error) {
	if d == nil {
		return splitNothing, nil
	}
	switch d.Type {
	case "Sequence":
		// The chain is built from its end: each step passes its words to the steps after it.
		all := splitNothing
		for _, step := range slices.Backward(d.PreTokenizers) {
			if step != nil && step.Type == "ByteLevel" {
				return nil, errors.New(`the pre-tokenizer "ByteLevel" is not supported in a sequence`)
			}
			first, err := newPreTokenizer(step)
			if err != nil {
				return nil, err
			}
			rest := all
			all = func(text string, word func(string)) { first(text, func(part string) { rest(part, word) }) }
		}
		return all, nil
	case "BertPreTokenizer":
		return splitAsBERT, nil
	case "ByteLevel":
		return d.splitAsGPT2, nil
	case "WhitespaceSplit":
		return splitAtSpaces, nil
	case "Metaspace":
		if d.Replacement == "" || d.PrependScheme == "first" {
			return nil, fmt.Errorf("the pre-tokenizer Metaspace with the replacement %q and the prepend_scheme %q "+
				"is not supported", d.Replacement, d.PrependScheme)
		}
		return d.splitAsSentencePiece, nil
	}
	return nil, fmt.Errorf("the pre-tokenizer %q is not supported", d.Type)
}

func splitNothing(text string, word func(string)) { word(text) }

func splitAtSpaces(text string, word func(string)) {
	for field := range strings.FieldsSeq(text) {
		word(field)
	}
}

// splitAsBERT splits at white space, and makes a word of each punctuation mark.
func splitAsBERT(text string, word func(string)) {
	for field := range strings.FieldsSeq(text) {
		for field != "" {
			end := strings.IndexFunc(field, isPunctuation)
			if end < 0 {
				end = len(field)
			} else if end == 0 {
				_, end = utf8.DecodeRuneInString(field)
			}
			word(field[:end])
			field = field[end:]
		}
	}
}

// isPunctuation is BERT's definition, which includes ASCII symbols such as $ and ^.
func isPunctuation(r rune) bool {
	return unicode.IsPunct(r) || r <= unicode.MaxASCII && unicode.IsSymbol(r)
}

// splitAsSentencePiece replaces spaces by a visible mark, with which each word then begins.
func (d *preTokenizerDefinition) splitAsSentencePiece(text string, word func(string)) {
	mark := d.Replacement
	text = strings.ReplaceAll(text, " ", mark)
	prepends := isOn(d.AddPrefix) && d.PrependScheme != "never"
	if prepends && !strings.HasPrefix(text, mark) {
		text = mark + text
	}
	for isOn(d.Split) {
		next := strings.Index(text[1:], mark) // not the mark with which this word begins
		if next < 0 {
			break
		}
		word(text[:1+next])
		text = text[1+next:]
	}
	word(text)
}
