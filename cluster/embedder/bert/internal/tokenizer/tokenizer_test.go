package tokenizer

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

// The tokenizers of published models are compared with their reference in package bert.

const bertDefinition = `{
 "added_tokens": [{"id": 2, "content": "[SEP]"}, {"id": 11, "content": "New York", "normalized": true}],
 "normalizer": {"type": "BertNormalizer", "clean_text": true, "handle_chinese_chars": true, "lowercase": true},
 "pre_tokenizer": {"type": "BertPreTokenizer"},
 "post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 1], "sep": ["[SEP]", 2]},
 "model": {"type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##", "max_input_chars_per_word": 6,
  "vocab": {"[UNK]": 0, "[CLS]": 1, "[SEP]": 2, "a": 3, "b": 4, "ab": 5,
   "##a": 6, "##b": 7, "$": 8, "東": 9, "—": 10}}}`

const unigramDefinition = `{
 "added_tokens": [{"id": 9, "content": "<mask>", "lstrip": true}],
 "normalizer": {"type": "Sequence", "normalizers": [
  {"type": "Strip", "strip_right": true}, {"type": "Replace", "pattern": {"Regex": " {2,}"}, "content": " "}]},
 "pre_tokenizer": {"type": "Sequence", "pretokenizers": [{"type": "Metaspace", "replacement": "▁"}]},
 "post_processor": {"type": "TemplateProcessing", "special_tokens": {"<s>": {"ids": [1]}},
  "single": [{"SpecialToken": {"id": "<s>"}}, {"Sequence": {"id": "A"}}],
  "pair": [{"SpecialToken": {"id": "<s>"}}, {"Sequence": {"id": "A"}}, {"Sequence": {"id": "B", "type_id": 1}}]},
 "model": {"type": "Unigram", "unk_id": 0, "vocab": [
  ["<unk>", 0], ["<s>", 0], ["▁", -2], ["a", -3], ["b", -3], ["c", -9], ["▁ab", -4], ["bc", -3], ["▁a", -3]]}}`

const vocabulary = 12

func parse(text string) (*Tokenizer, error) {
	var d Definition
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		return nil, err
	}
	return New(&d, vocabulary, 2)
}

func mustParse(tb testing.TB, text string) *Tokenizer {
	tb.Helper()
	tokenizer, err := parse(text)
	if err != nil {
		tb.Fatal(err)
	}
	return tokenizer
}

