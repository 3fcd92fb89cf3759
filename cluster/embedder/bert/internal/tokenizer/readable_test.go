package tokenizer

import (
	"encoding/json"
	"strings"
	"testing"
)

// withTokens returns a WordPiece tokenizer that knows the ASCII letters, and these tokens.
func withTokens(t *testing.T, tokens []string) *Tokenizer {
	t.Helper()
	var d Definition
	if err := json.Unmarshal([]byte(bertDefinition), &d); err != nil {
		t.Fatal(err)
	}
	ids := map[string]int{"[UNK]": 0}
	for _, token := range append(strings.Split("abcdefghijklmnopqrstuvwxyz0123456789’", ""), tokens...) {
		ids[token], ids["##"+token] = 3, 4
	}
	d.Model.MaxWordRunes = 100
	d.Model.Vocabulary, _ = json.Marshal(ids)
	tokenizer, err := New(&d, vocabulary, 2)
	if err != nil {
		t.Fatal(err)
	}
	return tokenizer
}

func TestWhatAnEnglishModelReads(t *testing.T) {
	tokenizer := withTokens(t, strings.Split("大学котαγδ", ""))
	const sentence = "The harbour closes at nine on weekdays and at noon on Sundays"
	thai, hash := strings.Repeat("ปลา", 30), strings.Repeat("ab12", 32)
	for _, c := range []struct {
		text, readable string
		canRead        bool
	}{
		{"", "", true},
		{"42?", "42?", true},
		{"Zoë’s café, open", "Zoë’s café, open", true},
		{"TNFα in γδ T cells", "TNFα in γδ T cells", true},
		{thai, " ", false},
		{"👍", " ", false},
		{"‼", " ", false},
		{"2024年", "2024 ", false},
		{"大学", " ", false}, // known characters of a script that isn't covered
		{"кот, кот!", " ", false},
		{"γαδα", " ", false},
		{hash, " ", false},
		{"my key is " + hash, "my key is  ", true},
		{"pizza🍕🍕, please", "pizza please", true},
		{"Ana ปลา", "Ana  ", false},
		{"Ana: 👍", "Ana:  ", false},
		{"Ana: yes 👍", "Ana: yes  ", true},
		{"what does 大学 mean", "what does  mean", true},
		{thai + " " + sentence, " " + sentence, true},
	} {
		readable, canRead := tokenizer.Readable(c.text), tokenizer.CanRead(c.text)
		if readable != c.readable || canRead != c.canRead {
			t.Errorf("%q: got %q and %v, want %q and %v", c.text, readable, canRead, c.readable, c.canRead)
		}
	}
}

func TestAVocabularyCoversTheScriptsThatItHasWordsOf(t *testing.T) {
	var tokens []string
	for i := range rune(minScriptTokens) {
		tokens = append(tokens, string('一'+i))
	}
	for first := 'а'; first <= 'я'; first++ {
		tokens = append(tokens, string(first), string(first)+"а", string(first)+"о")
	}
	tokenizer := withTokens(t, tokens)
	for text, want := range map[string]bool{"一丁": true, "кошка": true, "猫": false, "ปลา": false} {
		if got := tokenizer.CanRead(text); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
	if unigram := mustParse(t, unigramDefinition); unigram.CanRead("👍") || unigram.Readable("ab👍c") != "ab c" {
		t.Errorf("Unigram reads %q", unigram.Readable("ab👍c"))
	}
}
