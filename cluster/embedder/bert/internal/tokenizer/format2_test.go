package tokenizer

import (
	"fmt"
	"strings"
	"testing"
)

// format2Definition is in the form in which version 1.0.1 of the tokenizers library saves the tokenizer of XLM-RoBERTa.
// The expected tokens are that library's too.
const format2Definition = `{"version": "2.0", "added_tokens": [],
 "normalizer": {"type": "Replace", "pattern": {"Regex": {"pattern": "c+", "syntax": "fancy_regex"}}, "content": "b"},
 "piece_normalizer": {"type": "Metaspace", "prepend": "always", "replacement": "▁",
  "whitespace_match": "any_unicode"},
 "pre_tokenizer": {"type": "Split", "behavior": "MergedWithNext", "invert": false, "pattern": {"String": "▁"}},
 "post_processor": {"type": "TemplateProcessing", "single": [{"ids": [1]}, {"seq": "A"}, {"ids": [2]}],
  "pair": [{"ids": [1]}, {"seq": "A"}, {"ids": [2, 2]}, {"seq": "B", "type_id": 1}, {"ids": [2], "type_id": 1}]},
 "model": {"type": "Unigram", "unk_id": 0, "vocab": [
  ["<unk>", 0], ["<s>", 0], ["</s>", 0], ["▁", -2], ["a", -3], ["b", -3], ["▁a", -3], ["▁b", -3]]}}`

// The replacements make of byteLevel's definition what version 1.0.1 of the tokenizers library saves for it.
func TestBPEInFormat2(t *testing.T) {
	const gpt2 = `'s|'t|'re|'ve|'m|'ll|'d| ?\\p{L}+| ?\\p{N}+| ?[^\\s\\p{L}\\p{N}]+|\\s+(?!\\S)|\\s+`
	for _, test := range []struct{ piece, pattern, want string }{
		{"null", gpt2, "[256 260 261 39 115 257]"},
		{`{"type": "PrefixSpace"}`, gpt2, "[256 261 261 39 115 257]"},
		{"null", " ", "only with GPT-2's pre_tokenizer"},
		{`{"type": "Metaspace"}`, gpt2, `piece_normalizer "Metaspace"`},
	} {
		tokenizer, err := byteLevel(
			`"normalizer"`, `"version": "2.0", "piece_normalizer": `+test.piece+`, "normalizer"`,
			`"type": "ByteLevel", "add_prefix_space": false`,
			`"type": "Split", "pattern": {"Regex": {"pattern": "`+test.pattern+`", "syntax": "fancy_regex"}}`,
			`"type": "RobertaProcessing", "cls": ["<s>", 256], "sep": ["</s>", 257]`,
			`"type": "TemplateProcessing", "single": [{"ids": [256]}, {"seq": "A"}, {"ids": [257]}],
			 "pair": [{"ids": [256]}, {"seq": "A"}, {"ids": [257, 257]}, {"seq": "B"}, {"ids": [257]}]`,
			`"dropout": null`, `"byte_level": true, "continuing_subword_prefix": "", "unk_token": null`)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(tokenizer.Encode("aa aa's", 10).IDs)
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%+v: got %s", test, got)
		}
	}
}

func TestFormat2(t *testing.T) {
	checkIDs(t, format2Definition, map[string]string{"a b": "[1 6 7 2]", " a \t\n ccc": "[1 6 7 2]"})
	checkIDs(t, strings.Replace(format2Definition, "any_unicode", "only_space", 1),
		map[string]string{"a  b": "[1 6 3 7 2]", "a\tb": "[1 6 0 5 2]"})
	pair := mustParse(t, format2Definition).EncodePair("a", "b", 10)
	if got := fmt.Sprint(pair); got != "{[1 6 2 2 7 2] [0 0 0 0 1 1]}" {
		t.Errorf("a pair is %s", got)
	}
	for _, test := range []struct{ old, new, want string }{
		{`"2.0"`, `"3.0"`, `version "3.0"`},
		{"Metaspace", "PrefixSpace", `piece_normalizer "PrefixSpace"`},
		{"any_unicode", "tabs", `whitespace_match "tabs"`},
		{"MergedWithNext", "Removed", "only with a split"},
		{`"replacement": "▁"`, `"replacement": {}`, "only with a split"},
		{`{"seq": "A"}`, `7`, "cannot unmarshal"},
	} {
		_, err := parse(strings.Replace(format2Definition, test.old, test.new, 1))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("with %s: got %v, want %s", test.new, err, test.want)
		}
	}
}