func checkIDs(t *testing.T, definition string, cases map[string]string) {
	t.Helper()
	tokenizer := mustParse(t, definition)
	for text, want := range cases {
		if got := fmt.Sprint(tokenizer.Encode(text, math.MaxInt).IDs); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestWordPiece(t *testing.T) {
	checkIDs(t, bertDefinition, map[string]string{
		"":                  "[1 2]",
		"abab b":            "[1 5 6 7 4 2]",
		"Áb\u00a0a\u0301":   "[1 5 3 2]",
		"a\u200d\x00\xffb":  "[1 5 2]",
		"a$b—a東b":           "[1 3 8 4 10 3 9 4 2]",
		"abx a":             "[1 0 3 2]",
		"aaaaaa aaaaaaa":    "[1 3 6 6 6 6 6 0 2]",
		"a[SEP]b NEW\tyork": "[1 3 2 4 11 2]",
	})
}

func TestUnigram(t *testing.T) {
	checkIDs(t, unigramDefinition, map[string]string{
		"":           "[1]",
		"ab":         "[1 6]",
		"abc":        "[1 8 7]", // the longest first token would need the rare "c"
		"a   b ":     "[1 8 2 4]",
		"aéxb x":     "[1 8 0 4 2 0]",
		"a <mask> b": "[1 8 9 2 4]",
	})
}

func TestTruncation(t *testing.T) {
	tokenizer := mustParse(t, bertDefinition)
	if got := fmt.Sprint(tokenizer.Encode("a abab b", 5).IDs); got != "[1 3 5 6 2]" {
		t.Errorf("a single text: got %s", got)
	}
	// There is room for 7 tokens.
	for _, test := range []struct{ a, b, wantA, wantB int }{
		{3, 4, 3, 4}, {2, 50, 2, 5}, {50, 2, 5, 2}, {0, 50, 0, 7}, {20, 50, 3, 4}, {50, 20, 4, 3}, {50, 50, 3, 4},
	} {
		got := tokenizer.EncodePair(strings.Repeat("a ", test.a), strings.Repeat("b ", test.b), 10)
		ids := slices.Concat([]int32{1}, slices.Repeat([]int32{3}, test.wantA), []int32{2},
			slices.Repeat([]int32{4}, test.wantB), []int32{2})
		types := slices.Concat(make([]int32, test.wantA+2), slices.Repeat([]int32{1}, test.wantB+1))
		if !slices.Equal(got.IDs, ids) || !slices.Equal(got.Types, types) {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestCharsMap(t *testing.T) {
	// The root's children are at 0 XOR their label. The node of "a" has its value at 'a' XOR 1.
	trie := make([]uint32, 'a'+1)
	trie['a'], trie['a'^1] = 1<<10|1<<8|'a', 1<<31|2
	data, _ := binary.Append(nil, binary.LittleEndian, append([]uint32{uint32(4 * len(trie))}, trie...))
	m, err := newCharsMap(append(data, "x\x00yz\x00"...))
	if err != nil {
		t.Fatal(err)
	}
	// A short cluster is replaced as a whole, and a long one by character. "é" leads beyond the end of the trie.
	if got, want := m.normalize("ab é a\u0301 a\u0301\u0302\u0303"), "yzb é yz yz\u0301\u0302\u0303"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := newCharsMap(data[:len(data)-1]); err == nil {
		t.Error("a truncated trie is accepted")
	}
}

func TestOtherDefinitionsAreRefused(t *testing.T) {
	for _, test := range []struct{ definition, from, to, want string }{
		{bertDefinition, `"WordPiece"`, `"WordLevel"`, `"WordLevel"`},
		{bertDefinition, `"BertNormalizer"`, `"Nmt"`, `"Nmt"`},
		{bertDefinition, `"BertPreTokenizer"`, `"ByteLevel"`, `"ByteLevel"`},
		{bertDefinition, `"BertProcessing"`, `"Sequence"`, `"Sequence"`},
		{bertDefinition, `"normalized"`, `"single_word"`, "single_word"},
		{bertDefinition, `"unk_token": "[UNK]"`, `"unk_token": "?"`, "unknown text"},
		{bertDefinition, `"a": 3`, `"a": -3`, "token id -3"},
		{bertDefinition, `"id": 11`, `"id": 12`, "token id 12"},
		{bertDefinition, `["[CLS]", 1]`, `["[CLS]", 12]`, "token id 12"},
		{unigramDefinition, `"unk_id": 0`, `"unk_id": 9`, "unknown text"},
		{unigramDefinition, `"unk_id": 0`, `"unk_id": 0, "byte_fallback": true`, "byte_fallback"},
		{unigramDefinition, `["c", -9]`, `["c"]`, "entry 5"},
		{unigramDefinition, `"ids": [1]`, `"ids": []`, "template"},
		{unigramDefinition, `"Metaspace"`, `"ByteLevel"`, "in a sequence"},
		{unigramDefinition, `" {2,}"`, `"(?!a)"`, "Replace"},
	} {
		_, err := parse(strings.Replace(test.definition, test.from, test.to, 1))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("with %s: got %v, want %s", test.to, err, test.want)
		}
	}
}

// A model looks up whatever it gets in its tables, so every encoding must be within them.
func FuzzEncode(f *testing.F) {
	f.Add("a [SEP]\xff <mask>▁▁ 東\u0301", "  ab\x00")
	tokenizers := []*Tokenizer{mustParse(f, bertDefinition), mustParse(f, unigramDefinition)}
	f.Fuzz(func(t *testing.T, a, b string) {
		const limit = 8
		for _, tokenizer := range tokenizers {
			for _, e := range []Encoding{tokenizer.Encode(a, limit), tokenizer.EncodePair(a, b, limit)} {
				if len(e.IDs) == 0 || len(e.IDs) > limit || len(e.Types) != len(e.IDs) ||
					slices.Max(e.IDs) >= vocabulary {
					t.Errorf("got %v", e)
				}
			}
		}
	})
}

// A very long token is still found, but doesn't make the search at other places any longer.
func TestUnigramLooksOnlyAsFarAsATokenCanReach(t *testing.T) {
	long := strings.Repeat("c", 330)
	definition := strings.Replace(unigramDefinition, `["▁a", -3]`, `["▁a", -3], ["x", -9], ["`+long+`", -1]`, 1)
	checkIDs(t, definition, map[string]string{"a" + long + "b": "[1 8 10 4]", "accccccb": "[1 8 5 5 5 5 5 5 4]"})
	if got := mustParse(t, definition).model.(*unigram).longest; len(got) != 1 || got[long[:stemBytes]] != len(long) {
		t.Errorf("the longest tokens are %v", got)
	}
}
