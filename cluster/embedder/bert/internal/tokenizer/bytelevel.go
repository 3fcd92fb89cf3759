package tokenizer

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// splitAsGPT2 is the pre-tokenizer ByteLevel. It leaves the bytes as they are, because bpe looks up bytes, and not the
// characters that stand for them in the vocabulary.
func (d *preTokenizerDefinition) splitAsGPT2(text string, word func(string)) {
	if isOn(d.AddPrefix) && !strings.HasPrefix(text, " ") {
		text = " " + text
	}
	if !isOn(d.UseRegex) {
		word(text)
		return
	}
	for text != "" {
		end := firstGPT2Word(text)
		word(text[:end])
		text = text[end:]
	}
}

// firstGPT2Word returns the length of the match of GPT-2's pattern, whose lookahead package regexp doesn't have:
//
//	's|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+
func firstGPT2Word(text string) int {
	for _, contraction := range [...]string{"'s", "'t", "'re", "'ve", "'m", "'ll", "'d"} {
		if strings.HasPrefix(text, contraction) {
			return len(contraction)
		}
	}
	// Every other word is an optional space and a run of characters of one class.
	rest := text
	if len(text) > 1 {
		rest = strings.TrimPrefix(text, " ")
	}
	first, _ := utf8.DecodeRuneInString(rest)
	class := classOf(first)
	rest = strings.TrimLeftFunc(rest, func(r rune) bool { return classOf(r) == class })
	end := len(text) - len(rest)
	if class == spaces && rest != "" {
		// \s+(?!\S): several spaces before a word leave their last one, which may begin that word.
		_, lastBytes := utf8.DecodeLastRuneInString(text[:end])
		if lastBytes < end {
			return end - lastBytes
		}
	}
	return end
}

type characterClass int

const (
	letters characterClass = iota
	numbers
	spaces
	others
)

func classOf(r rune) characterClass {
	switch {
	case unicode.IsLetter(r):
		return letters
	case unicode.IsNumber(r):
		return numbers
	case unicode.IsSpace(r):
		return spaces
	}
	return others
}
