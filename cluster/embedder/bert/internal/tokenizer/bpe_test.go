package tokenizer

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

// bpeTokens is the size of byteLevel's vocabulary. A byte's id is its value.
const bpeTokens = 263

// byteLevel returns a tokenizer in RoBERTa's form, with the replacements made in its definition.
func byteLevel(replacements ...string) (*Tokenizer, error) {
	ids := map[string]int{"<s>": 256, "</s>": 257, "bc": 258, "ab": 259, "aa": 260, "Ġaa": 261, "aaaa": 262}
	for value, letter := range byteLetters() {
		ids[string(letter)] = value
	}
	tokens, _ := json.Marshal(ids)
	definition := strings.NewReplacer(replacements...).Replace(`{
 "normalizer": {"type": "NFC"},
 "pre_tokenizer": {"type": "ByteLevel", "add_prefix_space": false},
 "post_processor": {"type": "RobertaProcessing", "cls": ["<s>", 256], "sep": ["</s>", 257]},
 "model": {"type": "BPE", "dropout": null, "merges": ["b c", ["a", "b"], "a a", "Ġ aa", "aa aa"],
  "vocab": ` + string(tokens) + `}}`)
	var d Definition
	if err := json.Unmarshal([]byte(definition), &d); err != nil {
		return nil, err
	}
	return New(&d, bpeTokens, 2)
}

func TestBPE(t *testing.T) {
	tokenizer, err := byteLevel()
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"":           "[256 257]",
		"abc":        "[256 97 258 257]", // by rank, not from the left
		"aaa":        "[256 260 97 257]", // of equal ranks, the leftmost
		"aaaaa aaaa": "[256 262 97 261 260 257]",
		"e\u0301\n":  "[256 195 169 10 257]",
		"\xff":       "[256 239 191 189 257]",
	} {
		if got := fmt.Sprint(tokenizer.Encode(text, math.MaxInt).IDs); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
	if got := fmt.Sprint(tokenizer.EncodePair("a", "b", 10)); got != "{[256 97 257 257 98 257] [0 0 0 0 0 0]}" {
		t.Errorf("a pair: got %s", got)
	}
	if got := len(tokenizer.Encode(strings.Repeat("a", 1<<16), math.MaxInt).IDs); got != 1<<14+2 {
		t.Errorf("a long word has %d tokens", got)
	}
	for _, text := range []string{"ปลา", "the word кот, or 猫, means cat 👍"} {
		if got := tokenizer.Readable(text); got != text || !tokenizer.CanRead(text) {
			t.Errorf("%q has tokens for all its bytes, but it is read as %q, or not at all", text, got)
		}
	}
	spaced, err := byteLevel(`"add_prefix_space": false`, `"add_prefix_space": true`)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(spaced.Encode("aa", 10).IDs); got != "[256 261 257]" {
		t.Errorf("with add_prefix_space: got %s", got)
	}
}

func TestOtherKindsOfBPEAreRefused(t *testing.T) {
	for _, test := range []struct{ from, to, want string }{
		{`"dropout": null`, `"dropout": 0.1`, "dropout"},
		{`"dropout": null`, `"ignore_merges": true`, "ignore_merges"},
		{`"dropout": null`, `"end_of_word_suffix": "</w>"`, "end_of_word_suffix"},
		{`"ByteLevel"`, `"WhitespaceSplit"`, "only supported together"},
		{`"b c"`, `"b d"`, `["b" "d"]`},
		{`"z":122`, `"zz":122`, "byte 0x7a"},
		{`"z":122`, `"z":263`, "token id 263"},
	} {
		if _, err := byteLevel(test.from, test.to); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("with %s: got %v, want %s", test.to, err, test.want)
		}
	}
}

func TestWordsOfGPT2(t *testing.T) {
	for _, want := range [][]string{
		{"I", "'ll", " say", " it", "'s", " '", "s", " IT", "'", "S"},
		{"x", "²3", " 42", ".", "5", " ?!'", "t"},
		{"a", "  ", " b", "\n", "\n", "c", " ", "\t", "d", "\u00a0", "e", " \n "},
		{" é", "\u0301", "東京", " 👍", " "},
	} {
		var got []string
		d := preTokenizerDefinition{AddPrefix: new(false)}
		d.splitAsGPT2(strings.Join(want, ""), func(word string) { got = append(got, word) })
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNFCOfManyCombiningMarks(t *testing.T) {
	got := toNFC("e\u0301 \u1112\u1161\u11ab z" + strings.Repeat("\u0301\u0316", 40))
	if want := "é 한 ź" + strings.Repeat("\u0316", 40) + strings.Repeat("\u0301", 39); got != want {
		t.Errorf("got %+q, want %+q", got, want)
	}
}
