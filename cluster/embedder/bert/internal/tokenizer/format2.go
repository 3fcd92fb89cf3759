package tokenizer

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Version 1.0 of the tokenizers library saves tokenizer.json in the format "2.0". This file translates its components
// back to those of the format "1.0", which the rest of the package reads.

// object is a component in either format.
type object = map[string]any

// components are the parts of tokenizer.json in which the formats differ.
type components struct {
	Normalizer      object `json:"normalizer"`
	PieceNormalizer object `json:"piece_normalizer,omitempty"`
	PreTokenizer    object `json:"pre_tokenizer"`
	PostProcessor   object `json:"post_processor"`
}

// UnmarshalJSON reads both formats.
func (d *Definition) UnmarshalJSON(text []byte) error {
	type format1 Definition // without this method
	var file struct {
		components
		Version     string          `json:"version"`
		AddedTokens []addedToken    `json:"added_tokens"`
		Model       json.RawMessage `json:"model"`
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return err
	}
	var model struct {
		modelDefinition
		ByteLevel bool `json:"byte_level"`
	}
	if file.Model != nil {
		if err := json.Unmarshal(file.Model, &model); err != nil {
			return err
		}
	}
	switch file.Version {
	case "", "1.0":
	case "2.0":
		if err := file.translate(model.ByteLevel); err != nil {
			return err
		}
	default:
		return fmt.Errorf("its format has the version %.20q; only 1.0 and 2.0 are supported", file.Version)
	}
	d.AddedTokens = file.AddedTokens
	d.Model = model.modelDefinition
	// The components are generic JSON in the format 1.0 by now. A round trip through JSON fills d's typed fields.
	text, err := json.Marshal(file.components)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, (*format1)(d))
}

// translate turns components of the format 2.0 into those of 1.0. That has no piece_normalizer: its work is done by the
// pre-tokenizers ByteLevel and Metaspace.
func (c *components) translate(byteLevel bool) (err error) {
	flattenPatterns(c.Normalizer)
	flattenPatterns(c.PreTokenizer)
	nameSpecialTokens(c.PostProcessor)
	kind := c.PieceNormalizer["type"]
	switch {
	case byteLevel && kind == nil:
		c.PreTokenizer, err = asByteLevel(c.PreTokenizer, false)
	case byteLevel && kind == "PrefixSpace":
		c.PreTokenizer, err = asByteLevel(c.PreTokenizer, true)
	case kind == "Metaspace" && !byteLevel:
		c.PreTokenizer, err = asMetaspace(c.PieceNormalizer, c.PreTokenizer)
	case kind != nil:
		err = fmt.Errorf("the piece_normalizer %q is not supported", kind)
	}
	return err
}

// flattenPatterns replaces each regular expression, which is an object that also names its syntax, by its text.
func flattenPatterns(value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			flattenPatterns(element)
		}
	case object:
		if regex, ok := value["Regex"].(object); ok {
			value["Regex"] = regex["pattern"]
		}
		for _, field := range value {
			flattenPatterns(field)
		}
	}
}

// nameSpecialTokens moves the ids that a template lists directly into a table of special tokens.
func nameSpecialTokens(processor object) {
	special := object{}
	for _, template := range []string{"single", "pair"} {
		items, _ := processor[template].([]any)
		for i := range items {
			item, _ := items[i].(object)
			if ids, ok := item["ids"]; ok {
				name := fmt.Sprint(ids)
				special[name] = object{"ids": ids}
				processor["special_tokens"] = special
				items[i] = object{"SpecialToken": object{"id": name, "type_id": item["type_id"]}}
			} else if text, ok := item["seq"]; ok {
				items[i] = object{"Sequence": object{"id": text, "type_id": item["type_id"]}}
			}
		}
	}
}

// isSplit reports whether a pre-tokenizer splits at a pattern, which is of the kind String or Regex.
func isSplit(preTokenizer object, kind string, pattern any) bool {
	if preTokenizer["type"] != "Split" || preTokenizer["invert"] == true {
		return false
	}
	patterns, _ := preTokenizer["pattern"].(object)
	text, isText := patterns[kind].(string)
	return isText && text == pattern
}

// asMetaspace joins the two halves of SentencePiece's handling of white space: the replacement, and the split.
func asMetaspace(piece, split object) (object, error) {
	splitsBeforeMark := isSplit(split, "String", piece["replacement"]) && split["behavior"] == "MergedWithNext"
	if split != nil && !splitsBeforeMark {
		return nil, errors.New("the piece_normalizer Metaspace is supported only with a split before its replacement")
	}
	metaspace := object{
		"type": "Metaspace", "replacement": piece["replacement"], "prepend_scheme": piece["prepend"],
		"split": split != nil,
	}
	switch match := piece["whitespace_match"]; {
	case match == nil, match == "only_space":
		return metaspace, nil
	case match == "any_unicode" && split != nil && piece["prepend"] == "always":
		return object{"type": "Sequence", "pretokenizers": []object{{"type": "WhitespaceSplit"}, metaspace}}, nil
	default:
		return nil, fmt.Errorf("this piece_normalizer with the whitespace_match %q is not supported", match)
	}
}

// gpt2Words is the pattern that the pre-tokenizer ByteLevel has built in.
const gpt2Words = `'s|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+`

func asByteLevel(split object, prefixSpace bool) (object, error) {
	isolatesMatches := split["behavior"] == nil || split["behavior"] == "Isolated"
	if !isSplit(split, "Regex", gpt2Words) || !isolatesMatches {
		return nil, errors.New("byte_level is supported only with GPT-2's pre_tokenizer")
	}
	return object{"type": "ByteLevel", "add_prefix_space": prefixSpace, "use_regex": true}, nil
}
